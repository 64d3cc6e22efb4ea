//! The ordinary commands that read a value, page by page, from netdb or any Redis since 2.8.

use std::mem::take;

use bytes::Bytes;

use super::commands::{CommandWords, WHOLE_TEXT_BYTES_MAX, command, id_text};
use super::format::RdbError;
use super::input::{TEXT_BYTES_MAX, decimal};
use super::parts::{RdbGroup, RdbId, RdbPart, RdbPending, RdbValue};
use super::replies::{BAD_REPLY, ago, id, items, named, number, scan_page, word, words_in};
use super::values::{fields, scored_members};
use crate::Value;

/// Elements in one reply: few round trips, and no long pause for other clients.
const PAGE: usize = 256;

/// The first page of a list or stream that is read in pieces: each element may have many megabytes.
const FIRST_PAGE: usize = 2;

/// Its later pages have about this weight, if their elements are like those of the page before.
const PAGE_WEIGHT: usize = 1024 * 1024;

/// How often reading begins again because the key was replaced meanwhile.
const RESTARTS_MAX: u8 = 8;

/// The reply to a question for the expiry time of a key or field that does not exist.
const GONE: Value = Value::Integer(-2);

/// What is asked next. Numbers are positions among the parts so far.
#[derive(Clone, Debug)]
enum ValueQuestion {
    Type,
    /// The next slice of a string, after those that were read.
    Text(Vec<Bytes>),
    Items,
    /// The scan command, and its cursor.
    Scan(&'static str, Bytes),
    FieldEnds(usize),
    Entries(RdbId),
    Stream,
    Groups,
    Consumers(usize),
    Pending(usize, RdbId),
    Expiry,
    TimeLeft,
    Nothing,
}

/// Reads one key with one command at a time, so that the queries of many keys can share a pipeline.
/// Replies are those of RESP2.
#[derive(Debug)]
pub struct ValueQuery {
    key: Bytes,
    value: RdbValue,
    question: ValueQuestion,
    page: usize,
    /// The longest page that the server has not refused.
    page_max: usize,
    restarts: u8,
    is_in_pieces: bool,
    /// The number of parts that were taken as pieces.
    taken: usize,
    /// Where the scan of a hash goes on after the expiries of its last page.
    cursor: Option<Bytes>,
    is_gone: bool,
}

impl ValueQuery {
    /// Begins to read this key.
    pub fn new(key: Bytes) -> Self {
        Self {
            key,
            value: RdbValue::default(),
            question: ValueQuestion::Type,
            page: PAGE,
            page_max: PAGE,
            restarts: 0,
            is_in_pieces: false,
            taken: 0,
            cursor: None,
            is_gone: false,
        }
    }

    /// For a value that may be too large to hold, and is then [taken](Self::take_piece) in pieces. Even
    /// a short list takes two commands, between which the list may change.
    pub fn in_pieces(key: Bytes) -> Self {
        Self {
            page: FIRST_PAGE,
            is_in_pieces: true,
            ..Self::new(key)
        }
    }

    /// Whether the next command asks for further elements, and the parts so far are complete.
    pub fn has_piece(&self) -> bool {
        let is_paging = matches!(
            self.question,
            ValueQuestion::Items | ValueQuestion::Scan(..) | ValueQuestion::Entries(_)
        );
        self.is_in_pieces && is_paging && !self.value.parts().is_empty()
    }

    /// Takes the parts so far, if they are [a piece](Self::has_piece). A scan may repeat elements of
    /// earlier pieces if the key changes meanwhile.
    pub fn take_piece(&mut self) -> Option<RdbValue> {
        let mut piece = self.has_piece().then(|| take(&mut self.value))?;
        self.taken += piece.parts().len();
        piece.drop_gone_fields();
        Some(piece)
    }

    /// Whether the key has gone while it was read, or was replaced after a piece was taken.
    pub fn is_gone(&self) -> bool {
        self.is_gone
    }

    /// The key.
    pub fn key(&self) -> &Bytes {
        &self.key
    }

    /// Roughly the memory that the value has taken so far.
    pub fn weight(&self) -> usize {
        self.value.weight()
    }

