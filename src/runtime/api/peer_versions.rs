//! What other members understand, for commands that an earlier release does not have.

use netdb_core::protocol::PeerProtocol;

use crate::Handle;

#[doc(hidden)]
impl Handle {
    /// Whether the primary of a stored key is known to speak an older protocol than `needed`.
    pub fn has_older_primary(&self, key: &[u8], needed: PeerProtocol) -> bool {
        if self.all_members_speak(needed) {
            return false;
        }
        let (core, partition) = (self.core(), self.keyspace().partition_of(key));
        let primary = core.data.primary(core.clock.now(), partition);
        let spoken = primary.and_then(|primary| core.data.protocol_of(primary));
        spoken.is_some_and(|spoken| spoken < needed)
    }

    /// Whether every member, stopped ones included, is known to speak this protocol.
    pub fn all_members_speak(&self, needed: PeerProtocol) -> bool {
        self.core().data.view().protocol >= needed
    }
}
