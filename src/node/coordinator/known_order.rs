//! The order of the databases, kept where every request can read it without a lock.

use std::sync::Arc;

use bytes::Bytes;
use netdb_core::object::SharedOrder;
use netdb_core::placement::SYSTEM_KEY;
use netdb_store::Changes;

/// The key of the order. It has no value before the first swap.
pub fn database_order_key() -> Bytes {
    [SYSTEM_KEY, b"databases"].concat().into()
}

/// What a node knows of the order. It is set only under the lock of the system partition.
#[derive(Debug, Default)]
pub(crate) struct KnownOrder {
    /// None if the stored value may have changed.
    pub(crate) current: SharedOrder,
    /// The value that was read last, here or at another member. It holds while this copy has none.
    pub(crate) last: SharedOrder,
}

impl KnownOrder {
    /// Follows the changes of the `system` partition. To `clients`, a swap changes any key.
    pub(crate) fn following(system: &Changes, clients: &Arc<Changes>) -> Arc<Self> {
        let known = Arc::<Self>::default();
        let (order, clients, own) = (
            Arc::clone(&known),
            Arc::clone(clients),
            database_order_key(),
        );
        system.listen_too(Box::new(move |key| {
            order.current.set(None);
            if key == Some(&own) {
                clients.all();
            }
        }));
        system.want(true);
        known
    }
}