    /// The next command; none if the value is complete.
    pub fn ask(&self) -> Option<CommandWords> {
        let (key, parts, page) = (&self.key, self.value.parts(), || decimal(self.page));
        Some(match &self.question {
            ValueQuestion::Type => command("TYPE", [key]),
            ValueQuestion::Text(slices) => {
                let start = slices.len() * WHOLE_TEXT_BYTES_MAX;
                let end = start + WHOLE_TEXT_BYTES_MAX - 1;
                command("GETRANGE", [key, &decimal(start), &decimal(end)])
            }
            ValueQuestion::Items => command(
                "LRANGE",
                [
                    key,
                    &decimal(self.count()),
                    &decimal(self.count() + self.page - 1),
                ],
            ),
            ValueQuestion::Scan(name, cursor) => {
                command(name, [key, cursor, &"COUNT".into(), &decimal(PAGE)])
            }
            ValueQuestion::FieldEnds(from) => {
                let fields = parts[*from..].iter().take(PAGE);
                let head = [key, &decimal(fields.len())];
                command(
                    "HPEXPIRETIME ? FIELDS",
                    head.into_iter().chain(fields.filter_map(RdbPart::name)),
                )
            }
            ValueQuestion::Entries(from) => {
                command("XRANGE ? ? + COUNT", [key, &id_text(*from), &page()])
            }
            ValueQuestion::Stream => command("XINFO STREAM", [key]),
            ValueQuestion::Groups => command("XINFO GROUPS", [key]),
            ValueQuestion::Consumers(at) => {
                command("XINFO CONSUMERS", [key, self.group_name(*at)?])
            }
            ValueQuestion::Pending(at, from) => command(
                "XPENDING ? ? ? +",
                [key, self.group_name(*at)?, &id_text(*from), &page()],
            ),
            ValueQuestion::Expiry => command("PEXPIRETIME", [key]),
            ValueQuestion::TimeLeft => command("PTTL", [key]),
            ValueQuestion::Nothing => return None,
        })
    }

    /// Takes the reply to the last command.
    ///
    /// # Errors
    /// If the server refuses, or the value is none that netdb can hold.
    pub fn answer(&mut self, reply: &Value, now_ms: u64) -> Result<(), RdbError> {
        self.question = match reply {
            Value::Error(words) => self.refused(words)?,
            reply => self.answered(reply, now_ms)?,
        };
        Ok(())
    }

    /// The value, without the pieces that were taken.
    pub fn finish(mut self) -> RdbValue {
        self.value.drop_gone_fields();
        self.value.drop_repeats();
        self.value
    }

    /// The number of parts so far.
    fn count(&self) -> usize {
        self.taken + self.value.parts().len()
    }

    /// Adds a page of a list or stream, and chooses the length of the next page.
    fn add_page(&mut self, parts: Vec<RdbPart>) -> Result<(), RdbError> {
        if self.is_in_pieces {
            let heaviest = parts.iter().map(RdbPart::weight).max().unwrap_or(1);
            self.page = (PAGE_WEIGHT / heaviest).clamp(1, self.page_max);
        }
        self.value.extend(parts)
    }

    fn refused(&mut self, words: &str) -> Result<ValueQuestion, RdbError> {
        let (code, description) = words.split_once(' ').unwrap_or((words, ""));
        // An older Redis lacks the commands for expiry times, and has no error code for that.
        // Taking any other `ERR` for it would drop expiry times unnoticed.
        let is_unknown = code == "ERR" && description.starts_with("unknown command");
        match self.question {
            ValueQuestion::FieldEnds(_) if is_unknown => Ok(self.after_field_ends()),
            ValueQuestion::Expiry if is_unknown => Ok(ValueQuestion::TimeLeft),
            _ if matches!(code, "WRONGTYPE" | "NOGROUP") => self.restart(),
            // `XINFO` refuses a key that was deleted meanwhile with a plain `ERR`. An error with
            // another cause repeats, and is reported after the last restart.
            ValueQuestion::Stream | ValueQuestion::Groups | ValueQuestion::Consumers(_)
                if code == "ERR" && self.restarts < RESTARTS_MAX =>
            {
                self.restart()
            }
            // A page of long elements may be more than a reply can have.
            ValueQuestion::Items | ValueQuestion::Entries(_) if self.page > 1 => {
                self.page /= 2;
                self.page_max = self.page;
                Ok(self.question.clone())
            }
            _ => Err(RdbError::Refused(words.to_owned())),
        }
    }

