//! The client that waits for a reply.
//!
//! The node keeps a client in a box and gives it back with the reply. A type parameter would do the
//! same, but every crate that uses the node would then compile all of it again. Only a request that
//! must wait makes a box.

use std::any::Any;
use std::fmt::Debug;

/// What the caller of a node needs to pass a late reply on to its client.
pub trait Requester: Any + Debug + Send + Sync {
    /// Whether nobody would take the reply any more. A wait without a deadline ends then.
    fn has_gone(&self) -> bool {
        false
    }

    /// The [author](netdb_store::Authorship) of the changes that the request makes, if it has one.
    fn author(&self) -> Option<u64> {
        None
    }

    /// Identifies the client's connection, whose requests for the primary keep their order. Zero
    /// means no connection.
    fn lane(&self) -> u64 {
        0
    }

    /// The reply comes from another owner, and may show writes that the copy here lacks.
    fn note_remote_reply(&self) {}
}

/// For a caller that keeps its clients in a table of its own, and identifies them by number.
impl Requester for usize {}

/// A [`Requester`] whose request waits.
#[derive(Debug)]
pub struct Waiter(Box<dyn Requester>);

impl Waiter {
    /// Boxes a client.
    pub fn new(client: impl Requester) -> Self {
        Self(Box::new(client))
    }

    /// See [`Requester::has_gone`].
    pub fn has_gone(&self) -> bool {
        self.0.has_gone()
    }

    pub(crate) fn requester(&self) -> &dyn Requester {
        &*self.0
    }

    /// The client, if it is of this type.
    #[cfg(feature = "testing")]
    pub fn client<C: Requester>(&self) -> Option<&C> {
        let client: &dyn Any = &*self.0;
        client.downcast_ref()
    }

    /// The client that was given with the request; `None` if it is of another type.
    pub fn into_client<C: Requester>(self) -> Option<C> {
        let client: Box<dyn Any> = self.0;
        client.downcast().ok().map(|client| *client)
    }
}

#[cfg(feature = "testing")]
impl Requester for &'static str {}

/// Compares the debug texts, because the clients of tests are only names and numbers.
#[cfg(feature = "testing")]
impl PartialEq for Waiter {
    fn eq(&self, other: &Self) -> bool {
        format!("{self:?}") == format!("{other:?}")
    }
}
