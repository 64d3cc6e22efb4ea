//! Strings that are longer than one request may carry, such as large bitmaps.

use std::ops::Range;

use bytes::Bytes;
use netdb_node::request::{Reply, Request, RequestError};
use netdb_server::failure::Failure;
use netdb_server::outcome::succeeded;
use netdb_server::spec::{Pace, Worker};

use super::ranges::value_of;
use super::values::found;

/// Most bytes of one slice. They are read or scanned in less than a millisecond.
const SLICE_BYTES: usize = 1024 * 1024;

/// A string of any length, which a command reads slice by slice.
pub(crate) struct SlicedString<'a> {
    worker: &'a Worker,
    key: Bytes,
    length: usize,
    /// The whole string, unless it is too long for one request.
    whole: Option<Bytes>,
    pace: Pace,
}

impl<'a> SlicedString<'a> {
    /// The string of a key; none if the key does not exist.
    pub(crate) async fn open(worker: &'a Worker, key: Bytes) -> Result<Option<Self>, Failure> {
        let get = Request::Get { key: key.clone() };
        let (length, whole) = match worker.begin_part(get).wait().await {
            Reply::Failed(RequestError::ReadTooLong { length, .. }) => (length, None),
            reply => match found(succeeded(reply)?) {
                Some(whole) => (whole.len(), Some(whole)),
                None => return Ok(None),
            },
        };
        Ok(Some(Self {
            worker,
            key,
            length,
            whole,
            pace: Pace::begin(),
        }))
    }

    pub(crate) fn len(&self) -> usize {
        self.length
    }

    /// Takes the first slice out of a range of bytes, and returns it with its offset. Other clients are
    /// served between the slices.
    pub(crate) async fn next(
        &mut self,
        rest: &mut Range<usize>,
    ) -> Result<Option<(usize, Bytes)>, Failure> {
        let Range { start, end } = rest.start..rest.end.min(rest.start + SLICE_BYTES);
        if start >= end {
            return Ok(None);
        }
        rest.start = end;
        self.pace.step().await;
        if let Some(whole) = &self.whole {
            return Ok(Some((start, whole.slice(start..end))));
        }
        let slice = Request::Slice {
            key: self.key.clone(),
            start: start as i64,
            end: end as i64 - 1,
        };
        Ok(Some((start, value_of(self.worker.run_part(slice).await?))))
    }
}

/// The string of a key, whatever its length; none if the key does not exist. A string that takes several
/// requests counts against the memory of clients.
pub(crate) async fn whole_string(worker: &Worker, key: Bytes) -> Result<Option<Bytes>, Failure> {
    let Some(mut string) = SlicedString::open(worker, key).await? else {
        return Ok(None);
    };
    if string.whole.is_some() {
        return Ok(string.whole);
    }
    worker.memory().grow(string.length)?;
    let (mut whole, mut rest) = (Vec::with_capacity(string.length), 0..string.length);
    while let Some((_, slice)) = string.next(&mut rest).await? {
        whole.extend_from_slice(&slice);
    }
    Ok(Some(whole.into()))
}
