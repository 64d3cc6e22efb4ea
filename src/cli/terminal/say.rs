//! Messages of a node on its standard streams, which may be pipes without a reader.

use std::io::{self, Write};
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

/// How long a node waits for the reader of its messages: an active reader empties a pipe within
/// milliseconds.
pub const READER_WAIT: Duration = Duration::from_secs(1);

/// Prints a line to standard output. A node keeps running even if that has no reader.
pub fn line(text: String) {
    briefly(move || drop(writeln!(io::stdout(), "{text}")));
}

/// Runs `write` on its own thread, and stops waiting for it after [`READER_WAIT`].
pub fn briefly(write: impl FnOnce() + Send + 'static) {
    let (writing, written) = mpsc::sync_channel::<()>(0);
    let thread = thread::Builder::new()
        .name("say".to_owned())
        .spawn(move || {
            write();
            drop(writing);
        });
    if thread.is_ok() {
        // Nothing is ever sent: the wait ends with the thread or after the timeout.
        let _ = written.recv_timeout(READER_WAIT);
    }
}
