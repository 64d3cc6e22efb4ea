//! Calls of one command that follow a pending one in a pipeline, and share the work on their keys.
//!
//! A command that reads a value, changes it and writes it back keeps the next command waiting. The first
//! call for each key begins at once. Later calls are *gathered*, and are read, changed and written once for
//! each key. A burst bounds their number.

use std::collections::{HashMap, VecDeque};
use std::sync::{Arc, Weak};

use bytes::Bytes;
use netdb_resp::Value;
use parking_lot::Mutex;

use crate::failure::Failure;
use crate::outcome::Outcome;

/// The gathered calls for one key.
#[derive(Debug, Default)]
struct CallsOfKey {
    /// The arguments after the key, for each call that has not run yet.
    waiting: Vec<Vec<Bytes>>,
    answers: VecDeque<Result<Value, Failure>>,
}

#[derive(Debug)]
struct GatheredCalls {
    command: &'static str,
    by_key: Mutex<HashMap<Bytes, CallsOfKey>>,
}

impl GatheredCalls {
    /// Returns whether the key had no call yet.
    fn add_key(&self, key: &Bytes) -> bool {
        let mut by_key = self.by_key.lock();
        !by_key.contains_key(key) && by_key.insert(key.clone(), CallsOfKey::default()).is_none()
    }

    fn with<T>(&self, key: &Bytes, work: impl FnOnce(&mut CallsOfKey) -> T) -> T {
        work(self.by_key.lock().entry(key.clone()).or_default())
    }
}

/// The gathered calls of a connection, for as long as one of them is pending.
#[derive(Debug, Default)]
pub struct CallGathering(Weak<GatheredCalls>);

impl CallGathering {
    /// The command whose calls may begin although an earlier one is pending.
    pub(crate) fn command(&self) -> Option<&'static str> {
        Some(self.0.upgrade()?.command)
    }

    /// Runs a call. `work` gets the arguments of one call or of several, and returns a reply for each.
    pub fn run<F>(
        &mut self,
        command: &'static str,
        key: Bytes,
        rest: Vec<Bytes>,
        work: impl FnOnce(Bytes, Vec<Vec<Bytes>>) -> F + Send + 'static,
    ) -> Outcome
    where
        F: Future<Output = Result<Vec<Value>, Failure>> + Send + 'static,
    {
        let pending = self.0.upgrade().filter(|calls| calls.command == command);
        let calls = pending.unwrap_or_else(|| {
            let by_key = Mutex::default();
            Arc::new(GatheredCalls { command, by_key })
        });
        self.0 = Arc::downgrade(&calls);
        if calls.add_key(&key) {
            return Outcome::begin(async move {
                let _pending = calls;
                Ok(work(key, vec![rest]).await?.pop().unwrap_or(Value::Null))
            });
        }
        calls.with(&key, |own| own.waiting.push(rest));
        Outcome::work(async move {
            let waiting = calls.with(&key, |own| std::mem::take(&mut own.waiting));
            if let count @ 1.. = waiting.len() {
                let answers = match work(key.clone(), waiting).await {
                    Ok(replies) => replies.into_iter().map(Ok).collect(),
                    Err(failure) => vec![Err(failure); count],
                };
                calls.with(&key, |own| own.answers.extend(answers));
            }
            calls
                .with(&key, |own| own.answers.pop_front())
                .unwrap_or(Ok(Value::Null))
        })
    }
}
