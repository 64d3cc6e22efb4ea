//! A batch with which a later decision of its connection travels.
//!
//! The primary runs all its commands, so only their replies are left to this node. It cannot run in
//! steps any more: those would take effect after that decision.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use netdb_node::request::RequestError;
use netdb_resp::{Protocol, encode_array_header};
use parking_lot::Mutex;

use super::queue::{ExecBatch, OnPrimary};
use crate::access::rights::CommandCall;
use crate::answer::{Answer, encode_result};
use crate::failure::Failure;
use crate::monitoring::{Called, Meter};
use crate::spec::{CommandTable, Context};

/// What the reply to such a batch needs.
pub(super) struct DetachedBatch {
    commands: Vec<Vec<Bytes>>,
    on_primary: Arc<Mutex<OnPrimary>>,
    protocol: Protocol,
    table: &'static CommandTable,
    /// Counts the commands and their errors, as those of any other batch are.
    meter: Meter,
}

impl DetachedBatch {
    pub(super) fn of(context: &Context<'_>, batch: &ExecBatch) -> Self {
        let (monitor, client) = (&context.shared.monitor, &context.session.record);
        Self {
            commands: batch.commands().to_vec(),
            on_primary: Arc::clone(batch.on_primary()),
            protocol: context.session.protocol,
            table: context.table,
            meter: Meter::new(Arc::clone(monitor), Arc::clone(client)),
        }
    }

    /// The reply to `EXEC`, once the primary has answered.
    pub(super) fn reply(mut self) -> Result<Answer, Failure> {
        let on_primary = std::mem::take(&mut *self.on_primary.lock());
        let results = match on_primary {
            OnPrimary::Done(results, _) => results,
            OnPrimary::Ended(result) => return result,
            OnPrimary::InSteps(why) => return Err(why.into()),
            // Neither is an answer to a batch that watches no key.
            OnPrimary::Nothing | OnPrimary::Shorter(_) => {
                return Err(RequestError::Interrupted.into());
            }
        };
        let mut out = BytesMut::new();
        encode_array_header(results.len().min(self.commands.len()), &mut out);
        for (command, result) in self.commands.iter().zip(results) {
            let (before, has_failed) = (out.len(), result.is_err());
            self.meter.begin(command);
            if let Some(call) = CommandCall::of(self.table, command) {
                let row = self.table.row_number(call.command, call.row);
                self.meter.found(Called { row, has_run: true });
            }
            encode_result(result, self.protocol, &mut out);
            if has_failed {
                let reply = out.get(before..).unwrap_or_default();
                self.meter.count_error(reply);
            }
            self.meter.end(has_failed);
        }
        Ok(Answer::Encoded(out.freeze()))
    }
}
