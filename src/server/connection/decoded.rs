//! What becomes of a command that was decoded: it runs, or waits for earlier decisions or for the end
//! of a pause.

use bytes::{Bytes, BytesMut};
use netdb_resp::{Decoded, ProtocolError, RequestDecoder};

use super::pause::PauseScope;
use super::replies::Replies;
use super::waiting::Disconnect;
use crate::command_names::resolve;
use crate::execute::{execute, refuse, too_large};
use crate::failure::Failure;
use crate::spec::{Args, CommandFlags, Context};

/// The input is searched for an `EXEC` in copied pieces of this length: most transactions fit in one.
const SEARCHED_PIECE_BYTES: usize = 1024;

/// The search ends after so many pieces. A longer transaction takes more time than a round trip.
const SEARCHED_PIECES_MAX: usize = 1024;

/// Gives a renamed command that was just decoded its usual name. Returns the error if the command
/// cannot run.
pub(super) fn resolve_name(
    context: &Context<'_>,
    next: &mut Result<Option<Decoded>, ProtocolError>,
) -> Option<Failure> {
    let Ok(Some(Decoded::Command(command))) = next else {
        return None;
    };
    resolve(context.node, context.table, context.session, command).err()
}

/// The scope of the pause for which a command must wait, if it must.
pub(super) fn pause_for(context: &Context<'_>, decoded: &Decoded) -> Option<PauseScope> {
    let scope = context.shared.pause.scope()?;
    let Decoded::Command(command) = decoded else {
        return None;
    };
    let asked = context.table.row_of(command)?;
    let waits = match scope {
        // An operator can still log in and end the pause.
        PauseScope::All => !asked.is(CommandFlags::WHILE_PAUSED | CommandFlags::NO_AUTH),
        PauseScope::Writes if asked.name == "exec" => {
            let mut queued = context.session.transaction.waiting().iter();
            queued.any(|command| may_write(context, command))
        }
        PauseScope::Writes => may_write(context, command),
    };
    waits.then_some(scope)
}

/// Whether a command writes, or runs a script that has not declared `no-writes`.
fn may_write(context: &Context<'_>, command: &[Bytes]) -> bool {
    let Some(row) = context.table.row_of(command) else {
        return false;
    };
    if let ("eval" | "evalsha" | "fcall", Some(named)) = (row.name, command.get(1)) {
        // The script may be read from the node, which would deadlock on this thread's shard lock.
        context.release();
        let flags = context
            .shared
            .scripts
            .flags_now(context.node, row.name, named);
        return flags.is_none_or(|flags| flags.may_write());
    }
    row.is(CommandFlags::WRITE | CommandFlags::SPREADS)
}

/// Whether a command may begin before the pending `replies` have arrived. If so, the caller must run it,
/// because the pipeline may have admitted it.
pub(super) fn may_begin(
    context: &mut Context<'_>,
    decoded: &mut Decoded,
    replies: &mut Replies,
) -> bool {
    if !replies.is_blocked() {
        return true;
    }
    let Decoded::Command(command) = decoded else {
        return false;
    };
    if let Some(gathered) = context.session.gathering.command() {
        return command
            .first()
            .is_some_and(|name| name.eq_ignore_ascii_case(gathered.as_bytes()));
    }
    let args = Args::new(std::mem::take(command));
    let is_admitted = replies.pipeline().admit(context, &args);
    *command = args.into_all();
    is_admitted
}

/// Whether a command is a `MULTI` whose `EXEC` is not in the `input` behind it. Such a `MULTI`
/// waits for the running transaction, so that the transaction keeps its right to run in steps.
pub(super) fn is_bare_multi(decoded: &Decoded, decoder: &RequestDecoder, input: &[u8]) -> bool {
    let is = |decoded: &Decoded, name: &[u8]| {
        let (Decoded::Command(args) | Decoded::Refused(args, _)) = decoded;
        args.first().is_some_and(|it| it.eq_ignore_ascii_case(name))
    };
    if !is(decoded, b"multi") {
        return false;
    }
    let (mut decoder, mut copied) = (decoder.clone(), BytesMut::new());
    for piece in input.chunks(SEARCHED_PIECE_BYTES).take(SEARCHED_PIECES_MAX) {
        copied.extend_from_slice(piece);
        while let Some(next) = decoder.decode_within(&mut copied, |_| true).transpose() {
            match next {
                Ok(next) if is(&next, b"exec") => return false,
                Ok(next) if !is(&next, b"discard") => {}
                _ => return true,
            }
        }
    }
    true
}

/// Executes one command. Returns why the connection ends after it, if it does.
pub(super) fn answer(
    context: &mut Context<'_>,
    decoded: Decoded,
    refusal: Option<Failure>,
    replies: &mut Replies,
) -> Option<Disconnect> {
    let (args, refusal) = match decoded {
        Decoded::Command(args) => (args, refusal),
        Decoded::Refused(args, excess) => (args, Some(too_large(context, excess))),
    };
    let args = Args::new(args);
    // A browser can be made to send any bytes after these words, so a connection that begins an
    // HTTP request is not spoken to at all.
    if args.is(0, "post") || args.is(0, "host:") {
        context.shared.stats.http_dropped.one();
        return Some(Disconnect::Http);
    }
    match refusal {
        Some(failure) => refuse(context, &args, failure, replies),
        None => execute(context, args, replies),
    }
    context.session.closing.then_some(Disconnect::Closed)
}
