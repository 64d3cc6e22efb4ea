//! Reads that one copy answers never go back.
//!
//! The check compares successive reads of a key through one node while its process lives, as long as the
//! same copy answers them: a write that is under way may show on one owner before another. Quorum reads
//! are not counted: they may show writes that later reads of one replica do not.

use netdb_core::clock::Dot;
use netdb_node::request::{Reply, RequestError};

use crate::clients::decode;
use crate::clients::ghost::Dots;
use crate::plan::{Kind, NUMBERS};
use crate::world::World;

impl World {
    /// Checks the reply to a read before a client gets it.
    pub fn see_read(&mut self, op: usize, reply: &Reply) {
        let operation = &self.history.records[op].operation;
        let (node, key, kind) = (operation.node, operation.key, operation.kind);
        let Some(process) = self.nodes[node].process.as_ref() else {
            return;
        };
        let copy = (process.began, self.history.records[op].served);
        if matches!(reply, Reply::Failed(RequestError::Lacking(_))) {
            self.met.insert("read that no owner could answer as before");
            self.seen.retain(|(by, ..), _| *by != node);
            return;
        }
        if NUMBERS.contains(&key) || !matches!(kind, Kind::Get | Kind::Inspect) {
            return;
        }
        let (shown, included) = match reply {
            Reply::Value(Some(value)) => {
                let value = decode(value);
                // The value of a write that has run twice does not tell which run is shown.
                if (self.history.records.get(value as usize)).is_some_and(|of| of.is_repeated) {
                    return;
                }
                let is_it = |dot: &&Dot| {
                    let issue = &self.ghost.issued[dot];
                    issue.key == key
                        && issue.value == Some(value)
                        && !self.ghost.drafted.contains(dot)
                };
                let Some(dot) = self.ghost.issued.keys().find(is_it) else {
                    return;
                };
                (Dots::from([*dot]), self.ghost.issued[dot].whole.clone())
            }
            Reply::Object(object) => {
                let included = self.ghost.included(&object.context, key);
                (object.versions.dots().collect(), included)
            }
            _ => return,
        };
        let seen = self.seen.entry((node, key, copy)).or_default();
        let lives = |dot: &&Dot| !self.ghost.destroyed.contains(dot);
        // Reads that overlap have no order.
        let asked = self.history.records[op].began;
        let earlier = seen
            .iter()
            .filter(|(_, since)| **since <= asked)
            .map(|(dot, _)| dot);
        let replacing = earlier.filter(lives).find_map(|later| {
            let past: Dots = self.ghost.past(*later).collect();
            let old = shown.iter().find(|dot| past.contains(dot))?;
            Some((*later, *old))
        });
        for dot in included {
            seen.entry(dot).or_insert(self.now);
        }
        if let Some((later, old)) = replacing {
            let what =
                format!("node {node}, key {key}: {old:?} after {later:?}, which replaced it");
            self.fail("reads_never_go_back", what);
        }
    }
}
