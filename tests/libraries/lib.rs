//! An empty crate that depends on every library of the workspace.
//!
//! Cargo builds a library with the features that the selected crates need between them. So
//! `cargo test -p netdb-store` would compile syn, serde and all that follows from them again, and
//! so would each other crate. Every crate has this one as a dev-dependency instead: whichever is
//! tested, the libraries are those that `cargo test` has built.