    fn restart(&mut self) -> Result<ValueQuestion, RdbError> {
        if self.restarts == RESTARTS_MAX {
            return Err(RdbError::TooMuch(
                RESTARTS_MAX.into(),
                "replacements while it is read",
            ));
        }
        self.restarts += 1;
        self.value = RdbValue::default();
        self.is_gone = self.taken > 0;
        Ok(if self.is_gone {
            ValueQuestion::Nothing
        } else {
            ValueQuestion::Type
        })
    }

    fn answered(&mut self, reply: &Value, now_ms: u64) -> Result<ValueQuestion, RdbError> {
        Ok(match self.question {
            ValueQuestion::Type => first_question(&word(reply)?)?,
            ValueQuestion::Text(ref mut slices) => {
                let (mut slices, last) = (take(slices), word(reply)?);
                let is_full = last.len() == WHOLE_TEXT_BYTES_MAX;
                slices.push(last);
                if is_full && slices.len() * WHOLE_TEXT_BYTES_MAX <= TEXT_BYTES_MAX {
                    return Ok(ValueQuestion::Text(slices));
                }
                if is_full {
                    return Err(RdbError::TooMuch(TEXT_BYTES_MAX, "bytes in one string"));
                }
                let text = match &slices[..] {
                    [only] => only.clone(),
                    several => several.concat().into(),
                };
                self.value.extend(vec![RdbPart::Text(text)])?;
                ValueQuestion::Expiry
            }
            ValueQuestion::Items => {
                let is_last = items(reply)?.len() < self.page;
                self.add_page(words_in(reply)?.into_iter().map(RdbPart::Item).collect())?;
                if is_last {
                    ValueQuestion::Expiry
                } else {
                    ValueQuestion::Items
                }
            }
            ValueQuestion::Scan(name, _) => self.scanned(name, reply)?,
            ValueQuestion::FieldEnds(from) => self.field_ends(from, items(reply)?),
            ValueQuestion::Entries(_) => {
                let entries = items(reply)?.iter().map(|entry| match items(entry)? {
                    [first, content] => Ok(RdbPart::Entry(id(first)?, words_in(content)?)),
                    _ => Err(BAD_REPLY),
                });
                let next = self.next_id(reply)?;
                self.add_page(entries.collect::<Result<_, _>>()?)?;
                next.map_or(ValueQuestion::Stream, ValueQuestion::Entries)
            }
            ValueQuestion::Stream => self.stream(reply)?,
            ValueQuestion::Groups => self.groups(reply)?,
            ValueQuestion::Consumers(at) => {
                for consumer in items(reply)? {
                    let seen_ms = ago(now_ms, named(consumer, "idle"));
                    self.group(at)?
                        .consumers
                        .insert(word(named(consumer, "name"))?, (seen_ms, Some(seen_ms)));
                }
                ValueQuestion::Pending(at, (0, 0))
            }
            ValueQuestion::Pending(at, _) => self.pending(at, reply, now_ms)?,
            ValueQuestion::Expiry | ValueQuestion::TimeLeft => {
                let is_rough = matches!(self.question, ValueQuestion::TimeLeft);
                let base = if is_rough { now_ms } else { 0 };
                self.value
                    .set_expiry(number(reply).map(|ms| ms.saturating_add(base)), is_rough);
                if *reply == GONE {
                    (self.value, self.is_gone) = (RdbValue::default(), true);
                }
                ValueQuestion::Nothing
            }
            ValueQuestion::Nothing => return Err(BAD_REPLY),
        })
    }

    fn scanned(&mut self, name: &'static str, reply: &Value) -> Result<ValueQuestion, RdbError> {
        let (cursor, words) = scan_page(reply)?;
        let before = self.value.parts().len();
        self.value.extend(match name {
            "HSCAN" => fields(&words)?,
            "ZSCAN" => scored_members(&words)?,
            _ => words.into_iter().map(RdbPart::Member).collect(),
        })?;
        if name == "HSCAN" && self.value.parts().len() > before {
            self.cursor = cursor;
            return Ok(ValueQuestion::FieldEnds(before));
        }
        Ok(cursor.map_or(ValueQuestion::Expiry, |cursor| {
            ValueQuestion::Scan(name, cursor)
        }))
    }

    fn after_field_ends(&mut self) -> ValueQuestion {
        let scan = |cursor| ValueQuestion::Scan("HSCAN", cursor);
        self.cursor.take().map_or(ValueQuestion::Expiry, scan)
    }

