//! Repairs the journal of the database after a loss of power.
//!
//! Any part of the unsynced data may be on disk: the end of a batch without its middle, or a sector
//! of zeros between two others. fjall 3.1 stops at a batch that is cut off, but refuses to open, or
//! panics, at a batch that is torn inside. No client has a confirmation of such a batch. So the
//! journal is cut after its last complete batch before the database is opened, and the rest is
//! saved beside the database. The number of the last batch then shows whether confirmed data is
//! lost, too (see the module above).
//!
//! A batch is a start (tag, number of items, sequence number), its items, and an end (tag, checksum
//! over the items, trailer). Integers are little-endian. A test compares this with the database.
//!
//! A batch without items ends a journal. The file of the [next one](next_journal) counts only after
//! such a batch: otherwise a loss of power may have taken batches between the two.

pub(crate) mod file;
pub(crate) mod items;
pub(crate) mod patches;

use std::collections::BTreeMap;
use std::fs::{self, File, OpenOptions};
use std::io::{self, BufRead, BufReader, Read, Seek, SeekFrom};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use xxhash_rust::xxh3::Xxh3;

use crate::files::{fsync_dir, if_found};
use crate::journal::patches::{BlockPlace, ReplayedBlocks};

pub(crate) const TAG_START: u8 = 1;
pub(crate) const TAG_ITEM: u8 = 2;
pub(crate) const TAG_END: u8 = 3;
const TAG_CLEAR: u8 = 4;
pub(crate) const TRAILER: [u8; 4] = [b'F', b'J', b'L', 3];

/// Bytes of an item before its key: tag, type, compression, keyspace, three lengths.
pub(crate) const ITEM_HEAD_BYTES: usize = 21;

/// Bytes that are read at once.
const PIECE_BYTES: usize = 64 * 1024;

/// A journal that was torn by a loss of power, and was cut after its last complete batch.
#[derive(Debug, PartialEq, Eq)]
pub struct Mended {
    /// The journal.
    pub path: PathBuf,
    /// Its length after the cut.
    pub at: u64,
    /// The file with the part that was cut off.
    pub rest: PathBuf,
}

/// The youngest journal as an opening finds it.
#[derive(Debug, Default)]
pub(crate) struct Youngest {
    /// The length of its complete batches, in bytes.
    pub(crate) bytes: u64,
    pub(crate) mended: Option<Mended>,
    /// Whether an older journal has batches.
    pub(crate) has_older: bool,
    /// Whether the journal ends with the empty batch that closes it.
    pub(crate) is_ended: bool,
}

/// Cuts the youngest journal of the database in `dir` after its last complete batch, if anything
/// but zeros follows. Older journals were synced when they were closed. If one of them is damaged,
/// the database must refuse it. The batches of all journals go to `blocks`.
pub(crate) fn mend(dir: &Path, blocks: &mut ReplayedBlocks) -> io::Result<Youngest> {
    let mut journals = journals(dir)?;
    let Some((number, path)) = journals.pop_last() else {
        return Ok(Youngest::default());
    };
    let mut has_older = false;
    for older in journals.values() {
        has_older |= whole_until(&File::open(older)?, blocks)?.0 > 0;
    }
    let mut youngest = mend_one(dir, number, path.clone(), blocks)?;
    let number = number.saturating_add(1);
    let next = next_journal(dir, number);
    if youngest.is_ended {
        File::open(path)?.sync_all()?;
        OpenOptions::new().create(true).append(true).open(next)?;
        adopt_next(dir, number)?;
        has_older = true;
        youngest = mend_one(dir, number, journal(dir, number), blocks)?;
    } else if if_found(fs::remove_file(next))?.is_some() {
        fsync_dir(dir)?;
    }
    Ok(Youngest {
        has_older,
        ..youngest
    })
}

/// The path of journal `number` while the journal before it may not be on the disk.
pub(crate) fn next_journal(dir: &Path, number: u64) -> PathBuf {
    dir.join(format!("{number}.next"))
}

/// Renames the next journal, so that it becomes the youngest journal. The previous journal must
/// have been synced.
pub(crate) fn adopt_next(dir: &Path, number: u64) -> io::Result<()> {
    fs::rename(next_journal(dir, number), journal(dir, number))?;
    fsync_dir(dir)
}

