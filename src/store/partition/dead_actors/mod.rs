//! How replicas forget the actors of nodes that restarted or are gone (PROTOCOL 3.9).

pub(super) mod agree;
pub(super) mod earlier;
pub(super) mod promises;
pub(super) mod seal;
