//! The API of a [`Handle`] for operators: placement, and changes of it.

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

use std::sync::Arc;

use crate::core::Core;
use crate::handle::Handle;

/// What operators see of a cluster and change in it. It has no way to a script's draft.
#[derive(Clone, Copy)]
pub struct Operator<'a> {
    core: &'a Arc<Core>,
}

impl Handle {
    /// The reports and commands for operators.
    #[doc(hidden)]
    pub fn operator(&self) -> Operator<'_> {
        Operator { core: self.core() }
    }
}
