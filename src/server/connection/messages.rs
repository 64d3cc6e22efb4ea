//! Published messages at a connection: holds back those that the client sends while the links to
//! other nodes are crowded, and moves those that it gets from its mailbox into its output.

use netdb_resp::Decoded;

use super::waiting::Disconnect;
use super::{BURST_MAX, Connection, Rest};
use crate::failure::Failure;
use crate::pubsub::mailbox::Mail;
use crate::spec::{CommandFlags, Context, Spec};

/// Whether a command must [wait](Connection::await_publishing), because it may publish a message or
/// a keyspace event. Scripts wait on the primary, where their messages leave. All commands wait for
/// the moment in which a change of the keyspace events takes effect.
pub(super) fn waits_to_publish(context: &Context<'_>, decoded: &Decoded) -> bool {
    if context.shared.event_setting.is_behind() {
        return true;
    }
    let is_crowded = context.node.are_links_crowded();
    // A message can only be kept behind writes that have been made.
    let may_overtake = context.session.causal_session.has_forwarded();
    let (true, Decoded::Command(command)) = (is_crowded || may_overtake, decoded) else {
        return false;
    };
    let waits = |row: &Spec| {
        row.is(CommandFlags::TO_CHANNEL)
            || is_crowded && row.is(CommandFlags::WRITE) && context.events().are_told()
    };
    let transaction = &context.session.transaction;
    match context.table.find_call(command) {
        Some((_, row)) if row.name == "exec" => {
            let queued = transaction.waiting().iter();
            queued
                .filter_map(|command| context.table.find_call(command))
                .any(|(_, row)| waits(row))
        }
        Some((_, row)) => waits(row) && !transaction.is_queueing(),
        None => false,
    }
}

impl Connection {
    /// Waits until the held command may publish. It runs even if its client has gone meanwhile: many
    /// publishers read no replies.
    pub(super) async fn await_publishing(&mut self) -> Result<(), Disconnect> {
        let (node, setting) = (&self.node, &self.shared.event_setting);
        if setting.is_behind() {
            setting.catch_up(node).await;
            return Ok(());
        }
        let stop = &self.session.record.stop;
        let ready = stop.run_until_cancelled(node.await_links());
        ready.await.ok_or(Disconnect::Stopped)
    }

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