fn mend_one(
    dir: &Path,
    number: u64,
    path: PathBuf,
    blocks: &mut ReplayedBlocks,
) -> io::Result<Youngest> {
    let file = OpenOptions::new().read(true).write(true).open(&path)?;
    let (at, is_ended) = whole_until(&file, blocks)?;
    let Some(end) = last_nonzero(&file, at)? else {
        return Ok(Youngest {
            bytes: at,
            is_ended,
            ..Youngest::default()
        });
    };
    let rest = dir.with_extension(format!("torn-{number}-{at}"));
    let mut reader = &file;
    reader.seek(SeekFrom::Start(at))?;
    let mut kept = File::create(&rest)?;
    io::copy(&mut reader.take(end - at), &mut kept)?;
    kept.sync_all()?;
    file.set_len(at)?;
    file.sync_all()?;
    Ok(Youngest {
        bytes: at,
        mended: Some(Mended { path, at, rest }),
        has_older: false,
        is_ended,
    })
}

/// Writes the content of all journals again, in place, and forces it to disk: after a failed fsync,
/// the system may treat pages as written that are not on disk. Then cuts incomplete batches that a
/// failed write has left. They may be in a journal before the youngest one.
pub(crate) fn write_again(dir: &Path) -> io::Result<()> {
    let mut journals = journals(dir)?;
    let last = journals.last_key_value();
    let next = last.map(|(number, _)| next_journal(dir, number.saturating_add(1)));
    for path in journals.values().chain(&next.filter(|next| next.exists())) {
        let file = OpenOptions::new().read(true).write(true).open(path)?;
        let end = last_nonzero(&file, 0)?.unwrap_or(0);
        let (mut at, mut piece) = (0, vec![0; PIECE_BYTES]);
        while at < end {
            let length = (end - at).min(PIECE_BYTES as u64) as usize;
            let piece = piece.get_mut(..length).unwrap_or_default();
            file.read_exact_at(piece, at)?;
            file.write_all_at(piece, at)?;
            at += length as u64;
        }
        file.sync_all()?;
    }
    while let Some((number, path)) = journals.pop_last() {
        if mend_one(dir, number, path, &mut ReplayedBlocks::default())?.bytes > 0 {
            break;
        }
    }
    Ok(())
}

/// The youngest journal of the database in `dir`, and its number.
pub(crate) fn youngest(dir: &Path) -> io::Result<Option<(u64, PathBuf)>> {
    Ok(journals(dir)?.pop_last())
}

/// The path of journal `number`.
pub(crate) fn journal(dir: &Path, number: u64) -> PathBuf {
    dir.join(format!("{number}.jnl"))
}

/// The journals by number. Younger journals have higher numbers.
pub(crate) fn journals(dir: &Path) -> io::Result<BTreeMap<u64, PathBuf>> {
    let mut journals = BTreeMap::new();
    for entry in if_found(fs::read_dir(dir))?.into_iter().flatten() {
        let path = entry?.path();
        let number = path.file_name().and_then(|name| name.to_str());
        let number = number.and_then(|name| name.strip_suffix(".jnl")?.parse().ok());
        if let Some(number) = number {
            journals.insert(number, path);
        }
    }
    Ok(journals)
}

/// The end of the complete batches at the beginning of `file`, and whether the last one is empty.
fn whole_until(file: &File, blocks: &mut ReplayedBlocks) -> io::Result<(u64, bool)> {
    let mut input = JournalReader {
        reader: BufReader::with_capacity(PIECE_BYTES, file),
        at: 0,
        place: Vec::new(),
        blocks: Vec::new(),
    };
    input.reader.seek(SeekFrom::Start(0))?;
    let (mut end, mut last) = (0, None);
    loop {
        match input.batch() {
            Ok((_, 0)) => return Ok((input.at, true)),
            Ok((sequence, _)) if last.is_none_or(|last| sequence > last) => {
                (end, last) = (input.at, Some(sequence));
                blocks.replay(sequence, input.blocks.drain(..));
            }
            Ok(_) => return Ok((end, false)),
            Err(error) => match error.kind() {
                io::ErrorKind::UnexpectedEof | io::ErrorKind::InvalidData => {
                    return Ok((end, false));
                }
                _ => return Err(error),
            },
        }
    }
}

