//! Moves published messages from a client's mailbox into its output.

use super::waiting::Disconnect;
use super::{BURST_MAX, Connection, OUTPUT_PAUSE_BYTES, Rest};
use crate::failure::Failure;

impl Connection {
    /// Adds published messages to the output, within the bounds of a burst.
    pub(super) fn take_messages(&mut self) -> Rest {
        let Some(mailbox) = self.session.subscriptions.mailbox() else {
            return Rest::NeedsInput;
        };
        // The replies of a transaction are one array: no message may come between them.
        if self.session.transaction.is_running() || self.end.is_some() {
            return Rest::NeedsInput;
        }
        if mailbox.is_overrun() {
            self.end_overrun();
            return Rest::NeedsInput;
        }
        let mut taken = 0;
        while taken < BURST_MAX && self.replies.pending_bytes() < OUTPUT_PAUSE_BYTES {
            let Some(message) = mailbox.take() else {
                break;
            };
            taken += 1;
            if message.is_for(self.session.protocol) {
                let frame = message.into_value();
                self.replies.push_frame(&frame, self.session.protocol);
            }
        }
        self.since_yield = self.since_yield.saturating_add(taken);
        match taken {
            BURST_MAX => Rest::MayHaveMore,
            _ => Rest::NeedsInput,
        }
    }

    /// Ends the connection of a subscriber that is too far behind. The error follows the output
    /// that it has not read yet, and it has as long to read the error as any reply.
    fn end_overrun(&mut self) {
        self.shared.stats.subscribers_dropped.one();
        self.session.subscriptions.clear();
        self.session.show_subscriptions();
        self.replies.push_failure(&Failure::OVERRUN);
        self.end = Some(Disconnect::Overrun);
    }
}
