//! The API of a [`Handle`] for operators: placement, and changes of it.

mod cluster;
pub(crate) mod founding;
pub(crate) mod group;
pub(crate) mod merge;
mod plan;
pub(crate) mod regions;
pub(crate) mod replica_count;
pub(crate) mod status;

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
