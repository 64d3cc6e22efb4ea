//! Requests on their way into and out of the group that decides, and what it needs of the copies.

use netdb_core::clock::NodeId;
use netdb_core::placement::{PartitionId, SYSTEM};
use netdb_replication::{Call, Consistency, EarlyRows, Effect, Group, Reply, ReplyTo, Request};
use netdb_store::Partition;

use super::dispatch::replied;
use super::submit::Task;
use crate::consensus::inbox::{GroupInput, Wish};
use crate::data::Data;

impl Data {
    /// Has the group decide a request.
    pub(crate) fn ask_group(
        &self,
        call: &mut Call<'_>,
        request: Request,
        consistency: Consistency,
        client: Option<ReplyTo>,
    ) {
        let wish = Wish {
            request,
            consistency,
            client,
        };
        call.push(Effect::Queued);
        if let Some(wish) = self.propose_alone(call, wish) {
            self.inbox.post(call, GroupInput::Request(wish));
        }
    }

    /// Runs a request for a group of one on the copy itself, as if no turn had been in its way.
    pub(crate) fn run_alone(&self, call: &mut Call<'_>, mut wish: Wish) {
        let partition = wish.request.partition(&self.keyspace);
        let task = &mut Task {
            call: call.again(),
            partition,
            consistency: wish.consistency,
            view: &self.view(),
            client: &mut || wish.client.take(),
        };
        let reply = replied(self.run(&mut self.shards.of(partition).lock(), task, wish.request));
        call.extend(reply.zip(wish.client).map(|(reply, to)| to.reply(reply)));
    }

    /// Answers a turn that a group of one has committed to the copies, with writes of so many bytes.
    pub(crate) fn reply_alone(
        &self,
        call: &mut Call<'_>,
        mut wish: Wish,
        bytes: usize,
        reply: Reply,
    ) {
        self.storage.note_commit_at(wish.consistency.durability);
        let partition = wish.request.partition(&self.keyspace);
        let task = &mut Task {
            call: call.again(),
            partition,
            consistency: wish.consistency,
            view: &self.view(),
            client: &mut || wish.client.take(),
        };
        self.shards
            .of(partition)
            .lock()
            .await_disk(task, bytes, reply);
    }

    /// Gives a reply that has not come by the log, when this node has the writes before it.
    pub(crate) fn reply_behind_writes(
        &self,
        call: &mut Call<'_>,
        (from, partition): (NodeId, PartitionId),
        client: ReplyTo,
        reply: Reply,
    ) {
        let answer = Ok(reply);
        if from != self.me && !self.view.load().is_far(from) {
            (self.shards.of(partition).lock().forwards).prefer(partition, from);
        }
        self.note_own_writes(call, Some(from), partition, &answer);
        let before = call.effects().len();
        call.extend(answer.ok().map(|reply| client.reply(reply)));
        self.barrier.hold(call.effects(), before);
    }

    /// The owner that answers a read while the copy here is torn: the primary, or the peer whose rows
    /// have torn it. Without either, this copy does.
    pub(super) fn untorn_owner(&self, group: &Group, id: PartitionId) -> Option<NodeId> {
        let tears = self.inbox.tears_of(id);
        tears.last().filter(|_| id != SYSTEM)?;
        let source = tears.source().filter(|_| self.inbox.has_group());
        let mut owners = self.inbox.primary_of(id).into_iter().chain(source);
        // A node without a copy asks its own region, whose owners know whether they are torn.
        let reachable = if group.is_owner {
            &group.reachable_owners
        } else {
            &group.near().reachable_owners
        };
        owners.find(|id| reachable.contains(id))
    }

    /// Whether merging these rows would tear their copy.
    pub(super) fn would_tear(&self, rows: &EarlyRows) -> bool {
        let (id, view) = (rows.partition(), self.view());
        let tears = |copy: &Partition| {
            matches!(rows, EarlyRows::FullEnd(_)) && !copy.is_whole()
                || rows.bring_writes_of(|name| view.may_be_group(name), copy)
        };
        id != SYSTEM && view.group(id).should_hold && self.shards.copy_is(id, tears)
    }

    /// Whether rows have writes of decisions that the log is about to bring. They may have only a
    /// part of one.
    pub(crate) fn is_ahead_of_log(&self, rows: &EarlyRows) -> bool {
        let id = rows.partition();
        let group = self.inbox.awaited_group(id);
        group.is_some_and(|group| {
            self.shards
                .copy_is(id, |copy| rows.bring_writes_of(|name| name == group, copy))
        })
    }
}
