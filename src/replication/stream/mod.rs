//! Reads and writes of streams. The primary runs all of them: only it has every entry before the
//! last one, so a reader that goes on from an id misses nothing, whichever node it asks.
//!
//! Each request does a bounded amount of work. If that was not all, its result has a `rest`.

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
