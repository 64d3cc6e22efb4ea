//! Lets other threads read the rows of a pipeline from the disk, while its first commands run.
//!
//! They decode a copy of the input and only fill the cache. Every command still runs in its
//! turn, so a wrong guess, as after a `SELECT`, costs a read and changes no reply.

use bytes::{Bytes, BytesMut};

use crate::object::Namespace;
use crate::resp::{Decoded, RequestDecoder};
use crate::runtime::Prefetch;
use crate::server::spec::{CommandTable, Context};

/// Less input has too few commands to be worth a thread.
pub(super) const PIPELINE_BYTES_MIN: usize = 256;

/// The most input that is copied: the commands of about one turn.
const COPIED_BYTES_MAX: usize = 16 * 1024;

/// Reading fewer rows saves less time than it takes to wake a thread.
const WORTH_ROWS: usize = 2;

/// The most bursts between two attempts that bring nothing, because the rows are in memory or
/// because no core is free.
const SKIPPED_MAX: u32 = 255;

/// Decides for which bursts of a connection rows are prefetched.
#[derive(Debug, Default)]
pub(super) struct Lookahead {
    /// Bursts that are skipped after an attempt.
    pause: u32,
    /// Those that are left.
    left: u32,
}

impl Lookahead {
    /// Begins to read the rows of the commands in `input`, if that may pay.
    pub(super) fn begin(
        &mut self,
        context: &Context<'_>,
        decoder: &RequestDecoder,
        input: &[u8],
    ) -> Option<Prefetch> {
        let is_pipeline = input.len() >= PIPELINE_BYTES_MIN;
        if !is_pipeline || !self.is_due() || context.shared.access.is_stranger(context.session) {
            return None;
        }
        let (prefetcher, decoder) = (context.store.prefetcher()?, decoder.fork()?);
        let input = BytesMut::from(input.get(..COPIED_BYTES_MAX).unwrap_or(input));
        let (table, namespace) = (context.table, context.namespace());
        Some(prefetcher.start(move || keys_in(table, decoder, input, namespace)))
    }

    /// The burst is over, and this many rows were read for it.
    pub(super) fn end(&mut self, fetched: usize) {
        self.pause = match fetched >= WORTH_ROWS {
            true => 0,
            false => (self.pause.saturating_mul(2) | 1).min(SKIPPED_MAX),
        };
        self.left = self.pause;
    }

    fn is_due(&mut self) -> bool {
        let is_due = self.left == 0;
        self.left = self.left.saturating_sub(1);
        is_due
    }
}

/// The stored keys of the whole commands in `input`, up to the first protocol error.
fn keys_in(
    table: &CommandTable,
    mut decoder: RequestDecoder,
    mut input: BytesMut,
    namespace: Namespace,
) -> Vec<Bytes> {
    let mut keys = Vec::new();
    while let Ok(Some(Decoded::Command(command))) = decoder.decode_within(&mut input, |_| true) {
        let row = command.first().and_then(|name| table.find(name));
        let row = row.filter(|row| row.accepts(command.len()));
        let found = row.and_then(|row| row.keys.among(&command).ok());
        keys.extend(
            found
                .into_iter()
                .flatten()
                .map(|key| namespace.stored_key(key)),
        );
    }
    keys
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::resp::RequestLimits;
    use crate::server::spec::sample::TABLE;

    #[test]
    fn the_keys_are_found_wherever_a_read_has_cut_the_input() {
        let input = b"*3\r\n$3\r\nSET\r\n$1\r\na\r\n$1\r\nv\r\nPING x\r\nGET\r\nWHAT x\r\n\
                      mset b v c v\r\n*2\r\n$3\r\nGET\r\n$9\r\nhalf";
        let namespace = Namespace::try_from(3).unwrap();
        let expected = ["a", "b", "c"].map(|key| namespace.stored_key(key.into()));
        for cut in 0..27 {
            let mut decoder = RequestDecoder::new(RequestLimits::default());
            let mut buffer = BytesMut::from(&input[..cut]);
            assert_eq!(decoder.decode(&mut buffer), Ok(None));
            buffer.extend_from_slice(&input[cut..]);
            assert_eq!(
                keys_in(&TABLE, decoder.fork().unwrap(), buffer, namespace),
                expected
            );
        }
    }

    #[test]
    fn attempts_that_bring_nothing_become_rare_until_one_does() {
        let mut lookahead = Lookahead::default();
        let mut attempts = |bursts: u32, fetched| {
            let attempted = (0..bursts).filter(|_| {
                let is_due = lookahead.is_due();
                if is_due {
                    lookahead.end(fetched);
                }
                is_due
            });
            attempted.count()
        };
        assert_eq!(attempts(100, WORTH_ROWS), 100);
        assert_eq!(attempts(SKIPPED_MAX, 0), 8);
        assert_eq!(attempts(10 * (SKIPPED_MAX + 1), 0), 10);
        assert!(attempts(SKIPPED_MAX + 100, WORTH_ROWS) >= 100);
    }
}
