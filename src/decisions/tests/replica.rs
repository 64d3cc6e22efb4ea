//! A replica that is only a store: one partition in memory, and one kind of request.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use netdb_core::clock::{ActorId, Dot, NodeId};
use netdb_core::machine::Now;
use netdb_core::placement::PartitionId;
use netdb_replication::{
    Call, Change, Changed, Durability, Gate, NodeStorage, Ordered, Rank, Referee, Reply, Request,
    View, WritePolicy,
};
use netdb_store::engine::Engine;
use netdb_store::exchange::Push;
use netdb_store::{Options, Partition, StoreError, Write};

use crate::{DraftRun, Proposal, Replica};

const ONLY: PartitionId = PartitionId(0);

pub(super) struct BareStore {
    copy: Ordered<Partition>,
    view: Ordered<Arc<View>>,
    storage: NodeStorage,
    gate: Gate,
}

impl BareStore {
    pub(super) fn open(
        engine: &Arc<dyn Engine>,
        options: Options,
        view: View,
        incarnation: u64,
    ) -> Self {
        let actor = ActorId {
            node: view.me,
            incarnation,
        };
        let copy = Partition::open(ONLY, actor, engine.clone(), options).unwrap();
        Self {
            copy: Ordered::new(Rank::Shard, copy),
            view: Ordered::new(Rank::Detail, Arc::new(view)),
            storage: NodeStorage::new(engine, Durability::Interval),
            gate: Gate::default(),
        }
    }

    pub(super) fn set_view(&self, view: View) {
        *self.view.lock() = Arc::new(view);
    }

    pub(super) fn value(&self, key: &[u8], now: Now) -> Bytes {
        value(&self.copy.lock(), key, now)
    }
}

fn value(copy: &Partition, key: &[u8], now: Now) -> Bytes {
    let version = copy.rows().read(key, now.wall_ms).unwrap();
    version.map(|version| version.value).unwrap_or_default()
}

/// The write of an append to `copy`, with its key.
fn append(copy: &Partition, request: Request, now: Now) -> (Bytes, Write) {
    let Request::Update {
        key,
        change: Change::Append { tail },
    } = request
    else {
        panic!("the tests only append: {request:?}")
    };
    let value = Bytes::from([value(copy, &key, now), tail].concat());

    let put = Write::Put {
        value,
        expire_at_ms: None,
    };
    (key, put)
}

/// The reply to an append. Its length tells the place among all appends.
fn appended(length: usize, dot: Option<Dot>) -> Reply {
    Reply::Changed(Changed {
        done: true,
        length,
        dot,
        ..Changed::default()
    })
}

impl Replica for BareStore {
    fn view(&self) -> Arc<View> {
        self.view.lock().clone()
    }

    fn storage(&self) -> &NodeStorage {
        &self.storage
    }

    fn gate(&self) -> &Gate {
        &self.gate
    }

    fn timeout(&self) -> Duration {
        Duration::from_secs(10)
    }

    fn lock_copy(
        &self,
        id: PartitionId,
        work: &mut dyn FnMut(&mut Partition, &mut Referee, WritePolicy),
    ) {
        if id == ONLY {
            work(
                &mut self.copy.lock(),
                &mut Referee::default(),
                WritePolicy::default(),
            );
        }
    }

    fn lock_copies(
        &self,
        ids: &BTreeSet<PartitionId>,
        work: &mut dyn FnMut(&mut [&mut Partition]),
    ) {
        work(&mut [&mut *self.copy.lock()][..ids.len()]);
    }

    fn any_copy(&self, holds: fn(&Partition) -> bool) -> bool {
        holds(&self.copy.lock())
    }

    fn execute(&self, run: DraftRun<'_>, request: Request) -> Reply {
        let (key, put) = append(run.draft.copy(), request, run.now);
        let length = put.bytes();
        appended(
            length,
            run.draft.write(vec![(key, put)], run.now.wall_ms).unwrap(),
        )
    }

    fn fingerprint(&self, copy: &Partition, now: Now, key: &Bytes) -> Reply {
        Reply::Value(Some(value(copy, key, now)))
    }

    fn merge(&self, call: &mut Call<'_>, pushes: Vec<&Push>) -> Result<(), StoreError> {
        let copies = &mut [(&mut *self.copy.lock(), pushes.as_slice())];
        assert_eq!(Partition::apply_decided(copies, call.now().wall_ms)?, []);
        Ok(())
    }

    /// There is no anti-entropy here: the log must bring every write.
    fn fetch(&self, _call: &mut Call<'_>, _from: NodeId, _partitions: Vec<PartitionId>) {}

    fn run_alone(&self, call: &mut Call<'_>, proposal: Proposal) {
        let (copy, now) = (&mut *self.copy.lock(), call.now());
        let (key, put) = append(copy, proposal.request, now);
        let length = put.bytes();
        let push = copy.writer().write(key, put, None, now.wall_ms).unwrap();
        let reply = appended(length, push.map(|push| push.dot));
        call.extend(proposal.client.map(|client| client.reply(reply)));
    }
}
