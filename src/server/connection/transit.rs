//! One connection's part in the turns that long values take, by the lanes of a
//! [`TransitLoad`](netdb_runtime::TransitLoad).
//!
//! A long value is in memory several times and on several nodes while it is written, and stays until a
//! slow client has read it. So many clients with such values must not all be served at once.

use std::time::Instant;

use bytes::Bytes;
use netdb_resp::Decoded;
use netdb_runtime::{Handle, LONG_VALUE_BYTES, TransitRoom, TransitShare};

use super::client_memory::{Account, ClientMemory};
use super::replies::Replies;
use crate::spec::args::is_word;
use crate::spec::{CommandFlags, Context, LaneBy, await_disk};

/// Where a command waits for its turn.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Lane {
    /// The pops from a stored key. Their shares end with the delivery of their items.
    Pops(Bytes),
    /// Other decisions that answer with values.
    Calls(Bytes),
    /// The reads whose replies have turned out to be long.
    Reads,
    /// The long requests, before their bytes are read.
    Requests,
}

impl Lane {
    /// The lane of a decision whose reply may be long. A decision behind pending ones has none, because
    /// the pipeline bounds their number.
    fn of(context: &Context<'_>, decoded: &Decoded, replies: &Replies) -> Option<Self> {
        let Decoded::Command(command) = decoded else {
            return None;
        };
        let mut last_found = context.session.last_found;
        let row = context.table.find_from(&mut last_found, command.first()?)?;
        let blocks = || command.iter().any(|word| is_word(word, "block"));
        Some(match row.lane? {
            _ if replies.is_blocked() || context.session.transaction.is_queueing() => return None,
            // A call that blocks waits in a lane before each of its attempts.
            LaneBy::Command if row.is(CommandFlags::BLOCKING) && blocks() => return None,
            LaneBy::Command => Self::Calls(row.name.into()),
            LaneBy::FirstArgument => Self::Calls(command.get(1)?.clone()),
            LaneBy::PoppedKey(at) => Self::Pops(context.stored_key(command.get(at)?.clone())),
        })
    }

    fn name(&self) -> &[u8] {
        match self {
            Self::Pops(name) | Self::Calls(name) => name,
            Self::Reads => b"long replies",
            Self::Requests => b"long requests",
        }
    }

    fn has_room(&self, node: &Handle, memory: &ClientMemory) -> bool {
        let room = memory.transit_room();
        let bytes = match self {
            Self::Pops(key) => return node.requests().lane_has_room(key, room),
            Self::Reads => room.bytes,
            // Such values also pass through the links and the journals of all nodes.
            Self::Calls(_) | Self::Requests => room.bytes / 2,
        };
        // While memory is short, these commands are refused.
        let is_short = false;
        let room = TransitRoom { bytes, is_short };
        (node.requests().transit()).has_room(self.name(), room, Instant::now())
    }
}

/// The shares of one connection.
#[derive(Default)]
pub(super) struct Transit {
    /// The length of the long request that is being read, until that request has had its turn.
    unadmitted: Option<usize>,
    request: Option<TransitShare>,
    reply: Option<TransitShare>,
    /// Whether the held command has waited for its turn, and `reply` is its share.
    has_entered: bool,
}

/// A read that may have to run again, and where its reply begins in the output.
pub(super) struct RepeatableRead(Decoded, usize);

impl Transit {
    /// Whether to go on reading a request of so many bytes. A long one is admitted before its next read.
    pub(super) fn admit(&mut self, account: &mut Account, bytes: usize) -> bool {
        if bytes < LONG_VALUE_BYTES || account.reading() >= LONG_VALUE_BYTES {
            return account.admit(bytes);
        }
        self.unadmitted = Some(bytes);
        true
    }

    pub(super) fn has_unadmitted(&self) -> bool {
        self.unadmitted.is_some()
    }

