//! The content of RDB files.

mod source;

pub use source::{LibraryReader, RdbSource, blocking};
