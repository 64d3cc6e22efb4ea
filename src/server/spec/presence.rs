//! The keyspace events `new` and `keymiss`. Most replies do not say whether their key was there, so a
//! probe of the key goes before the request while these events are switched on.

use bytes::Bytes;
use netdb_node::request::{Consistency, ConsistencyLevel, Request};
use netdb_runtime::{RequestBatch, Submitted};

use super::{Args, CommandFlags, Context, Spec, Worker};
use crate::pubsub::keyspace_events::{Events, KeyspaceEvent, probe};

impl Worker {
    /// The event `new` of a request that is about to begin, if the request may make its key.
    pub(super) fn new_key_event(
        &self,
        batch: &mut RequestBatch<'_>,
        request: &Request,
    ) -> Option<KeyspaceEvent> {
        (self.events.has(Events::NEW) && request.adds()).then_some(())?;
        let key = request.key()?.clone();
        let probe = self.probe(batch, key.clone());
        self.events.new_key(&self.node, self.database, key, probe)
    }

    fn probe(&self, batch: &mut RequestBatch<'_>, key: Bytes) -> Submitted {
        let one = Consistency {
            read: ConsistencyLevel::One,
            ..self.consistency
        };
        let request = probe(self.namespace().stored_key(key));
        batch.submit(Some(&self.causal_session), one, request)
    }
}

impl Context<'_> {
    /// Publishes `keymiss` for each missing key that a command is about to read.
    pub(crate) fn tell_misses(&self, row: &Spec, args: &Args) {
        // The commands of a script have events of their own.
        if !self.events().has(Events::MISSED) || row.group == "scripting" {
            return;
        }
        self.release();
        let (worker, mut batch) = (self.worker(), self.node.requests().batch());
        for key in keys_read(row, args) {
            let probe = worker.probe(&mut batch, key.clone());
            let event = worker.events.missed_key(self.node, worker.database, key);
            // The event is published without anybody waiting for it.
            drop(worker.notifier.tell(&mut batch, probe, Some(event)));
        }
    }
}

/// The keys that Redis looks up for reading.
fn keys_read(row: &Spec, args: &Args) -> Vec<Bytes> {
    let reads_all = match row.name {
        "getdel" | "getex" | "getset" | "pfcount" => true,
        "set" => (3..args.len()).any(|at| args.is(at, "get")),
        "watch" => return Vec::new(),
        _ if row.is(CommandFlags::PUBSUB)
            || ["memory", "object", "debug"]
                .iter()
                .any(|name| args.is(0, name)) =>
        {
            return Vec::new();
        }
        _ => false,
    };
    let ranges = row.accesses().into_iter();
    ranges
        .filter(|(_, access)| reads_all || access.contains(&"RO"))
        .flat_map(|(keys, _)| keys.among(args.all()).unwrap_or_default())
        .collect()
}
