//! Executes the commands that have arrived on a connection.

use std::sync::Arc;

use netdb_runtime::{Handle, aside};

use super::decoded::{answer, follows, is_bare_multi, pause_for};
use super::lookahead::PIPELINE_BYTES_MIN;
use super::sending::waits_to_send;
use super::waiting::Disconnect;
use super::{BURST_MAX, Connection, Rest};
use crate::failure::Failure;
use crate::spec::Context;
use crate::transaction::exec;
use crate::transaction::exec_lock::ALONE_PAUSE;

/// Whether `input` is a pipeline that may wait for the disk. Its thread then hands its other tasks to
/// another thread once: otherwise each request would do so, and start yet another thread.
fn takes_long(node: &Handle, input: &[u8]) -> bool {
    input.len() >= PIPELINE_BYTES_MIN && node.store().is_slow()
}

impl Connection {
    /// Executes the commands in the input, or the transaction that is under way, under a guard.
    pub(super) fn burst(&mut self) -> Rest {
        if self.is_amid_message {
            return Rest::MayHaveMore;
        }
        let is_aside = takes_long(&self.node, &self.input);
        aside(is_aside, || self.execute_guarded(is_aside))
    }

    fn execute_guarded(&mut self, is_aside: bool) -> Rest {
        if !self.session.transaction.is_running() {
            let shared = Arc::clone(&self.shared);
            let Some(_guard) = shared.exec_lock.share() else {
                return match shared.exec_lock.is_held_long() {
                    true => Rest::NoGuard,
                    false => Rest::MayHaveMore,
                };
            };
            let rest = self.execute_input(is_aside);
            if !self.session.transaction.is_running() {
                return rest;
            }
        }
        if self.replies.pending_bytes() >= self.backlog.output_max() {
            return Rest::MayHaveMore;
        }
        self.execute_batch()
    }

    fn execute_batch(&mut self) -> Rest {
        let is_long = self.session.transaction.is_long();
        let session = &mut self.session;
        let mut context = Context::new(&self.node, &self.shared, session);
        if !aside(is_long, || exec::proceed(&mut context, &mut self.replies)) {
            return Rest::NoGuard;
        }
        drop(context);
        if self.session.closing && !self.session.transaction.is_running() {
            self.end = Some(Disconnect::Closed);
        }
        match self.session.transaction.is_running() && self.node.links().are_crowded() {
            true => Rest::Sends,
            false => Rest::MayHaveMore,
        }
    }

    /// Runs the rest of a transaction whose client has gone after its `EXEC`.
    pub(super) async fn finish_transaction(&mut self) {
        while let Some(batch) = self.session.transaction.batch() {
            batch.set_answered(false);
            match self.execute_batch() {
                Rest::NoGuard => tokio::time::sleep(ALONE_PAUSE).await,
                Rest::Sends => self.node.await_links().await,
                _ => tokio::task::yield_now().await,
            }
            self.replies.settle(&self.shared.exec_lock).await;
        }
    }

    /// Executes the commands in the input, within the bounds of a burst.
    fn execute_input(&mut self, is_aside: bool) -> Rest {
        let (mut executed, mut looked_at) = (0, 0_usize);
        let (session, replies) = (&mut self.session, &mut self.replies);
        let mut context = Context::new(&self.node, &self.shared, session);
        let rest = loop {
            if self.end.is_some() {
                break Rest::NeedsInput;
            }
            if executed == BURST_MAX
                || context.session.transaction.is_running()
                    && !exec::ask_ahead(&mut context, replies)
                || replies.is_blocked()
                    && !replies.pipeline().is_open()
                    && context.session.gathering.command().is_none()
                || !is_aside && takes_long(&self.node, &self.input)
                || replies.pending_bytes() >= self.backlog.output_max()
            {
                break Rest::MayHaveMore;
            }
            if executed >= looked_at && self.input.len() >= PIPELINE_BYTES_MIN {
                let ahead = self.lookahead.look(&context, &self.decoder, &self.input);
                looked_at = executed.saturating_add(ahead);
            }
            let is_stranger = context.session.identity.is_none();
            self.decoder.restrict(is_stranger);
            let admit = |bytes| self.account.admit(bytes);
            let next = match (self.held.take(), self.held_error.take()) {
                (None, None) => self.decoder.decode_within(&mut self.input, admit),
                (held, error) => error.map_or(Ok(held), Err),
            };
            let is_running = context.session.transaction.is_running();
            match next {
                Ok(None) => break Rest::NeedsInput,
                Ok(Some(mut decoded)) => {
                    if let Some(scope) = pause_for(&context, &decoded) {
                        self.held = Some(decoded);
                        break Rest::Paused(scope);
                    }
                    if waits_to_send(&context, &decoded) {
                        self.held = Some(decoded);
                        break Rest::Sends;
                    }
                    if is_running && is_bare_multi(&decoded, &self.decoder, &self.input)
                        || replies.is_blocked() && !follows(&context, &mut decoded, replies)
                    {
                        self.held = Some(decoded);
                        break Rest::MayHaveMore;
                    }
                    if is_running {
                        exec::detach(&mut context, replies);
                    }
                    self.account.read();
                    self.end = answer(&mut context, decoded, replies);
                    executed += 1;
                }
                Err(error) if is_running => {
                    self.held_error = Some(error);
                    break Rest::MayHaveMore;
                }
                Err(error) => {
                    self.shared.stats.protocol_errors.one();
                    replies.push_failure(&Failure::new(format!("ERR {error}")));
                    self.end = Some(Disconnect::Protocol);
                }
            }
        };
        drop(context);
        self.lookahead.end_burst();
        self.since_yield = self.since_yield.saturating_add(executed);
        if executed > 0 {
            self.shared.stats.commands.add(executed);
            let now = self.replies.meter().and_then(|meter| meter.now());
            self.session
                .show_last_command(now.unwrap_or_else(std::time::Instant::now));
        }
        rest
    }
}
