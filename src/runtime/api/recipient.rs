//! Who gets the reply to a request.

use netdb_node::request::{CollectionResult, OrderedResult, Reply};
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
    let own = |bits: u64| (bits >> first) & !(u64::MAX << count);
    match reply {
        Reply::Altered(all) => Reply::Altered(CollectionResult {
            count: own(all.added).count_ones().into(),
            added: own(all.added),
            ..all.clone()
        }),
        Reply::Ordered(all) => {
            let later = all.added.unbounded_shr((first + count) as u32).count_ones();
            Reply::Ordered(OrderedResult {
                count: own(all.added).count_ones().into(),
                changed: own(all.rescored).count_ones().into(),
                length: all.length.saturating_sub(later.into()),
                added: own(all.added),
                rescored: own(all.rescored),
                ..all.clone()
            })
        }
        _ => reply.clone(),
    }
}
