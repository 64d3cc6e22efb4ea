//! Backups and restores through a [`Handle`], one step per call.

use netdb_node::transfer::{TransferError, TransferReply, TransferRequest};

use crate::handle::Handle;

#[doc(hidden)]
impl Handle {
    /// Does one step of the backup or restore of `client`, a number that the caller chooses. Never
    /// waits for other nodes; takes as long as reading or writing the rows of one partition.
    ///
    /// # Errors
    /// See [`TransferError`].
    pub fn transfer(
        &self,
        client: u64,
        request: TransferRequest,
    ) -> Result<TransferReply, TransferError> {
        #[cfg(feature = "testing")]
        if let Some(answer) = self
            .stand_in
            .as_ref()
            .and_then(|one| one.transfer(&request))
        {
            return answer;
        }
        let core = self.core();
        if core.stopping.is_cancelled() {
            return Err(TransferError::ShuttingDown);
        }
        core.act(|now, effects| {
            core.data
                .transfers()
                .transfer(now, client, request, effects)
        })
    }

    /// Forgets the backups and restores that `client` has begun and not ended.
    pub fn forget_transfers(&self, client: u64) {
        #[cfg(feature = "testing")]
        if let Some(stand_in) = &self.stand_in {
            stand_in.forgotten(client);
        }
        self.core().data.transfers().forget_transfers(client);
    }
}
