//! Reads and writes of streams. The primary runs the writes, and the reads of blocked clients. Any owner
//! answers other reads. Owners apply entries in the order of the log, so a reader that
//! continues from an id misses nothing, whichever node it asks.
//!
//! Each request does a bounded amount of work. If work remains, the result has a `rest`.

mod requests;
mod results;

pub use requests::{
    ClaimTerms, ConsumerWrite, GroupStart, GroupWrite, NewStreamId, STREAM_STEP_MAX, StreamRead,
    StreamSpan, StreamStep, StreamTrim, StreamWait, StreamWrite, TrimGoal,
};
pub use results::{
    ConsumerSummary, GroupSummary, PendingEntry, StreamEntry, StreamRefusal, StreamResult,
    StreamSummary,
};
