//! Gossip over one UDP port: membership by SWIM, node facts by chitchat, and their consequences.

pub(crate) mod advertise;
pub(crate) mod contacts;
pub(crate) mod formation;
pub(crate) mod lease_datagrams;
pub(crate) mod members;
pub(crate) mod membership;
pub(crate) mod name_conflicts;
pub(crate) mod node_facts;
mod scuttlebutt;
mod seed_probe;
pub(crate) mod seeds;
pub(crate) mod timekeeping;
pub(crate) mod udp_sender;
