//! The inner items that programs for the first release use, under the paths and names of that time.
//!
//! They are hidden from the documentation. What must keep working is the program in
//! `tests/examples/first_release.rs`, and no more.

#![allow(missing_docs, reason = "new programs should not use them")]

use std::sync::Arc;

use netdb_node::request::Request;
use netdb_runtime::{CausalSession, Goal, ProgressError, Reached, RequestBatch, Submitted};
use tokio::time::Instant;

use super::convert::Convert;
use super::{Consistency, Handle};

pub mod node {
    pub mod change {
        pub use netdb_node::change::{Change, OnlyIf, SetExpiry as Ends};
    }

    pub mod request {
        pub use netdb_node::request::{
            CollectionRead as Ask, CollectionWrite as Alter, PutMode as Only, Reply, Request,
        };

        pub use crate::Consistency;
    }
}

pub mod object {
    pub use netdb_core::object::{CollectionKind as Kind, Decimal as Amount};
}

pub mod runtime {
    pub use netdb_runtime::{CausalSession as Past, Goal, Submitted};

    pub use crate::{ClockView, DiskView};
}

pub mod server {
    pub use netdb_server::ServerLimits;
    use tokio::net::TcpListener;

    /// Serves Redis clients on `listener` until the node stops.
    pub async fn serve(listener: TcpListener, node: crate::Handle, limits: ServerLimits) {
        netdb_commands::serve_all(Some(listener), node.0, limits).await;
    }
}

#[doc(hidden)]
impl Handle {
    pub fn submit(&self, request: Request) -> Submitted {
        self.0.requests().submit(request)
    }

    pub fn submit_noting(
        &self,
        session: &Arc<CausalSession>,
        consistency: Consistency,
        request: Request,
    ) -> Submitted {
        self.submit_in(&mut self.streak(), session, consistency, request)
    }

    pub fn streak(&self) -> RequestBatch<'_> {
        self.0.requests().batch()
    }

    pub fn submit_in(
        &self,
        batch: &mut RequestBatch<'_>,
        session: &Arc<CausalSession>,
        consistency: Consistency,
        request: Request,
    ) -> Submitted {
        batch.submit(Some(session), consistency.convert(), request)
    }

    pub async fn replicated(
        &self,
        session: &CausalSession,
        goal: Goal,
        deadline: Option<Instant>,
    ) -> Result<Reached, ProgressError> {
        self.0.requests().replicated(session, goal, deadline).await
    }
}
