//! What a script or transaction has done so far.

use bytes::Bytes;
use netdb_node::request::RequestError;
use netdb_node::{Draft, TurnLimits};
use parking_lot::Mutex;

/// Most bytes of messages that one turn publishes: they are in memory until it ends. The longest
/// message that an operator can allow fits.
const PUBLISHED_BYTES_MAX: usize = 256 * 1024 * 1024;

/// The turn of a script or transaction. A script that was killed may outlive it, and then changes nothing.
pub struct OpenTurn {
    wall_ms: u64,
    /// None once the turn has ended.
    output: Mutex<Option<TurnOutput>>,
}

struct TurnOutput {
    draft: Draft,
    published: Vec<(Bytes, Bytes)>,
    published_bytes: usize,
}

impl OpenTurn {
    pub(super) fn on(draft: Draft) -> Self {
        Self {
            wall_ms: draft.wall_ms(),
            output: Mutex::new(Some(TurnOutput {
                draft,
                published: Vec::new(),
                published_bytes: 0,
            })),
        }
    }

    /// The time, which stands still.
    pub(crate) fn wall_ms(&self) -> u64 {
        self.wall_ms
    }

    pub(super) fn with_draft<T>(&self, work: impl FnOnce(&mut Draft) -> T) -> Option<T> {
        Some(work(&mut self.output.lock().as_mut()?.draft))
    }

    /// Sets its bounds.
    pub fn limit(&self, limits: TurnLimits) {
        self.with_draft(|draft| draft.allow(limits));
    }

    /// Says whether its next writes are taken although the memory for data is full.
    pub fn allow_overfill(&self, is_allowed: bool) {
        self.with_draft(|draft| draft.allow_overfill(is_allowed));
    }

    /// About how many bytes it has written.
    pub fn written_bytes(&self) -> usize {
        self.with_draft(|draft| draft.written_bytes()).unwrap_or(0)
    }

    /// Why it cannot succeed any more, if that is so.
    pub fn failure(&self) -> Option<RequestError> {
        self.with_draft(|draft| draft.failure().cloned())?
    }

    /// Whether it is the first one of its program.
    pub fn is_first_attempt(&self) -> bool {
        self.with_draft(|draft| draft.is_first_attempt()) == Some(true)
    }

    /// Has the program run again in another turn; nothing of this one takes effect.
    pub fn repeat(&self) {
        self.with_draft(Draft::repeat);
    }

    /// Forgets what it has written and published so far.
    pub fn discard(&self) {
        if let Some(output) = &mut *self.output.lock() {
            output.draft.discard();
            output.published.clear();
            output.published_bytes = 0;
        }
    }

    /// Keeps a message until the turn has taken effect.
    pub(crate) fn publish(&self, channel: &Bytes, payload: &Bytes) {
        if let Some(output) = &mut *self.output.lock() {
            output.published_bytes += size_of::<(Bytes, Bytes)>() + channel.len() + payload.len();
            if output.published_bytes <= PUBLISHED_BYTES_MAX {
                output.published.push((channel.clone(), payload.clone()));
            }
        }
    }

    pub(crate) fn has_published(&self) -> bool {
        self.output
            .lock()
            .as_ref()
            .is_some_and(|output| !output.published.is_empty())
    }

    /// Ends it. Returns the draft, and whether that has all of its messages.
    pub(super) fn end(&self) -> Option<(Draft, bool)> {
        let mut output = self.output.lock().take()?;
        output.draft.publish(output.published);
        Some((output.draft, output.published_bytes <= PUBLISHED_BYTES_MAX))
    }
}

impl std::fmt::Debug for OpenTurn {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("OpenTurn").finish_non_exhaustive()
    }
}
