//! `MONITOR`: clients that see every command that clients of this node run.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use parking_lot::Mutex;

use super::mailbox::{Delivery, Mailbox, Publication};
use crate::connection::client_memory::ClientMemory;
use crate::monitoring::{beginnings, since_epoch};

/// The clients that watch, by id. While there are none, a command costs one atomic read.
#[derive(Debug, Default)]
pub struct Watchers {
    are_there: AtomicBool,
    mailboxes: Mutex<BTreeMap<u64, Arc<Mailbox>>>,
}

impl Watchers {
    pub(crate) fn are_there(&self) -> bool {
        self.are_there.load(Ordering::Relaxed)
    }

    pub fn add(&self, client: u64, mailbox: Arc<Mailbox>) {
        self.mailboxes.lock().insert(client, mailbox);
        self.are_there.store(true, Ordering::Relaxed);
    }

    pub fn remove(&self, client: u64) {
        if self.are_there() {
            let mut mailboxes = self.mailboxes.lock();
            mailboxes.remove(&client);
            self.are_there
                .store(!mailboxes.is_empty(), Ordering::Relaxed);
        }
    }

    /// Shows a command, as [`described`], to all watchers. One that does not read fast enough is
    /// dropped, like any subscriber.
    pub(crate) fn show(&self, command: &str, client_memory: &Arc<ClientMemory>) {
        let mailboxes = self.mailboxes.lock();
        let now = since_epoch();
        let (seconds, micros) = (now.as_secs(), now.subsec_micros());
        let line = Bytes::from(format!("{seconds}.{micros:06} {command}"));
        let message = Publication::new(&Bytes::new(), &line, client_memory);
        for mailbox in mailboxes.values() {
            mailbox.put(Delivery::Watched(Arc::clone(&message)));
        }
    }
}

/// `[0 127.0.0.1:60866] "keys" "*"`, with the beginnings of long arguments.
pub(crate) fn described(database: u8, client: impl Display, args: &[Bytes]) -> String {
    let mut line = format!("[{database} {client}]");
    for arg in beginnings(args) {
        line.push_str(&format!(" \"{}\"", arg.escape_ascii()));
    }
    line
}
