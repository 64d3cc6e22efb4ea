//! Who gets the reply to a request.

use netdb_node::request::{CollectionResult, Reply};
use tokio::sync::oneshot;

/// Those who wait for the replies to joined puts, each with its number of elements. Each has fewer
/// than 64, and all together have at most that many.
pub(super) type Callers = Vec<(oneshot::Sender<Reply>, usize)>;

/// Who gets the reply to a request.
#[derive(Debug)]
pub(super) enum Recipient {
    One(oneshot::Sender<Reply>),
    /// The request consists of several puts.
    Joined(Callers),
}

impl Recipient {
    /// Hands the reply over. Returns false if a caller has gone.
    pub(super) fn send(self, reply: Reply) -> bool {
        let callers = match self {
            Self::One(sender) => return sender.send(reply).is_ok(),
            Self::Joined(callers) => callers,
        };
        let (mut first, mut are_there) = (0, true);
        for (sender, count) in callers {
            are_there &= sender.send(part_of(&reply, first, count)).is_ok();
            first += count;
        }
        are_there
    }
}

/// The reply to a put of `count` elements from the `first` on. A failure is that of all puts.
fn part_of(reply: &Reply, first: usize, count: usize) -> Reply {
    let Reply::Altered(all) = reply else {
        return reply.clone();
    };
    let added = (all.added >> first) & !(u64::MAX << count);
    Reply::Altered(CollectionResult {
        count: added.count_ones().into(),
        added,
        ..all.clone()
    })
}
