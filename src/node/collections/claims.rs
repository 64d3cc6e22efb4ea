//! The end of the claims on popped elements.

use std::collections::BTreeMap;

use bytes::Bytes;
use netdb_core::object::{CollectionKind, Name, Ticket, end_row};
use netdb_store::{Keys, Write};

use super::clear::{Planned, Writes, rows_of_elements};
use netdb_replication::{CollectionResult, Reply, RequestError, check_elements};

/// The writes that end the claims of tickets in some rows of `key`, and the reply.
pub(super) fn settled(
    keys: Keys<'_>,
    key: &Bytes,
    claims: Vec<(Bytes, Ticket)>,
    is_delivered: bool,
) -> Planned {
    check_elements(claims.len())?;
    let mut by_row = BTreeMap::<Bytes, Vec<Ticket>>::new();
    for (row, ticket) in claims {
        by_row.entry(row).or_default().push(ticket);
    }
    let (mut writes, mut emptied) = (Writes::new(), 0);
    for (row, tickets) in by_row {
        let is_own = |kind: CollectionKind| {
            kind.with_collection(key, |own| Some(own) == Name::collection_of(&row))
        };
        if !CollectionKind::ordered_of(&row).is_some_and(is_own) {
            return Err(RequestError::Refused(
                "a claimed row is not of this key".to_owned(),
            ));
        }
        if let Some(kept) = keys.rows().versions(&row)?.settled(&tickets, is_delivered) {
            writes.insert(
                row,
                Write::Settle {
                    tickets,
                    is_delivered,
                },
            );
            emptied += u64::from(kept.is_empty());
        }
    }
    let result = CollectionResult::counted(writes.len() as u64);
    if emptied > 0 && emptied == rows_of_elements(keys, key)? && keys.has_end(key)? {
        writes.insert(end_row(key), Write::Delete);
    }
    Ok((writes, Reply::Altered(result)))
}
