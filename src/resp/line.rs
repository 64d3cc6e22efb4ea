//! Lines that may arrive in many pieces.

use bytes::{Buf, BytesMut};

/// Takes lines from a buffer that grows at its end, and looks at each byte once.
#[derive(Clone, Debug, Default)]
pub(super) struct LineScanner {
    /// Bytes at the start of the buffer that are known to contain no line feed.
    scanned: usize,
}

impl LineScanner {
    /// Removes the first line, and returns it without its line feed; `None` if it is incomplete.
    /// Fails with `too_long` as soon as the line has more than `bytes_max` bytes.
    pub(super) fn take<E>(
        &mut self,
        buffer: &mut BytesMut,
        bytes_max: usize,
        too_long: E,
    ) -> Result<Option<BytesMut>, E> {
        let fresh = buffer.get(self.scanned..).unwrap_or_default();
        let end = fresh.iter().position(|byte| *byte == b'\n');
        self.scanned = end.map_or(buffer.len(), |end| self.scanned.saturating_add(end));
        if self.scanned > bytes_max {
            return Err(too_long);
        }
        Ok(end.map(|_| {
            let line = buffer.split_to(std::mem::take(&mut self.scanned));
            buffer.advance(1);
            line
        }))
    }
}
