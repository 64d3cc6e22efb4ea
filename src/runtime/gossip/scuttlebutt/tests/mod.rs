//! The gossip of facts on virtual time.

mod network;
mod size;
mod spreading;
