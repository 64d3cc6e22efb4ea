//! Whether several lists or sorted sets are all empty at one moment.
//!
//! A blocked client waits in one queue for each key, and an element may meanwhile move between the keys. So
//! the client gets null at its timeout only after this check, unless no owner can answer for seconds.

use bytes::Bytes;
use netdb_core::object::CollectionKind;
use netdb_node::request::{CollectionRead, Reply, Request, RequestError};
use netdb_resp::Value;

use crate::driver::Driver;
use crate::failure::Failure;
use crate::outcome::succeeded;
use crate::reading::read_at_one_moment;
use crate::spec::{Args, Context, Keys, Outcome, Pace, Spec};

/// Commands that no client can name. Each replies null if its keys are empty.
const OF_LISTS: Spec = Spec::family("list")
    .keys(Keys::ALL)
    .run(|context, args| find_element(context, args, CollectionKind::List));
const OF_SORTED_SETS: Spec = Spec::family("sorted-set")
    .keys(Keys::ALL)
    .run(|context, args| find_element(context, args, CollectionKind::SortedSet));

/// Whether none of the keys has an element of this kind. A key of another type has none.
pub(crate) async fn are_empty(
    driver: &mut Driver,
    keys: &[Bytes],
    kind: CollectionKind,
) -> Result<bool, Failure> {
    let row = match kind {
        CollectionKind::List => &OF_LISTS,
        _ => &OF_SORTED_SETS,
    };
    let mut args = Args::new([&[Bytes::new()], keys].concat());
    let found = driver.run(|context| read_at_one_moment(context, row, &mut args));
    Ok(found.await?.is_null())
}

fn find_element(
    context: &mut Context<'_>,
    args: &mut Args,
    kind: CollectionKind,
) -> Result<Outcome, Failure> {
    let keys = args.take_from(1);
    context.begin(|worker| async move {
        let (worker, mut pace, mut counts) = (worker.reading_one(), Pace::begin(), Vec::new());
        for key in keys {
            pace.step_of(counts.len()).await;
            let ask = CollectionRead::Count;
            counts.push(worker.begin_part(Request::Ask { key, kind, ask }));
        }
        for count in counts {
            match count.wait().await {
                Reply::Number(0) | Reply::Failed(RequestError::WrongType) => {}
                reply => return succeeded(reply).map(|_| Value::ok()),
            }
        }
        Ok(Value::Null)
    })
}
