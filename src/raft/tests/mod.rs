//! Groups of real [`Raft`](crate::Raft)s, each with a driver, a disk and a share of a bad network.
//!
//! | file | what |
//! |---|---|
//! | `world` | the nodes, their messages, and the steps that can happen |
//! | `power` | what a reboot or a restored snapshot leaves of a voter |
//! | `history` | the true history, kept outside the nodes, and the rules that it must fulfil |
//! | `model` | every schedule of small worlds, and the mistakes that these must show |
//! | `random` | long schedules of five nodes, which must heal and fall silent |
//! | `stories` | single schedules, and numbers that no node would send |
//! | `transcripts` | the examples of the manual |
//!
//! ```text
//! NETDB_MODEL=large cargo test --profile measure -p netdb-raft -- --nocapture
//! ```

mod history;
mod model;
mod power;
mod random;
mod stories;
mod transcripts;
mod world;

fn is_large() -> bool {
    std::env::var("NETDB_MODEL").is_ok_and(|size| size == "large")
}
