//! The Rust API stays as it was released, and its conversions lose nothing.
//!
//! Run with `cargo test --test api`.

mod api {
    mod border;
    mod listing;
    mod release_0_2;
}
