//! Reads the keys of a scratch node with their values, a few at a time.

use std::time::Instant;

use bytes::Bytes;
use netdb_config::Endpoint;
use netdb_resp::rdb::RdbValue;
use netdb_server::glob;

use super::link::{DataLink, KeyTour};
use crate::cli::failure::ExitError;
use crate::cli::progress::ProgressBar;

pub struct KeyCopy<'a> {
    link: DataLink,
    tour: KeyTour,
    /// The keys whose values are not read yet, and their database.
    unread: (u64, Vec<Bytes>),
    only: (Option<u64>, Option<&'a [u8]>),
    progress: (ProgressBar, &'static str, Instant),
}

impl<'a> KeyCopy<'a> {
    /// All keys of a node, or those of a database that match a pattern.
    pub async fn of(
        node: &Endpoint,
        purpose: &'static str,
        database: Option<u64>,
        pattern: Option<&'a [u8]>,
    ) -> Result<Self, ExitError> {
        let mut link = DataLink::connect(node).await?;
        let tour = KeyTour::begin(&mut link).await?;
        Ok(Self {
            link,
            tour,
            unread: (0, Vec::new()),
            only: (database, pattern),
            progress: (ProgressBar::new(), purpose, Instant::now()),
        })
    }

    /// The next keys, and their database.
    pub async fn next(&mut self) -> Result<Option<(u64, Vec<(Bytes, RdbValue)>)>, ExitError> {
        let ((database, keys), (progress, purpose, begun)) = (&mut self.unread, &mut self.progress);
        loop {
            if let Some(mut values) = self.link.take_values(*database, keys).await? {
                // One that has expired just now is no reason to delete its namesake.
                values.retain(|(_, value)| !value.parts().is_empty());
                return Ok(Some((*database, values)));
            }
            let Some(next) = self.tour.next(&mut self.link).await? else {
                progress.clear();
                return Ok(None);
            };
            (*database, *keys) = next;
            let is_wanted = self.only.0.is_none_or(|only| only == *database);
            keys.retain(|key| {
                is_wanted
                    && self
                        .only
                        .1
                        .is_none_or(|pattern| glob::matches(pattern, key))
            });
            self.tour.tell(progress, purpose, self.tour.done(), *begun);
        }
    }
}
