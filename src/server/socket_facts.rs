//! What a connection shows of its socket and its buffers to `CLIENT LIST`.

use std::os::fd::AsRawFd;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicUsize, Ordering};

/// Only the connection's task writes these, before it waits, so they need no lock.
#[derive(Debug, Default)]
pub(crate) struct SocketFacts {
    descriptor: OnceLock<i32>,
    input_bytes: AtomicUsize,
    input_free_bytes: AtomicUsize,
    output_bytes: AtomicUsize,
}

impl SocketFacts {
    pub(crate) fn show_socket(&self, socket: &impl AsRawFd) {
        self.descriptor.get_or_init(|| socket.as_raw_fd());
    }

    pub(crate) fn show_buffers(&self, input: usize, input_free: usize, output: usize) {
        self.input_bytes.store(input, Ordering::Relaxed);
        self.input_free_bytes.store(input_free, Ordering::Relaxed);
        self.output_bytes.store(output, Ordering::Relaxed);
    }

    /// The file descriptor; -1 for a client without a socket, as in Redis.
    pub(crate) fn descriptor(&self) -> i32 {
        self.descriptor.get().copied().unwrap_or(-1)
    }

    /// The bytes that were read and not executed, the room behind them, and the bytes not sent.
    pub(crate) fn buffers(&self) -> (usize, usize, usize) {
        (
            self.input_bytes.load(Ordering::Relaxed),
            self.input_free_bytes.load(Ordering::Relaxed),
            self.output_bytes.load(Ordering::Relaxed),
        )
    }
}