    fn field_ends(&mut self, from: usize, ends: &[Value]) -> ValueQuestion {
        let parts = self.value.parts_mut();
        for (part, reply) in parts[from..].iter_mut().zip(ends) {
            if let RdbPart::Field(.., end) = part {
                *end = if *reply == GONE {
                    Some(0)
                } else {
                    number(reply)
                };
            }
        }
        if from + PAGE < parts.len() {
            return ValueQuestion::FieldEnds(from + PAGE);
        }
        self.after_field_ends()
    }

    /// Where the page after this one begins, if this one is full.
    fn next_id(&self, page: &Value) -> Result<Option<RdbId>, RdbError> {
        let Some(last) = items(page)?.get(self.page - 1) else {
            return Ok(None);
        };
        Ok(match id(items(last)?.first().ok_or(BAD_REPLY)?)? {
            (ms, u64::MAX) => ms.checked_add(1).map(|ms| (ms, 0)),
            (ms, number) => Some((ms, number + 1)),
        })
    }

    fn stream(&mut self, reply: &Value) -> Result<ValueQuestion, RdbError> {
        let last = id(named(reply, "last-generated-id"))?;
        if matches!(self.value.parts().last(), Some(RdbPart::Entry(top, _)) if *top > last) {
            return self.restart();
        }
        let deleted = id(named(reply, "max-deleted-entry-id")).unwrap_or_default();
        let added = number(named(reply, "entries-added")).unwrap_or(self.count() as u64);
        // Pending entries are short, however long the entries are.
        self.page = self.page_max;
        self.value.extend(vec![RdbPart::Stream {
            last,
            deleted,
            added,
        }])?;
        Ok(ValueQuestion::Groups)
    }

    fn groups(&mut self, reply: &Value) -> Result<ValueQuestion, RdbError> {
        let mut groups = Vec::new();
        for group in items(reply)? {
            groups.push(Box::new(RdbGroup {
                name: word(named(group, "name"))?,
                last: id(named(group, "last-delivered-id"))?,
                read: number(named(group, "entries-read")),
                ..RdbGroup::default()
            }));
        }
        groups.sort_by(|a, b| a.name.cmp(&b.name));
        let first = self.value.parts().len();
        self.value
            .extend(groups.into_iter().map(RdbPart::Group).collect())?;
        Ok(self.about_group(first))
    }

    fn pending(
        &mut self,
        at: usize,
        reply: &Value,
        now_ms: u64,
    ) -> Result<ValueQuestion, RdbError> {
        for entry in items(reply)? {
            let [first, consumer, idle, deliveries] = items(entry)? else {
                return Err(BAD_REPLY);
            };
            let pending = RdbPending {
                consumer: word(consumer)?,
                delivered_ms: ago(now_ms, idle),
                deliveries: number(deliveries).ok_or(BAD_REPLY)?,
            };
            self.group(at)?.pending.insert(id(first)?, pending);
        }
        Ok(match self.next_id(reply)? {
            Some(from) => ValueQuestion::Pending(at, from),
            None => self.about_group(at + 1),
        })
    }

    fn about_group(&self, at: usize) -> ValueQuestion {
        self.group_name(at)
            .map_or(ValueQuestion::Expiry, |_| ValueQuestion::Consumers(at))
    }

    fn group_name(&self, at: usize) -> Option<&Bytes> {
        match self.value.parts().get(at)? {
            RdbPart::Group(group) => Some(&group.name),
            _ => None,
        }
    }

    fn group(&mut self, at: usize) -> Result<&mut RdbGroup, RdbError> {
        match self.value.parts_mut().get_mut(at) {
            Some(RdbPart::Group(group)) => Ok(group),
            _ => Err(BAD_REPLY),
        }
    }
}

fn first_question(type_name: &[u8]) -> Result<ValueQuestion, RdbError> {
    let scan = |name| ValueQuestion::Scan(name, decimal(0));
    Ok(match type_name {
        b"none" => ValueQuestion::Nothing,
        b"string" => ValueQuestion::Text(Vec::new()),
        b"list" => ValueQuestion::Items,
        b"set" => scan("SSCAN"),
        b"zset" => scan("ZSCAN"),
        b"hash" => scan("HSCAN"),
        b"stream" => ValueQuestion::Entries((0, 0)),
        other => {
            return Err(RdbError::Unsupported(format!(
                "the type {}",
                other.escape_ascii()
            )));
        }
    })
}