/// The position after the last byte that is not zero, if there is one from `from` on.
pub(crate) fn last_nonzero(file: &File, from: u64) -> io::Result<Option<u64>> {
    let mut reader = BufReader::with_capacity(PIECE_BYTES, file);
    let (mut at, mut end) = (reader.seek(SeekFrom::Start(from))?, None);
    let zeros = vec![0; PIECE_BYTES];
    let mut piece = vec![0; PIECE_BYTES];
    loop {
        let read = reader.read(&mut piece)?;
        if read == 0 {
            return Ok(end);
        }
        // Most of a journal is zeros, so whole pieces are compared first.
        if piece.get(..read) != zeros.get(..read) {
            let used = piece.iter().take(read).rposition(|byte| *byte != 0);
            end = used.map(|place| at + place as u64 + 1).or(end);
        }
        at += read as u64;
    }
}

/// A reader of a journal. A batch that is cut off is an unexpected end, and one that is torn inside
/// is invalid data.
struct JournalReader<'a> {
    reader: BufReader<&'a File>,
    at: u64,
    /// The place of the present item, and the blocks of the present batch.
    place: Vec<u8>,
    blocks: Vec<(BlockPlace, Vec<u8>)>,
}

impl JournalReader<'_> {
    /// Reads a batch, and returns its sequence number and how many items it has.
    fn batch(&mut self) -> io::Result<(u64, u32)> {
        let [TAG_START, a, b, c, d, sequence @ ..] = self.bytes::<13>()? else {
            return Err(io::ErrorKind::InvalidData.into());
        };
        let mut checksum = Xxh3::new();
        let items = u32::from_le_bytes([a, b, c, d]);
        for _ in 0..items {
            self.item(&mut checksum)?;
        }
        let checksum = checksum.digest().to_le_bytes();
        if self.bytes::<13>()? == *[&[TAG_END], &checksum[..], &TRAILER].concat() {
            Ok((u64::from_le_bytes(sequence), items))
        } else {
            Err(io::ErrorKind::InvalidData.into())
        }
    }

    /// Reads an item, and adds it to the checksum.
    fn item(&mut self, checksum: &mut Xxh3) -> io::Result<()> {
        let [tag] = self.bytes()?;
        checksum.update(&[tag]);
        match tag {
            TAG_CLEAR => self.skip(8, checksum),
            TAG_ITEM => {
                let head = self.bytes::<{ ITEM_HEAD_BYTES - 1 }>()?;
                checksum.update(&head);
                let [_, _, keyspace @ .., k, l, _, _, _, _, a, b, c, d] = head;
                let mut left = u64::from(u32::from_le_bytes([a, b, c, d]));
                let place = std::mem::take(&mut self.place);
                self.place = self.read_into(place, u16::from_le_bytes([k, l]).into(), checksum)?;
                if let Some(wanted) = ReplayedBlocks::wants(&self.place, left) {
                    let record = self.read_into(Vec::new(), wanted, checksum)?;
                    self.blocks
                        .push(((u64::from_le_bytes(keyspace), self.place.clone()), record));
                    left -= wanted;
                }
                self.skip(left, checksum)
            }
            _ => Err(io::ErrorKind::InvalidData.into()),
        }
    }

    fn read_into(
        &mut self,
        mut buffer: Vec<u8>,
        count: u64,
        checksum: &mut Xxh3,
    ) -> io::Result<Vec<u8>> {
        buffer.resize(count as usize, 0);
        self.reader.read_exact(&mut buffer)?;
        checksum.update(&buffer);
        self.at += count;
        Ok(buffer)
    }

    fn bytes<const N: usize>(&mut self) -> io::Result<[u8; N]> {
        let mut bytes = [0; N];
        self.reader.read_exact(&mut bytes)?;
        self.at += N as u64;
        Ok(bytes)
    }

    /// Reads `count` bytes, and adds them to the checksum.
    fn skip(&mut self, count: u64, checksum: &mut Xxh3) -> io::Result<()> {
        let mut left = count;
        while left > 0 {
            let piece = self.reader.fill_buf()?;
            let length = piece.len().min(usize::try_from(left).unwrap_or(usize::MAX));
            if length == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            checksum.update(piece.get(..length).unwrap_or_default());
            self.reader.consume(length);
            left -= length as u64;
        }
        self.at += count;
        Ok(())
    }
}
