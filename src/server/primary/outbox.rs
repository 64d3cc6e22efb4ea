//! The popped items in the replies of one connection. Those whose replies are not written when the
//! connection ends go back to their place.

use std::collections::VecDeque;

use netdb_runtime::{ItemDelivery, LONG_VALUE_BYTES, TransitShare};
use parking_lot::Mutex;

/// Deliveries in the order of their replies. The bound of unsent output bounds them too.
#[derive(Debug, Default)]
pub struct ItemOutbox(Mutex<Unwritten>);

#[derive(Debug, Default)]
struct Unwritten {
    /// The deliveries of the commands that have run since the last write.
    new: Vec<ItemDelivery>,
    /// The earlier deliveries, each with the value that `written` will have when its reply is sent.
    waiting: VecDeque<(usize, ItemDelivery)>,
    written: usize,
    /// The share of the last reply to a blocking command, until most of that reply is sent.
    share: Option<TransitShare>,
}

impl ItemOutbox {
    pub fn add(&self, deliveries: Vec<ItemDelivery>) {
        self.0.lock().new.extend(deliveries);
    }

    pub(crate) fn hold(&self, share: TransitShare) {
        self.0.lock().share = Some(share);
    }

    /// Returns the items of the last command to their place: it gets another reply.
    pub(crate) fn withdraw(&self) {
        self.0.lock().new.clear();
    }

    /// Notes a write to the socket, and ends the deliveries whose replies are sent. The output had
    /// `output` bytes, with the replies to all pops so far, and `left` of them are unsent.
    /// `held_back` says that some of the others still wait in the TLS buffer.
    pub(crate) fn wrote(&self, output: usize, left: usize, held_back: bool) {
        let Unwritten {
            new,
            waiting,
            written,
            share,
        } = &mut *self.0.lock();
        share.take_if(|_| left < LONG_VALUE_BYTES);
        waiting.extend(new.drain(..).map(|delivery| (*written + output, delivery)));
        *written += output - left;
        let done = waiting.partition_point(|(end, _)| !held_back && end <= written);
        ItemDelivery::done(waiting.drain(..done).map(|(_, delivery)| delivery));
    }
}
