//! Gossip over one UDP port: membership by SWIM, node facts by chitchat, and their consequences.

pub(super) mod advertise;
pub(super) mod bootstrap;
pub(super) mod members;
pub(super) mod membership;
mod membership_events;
pub(super) mod name_conflicts;
pub(super) mod node_facts;
mod scuttlebutt;
pub(super) mod seed_report;
pub(super) mod seeds;
pub(super) mod timekeeping;
pub(super) mod udp_sender;
