//! Commands that involve the primary beyond one request.
//!
//! A script, a transaction or a command of several writes travels to the primary as a `program`
//! (`dispatch`). There the ordinary command code runs it in a `turn`, on a draft of the data. A
//! pop of several keys gets a turn too (`first_take`). A blocking command waits until the primary calls
//! it (`blocking`), and popped items count as handed out only when their reply is written (`outbox`). A
//! push is answered after the `moves` that waited for it. Decisions that follow each other on a
//! connection are under way together (`pipeline`), or run in one turn (`coalescing`).

pub mod blocking;
pub(super) mod coalescing;
pub(super) mod dispatch;
pub mod first_take;
pub(super) mod moves;
pub(super) mod outbox;
pub(super) mod pipeline;
pub(super) mod program;
pub(super) mod turn;

pub use program::LaterProgram;