    /// The length of the long request that has just got its turn.
    pub(super) fn take_admitted(&mut self) -> Option<usize> {
        let (bytes, share) = self.unadmitted.take().zip(self.request.as_mut())?;
        share.measure(bytes, Instant::now());
        Some(bytes)
    }

    /// The lane in which a command must wait before it begins, if it must.
    pub(super) fn full_lane(
        &mut self,
        context: &Context<'_>,
        decoded: &Decoded,
        replies: &Replies,
    ) -> Option<Lane> {
        self.unadmitted = None;
        let lane = Lane::of(context, decoded, replies).filter(|_| !self.has_entered)?;
        if !lane.has_room(context.node, &context.shared.client_memory) {
            return Some(lane);
        }
        self.take_share(context.node, &lane);
        None
    }

    /// Waits for the turn in a lane. A long request also waits for a disk that is behind.
    pub(super) async fn enter(&mut self, node: &Handle, memory: &ClientMemory, lane: Lane) {
        let has_room = || lane.has_room(node, memory);
        node.requests().transit().wait(lane.name(), has_room).await;
        self.has_entered = matches!(lane, Lane::Calls(_) | Lane::Reads);
        self.take_share(node, &lane);
        if lane == Lane::Requests {
            await_disk(node).await;
        }
    }

    fn take_share(&mut self, node: &Handle, lane: &Lane) {
        let share = match lane {
            Lane::Pops(_) => return,
            Lane::Calls(_) | Lane::Reads => &mut self.reply,
            Lane::Requests => &mut self.request,
        };
        *share = Some(node.requests().transit().begin(lane.name()));
    }

    /// A command begins. Returns it if it is a read that may have to be repeated.
    pub(super) fn begin(
        &mut self,
        context: &Context<'_>,
        decoded: &Decoded,
        replies: &mut Replies,
    ) -> Option<RepeatableRead> {
        if let Some(share) = &mut self.request {
            share.run(Instant::now());
        }
        let (Decoded::Command(command), session) = (decoded, &context.session) else {
            return None;
        };
        let is_repeatable = !std::mem::take(&mut self.has_entered)
            // On a slow disk many reads run at once, each on a thread of its own.
            && (!context.node.requests().transit().is_idle() || context.node.store().is_slow())
            && context.table.row_of(command)?.is(CommandFlags::READONLY)
            && !session.transaction.is_queueing()
            && !session.transaction.is_running()
            // Without tracking, published messages may enter the output together with a reply.
            && (session.subscriptions.mailbox().is_none() || session.tracked.is_some());
        is_repeatable.then(|| RepeatableRead(decoded.clone(), replies.output().len()))
    }

    /// Drops the reply of a read if it is long and its lane is full, and returns the command to run again
    /// in its turn. So short replies never wait.
    pub(super) fn take_back(
        &mut self,
        context: &mut Context<'_>,
        read: Option<RepeatableRead>,
        replies: &mut Replies,
    ) -> Option<Decoded> {
        context.session.is_repeated = false;
        let (RepeatableRead(command, start), output) = (read?, replies.output());
        if output.len() < start + LONG_VALUE_BYTES {
            return None;
        }
        if Lane::Reads.has_room(context.node, &context.shared.client_memory) {
            self.measure(context.node, output.len());
            return None;
        }
        *output = output[..start].into();
        context.session.is_repeated = true;
        Some(command)
    }

    /// The commands that have begun are answered, and their replies have so many bytes.
    pub(super) fn measure(&mut self, node: &Handle, bytes: usize) {
        if self.reply.is_none() && bytes >= LONG_VALUE_BYTES {
            self.take_share(node, &Lane::Reads);
        }
        if let Some(share) = &mut self.reply {
            share.measure(bytes, Instant::now());
        }
    }

    /// Ends the shares whose values have arrived.
    pub(super) fn release(&mut self, is_reading: bool, unsent: usize) {
        self.request.take_if(|_| !is_reading);
        self.reply.take_if(|_| unsent < LONG_VALUE_BYTES);
    }
}
