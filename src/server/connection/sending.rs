//! Holds back the commands of a client that would send much while the links to other nodes are
//! crowded. They are slowed down before they begin, so none of their messages has to be dropped.

use bytes::Bytes;
use netdb_resp::Decoded;

use super::Connection;
use super::waiting::Disconnect;
use crate::spec::{CommandFlags, Context};

/// Whether a command must [wait](Connection::await_sending). Scripts that publish wait on the
/// primary, where their messages leave. All commands wait for the moment in which a change of the
/// keyspace events takes effect.
pub(super) fn waits_to_send(context: &Context<'_>, decoded: &Decoded) -> bool {
    if context.shared.event_setting.is_behind() {
        return true;
    }
    let is_crowded = context.node.links().are_crowded();
    // A message can only be kept behind writes that have been made.
    let may_overtake = context.session.causal_session.has_forwarded();
    let (true, Decoded::Command(command)) = (is_crowded || may_overtake, decoded) else {
        return false;
    };
    let waits = |commands: &[Vec<Bytes>]| match is_crowded {
        true => context.fill_links(commands),
        false => commands.iter().any(|command| {
            let found = context.table.find_call(command);
            found.is_some_and(|(_, row)| row.is(CommandFlags::TO_CHANNEL))
        }),
    };
    let transaction = &context.session.transaction;
    match context.table.find_call(command) {
        Some((_, row)) if row.name == "exec" => waits(transaction.waiting()),
        _ => !transaction.is_queueing() && waits(std::slice::from_ref(command)),
    }
}

impl Connection {
    /// Waits until the held command may run. It runs even if its client has gone meanwhile: many
    /// publishers read no replies.
    pub(super) async fn await_sending(&mut self) -> Result<(), Disconnect> {
        let (node, setting) = (&self.node, &self.shared.event_setting);
        if setting.is_behind() {
            setting.catch_up(node).await;
            return Ok(());
        }
        let stop = self.session.record.stop();
        let ready = stop.run_until_cancelled(node.await_links());
        ready.await.ok_or(Disconnect::Stopped)
    }
}
