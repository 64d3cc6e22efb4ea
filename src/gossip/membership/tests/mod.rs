//! Simulated clusters on virtual time.

mod cluster;
mod clusters;
mod faults;
mod hostile;
mod names;
mod network;
mod transcripts;
