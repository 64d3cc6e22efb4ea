//! Moves the published messages that a client gets from its mailbox into its output.

use super::waiting::Disconnect;
use super::{BURST_MAX, Connection, Rest};
use crate::failure::Failure;
use crate::pubsub::mailbox::Mail;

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
        let (protocol, mut taken) = (self.session.protocol, 0);
        let is_subscriber = self.session.subscriptions.count() > 0;
        while taken < BURST_MAX && self.replies.pending_bytes() < self.backlog.output_max() {
            match mailbox.take(protocol) {
                None => break,
                Some(Mail::Whole(message)) => {
                    taken += 1;
                    if let Some(frame) = message.into_frame(protocol, is_subscriber) {
                        self.replies.push_frame(&frame, protocol);
                    }
                }
                Some(Mail::Part { pieces, is_last }) => {
                    // A part is as much work as a burst, and commands get their turn after the last.
                    (taken, self.is_amid_message) = (BURST_MAX, !is_last);
                    for piece in pieces {
                        self.replies.output().extend_from_slice(&piece);
                    }
                }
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
        // Within a message the client would take the error for a part of it.
        if !self.is_amid_message {
            self.replies.push_failure(&Failure::OVERRUN);
        }
        self.end = Some(Disconnect::Overrun);
    }
}
