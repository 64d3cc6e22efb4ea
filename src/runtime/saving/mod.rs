//! RDB files: their content, and the saves of a node that runs in the place of a Redis.
//!
//! The journal keeps the node's data. The files here are for backup scripts, and for the Redis that
//! may come back. Append-only files are an RDB file as their base, and so only as new as the last save.
//!
//! One save runs at a time. A save that no command has asked for needs a node that is alone, since a
//! member would repeat the work of all others, and it leaves the room that the node's own writes need.

mod files;
mod partial;
mod record;
mod rules;
mod saver;
mod source;

pub use files::{RedisFiles, SaveTargets};
pub use rules::SaveRules;
pub use saver::{SavePolicy, SaveRun, SaveStatus, Saver};
pub use source::{LibraryReader, RdbSource, blocking};
