//! The API of a [`Handle`](super::Handle) for operators: placement, and changes of it.

mod cluster;
pub(super) mod group;
pub(super) mod group_log;
pub(super) mod group_news;
pub(super) mod merge;
mod plan;
pub(super) mod readiness;
pub(super) mod regions;
pub(super) mod replica_count;
pub(super) mod settings;
pub(super) mod status;
pub(super) mod views;
