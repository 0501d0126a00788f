//! Runs: the immutable, sorted files that hold the index from format version 3 on.
//!
//! Owns the bytes of rows, pages, summaries and directories. Every piece ends with a CRC that depends on the run's salt
//! and on the piece's offset, so that a piece of another run or from another place does not verify.

use super::{
    BLOCK, Entry, Epoch, Extent, SegmentId,
    fields::{CRC_LEN, Fields},
};
use ashlar_hashing::crc64nvme;
use ashlar_types::ShardId;
use std::ops::Range;

const KEY_LEN: usize = 8 + ShardId::ENCODED_LEN;
/// A page's first key and its end.
const FENCE_LEN: usize = KEY_LEN + 4;
const SECTION_LEN: usize = KEY_LEN + 16;
/// One cache line of the filter, and the keys that share it: 16 bits each, for one false hit in a thousand.
const FILTER_LINE: usize = 64;
const KEYS_PER_LINE: usize = 32;
/// Longer than any piece that is written: a damaged length reserves no more memory than this.
const PIECE_MAX: u32 = 1 << 28;

/// The segment of the rows that hold entries. Segment ids begin at 1.
pub(crate) const ENTRIES: SegmentId = SegmentId(0);
/// The segment of the rows that list damaged shards.
pub(crate) const DAMAGED: SegmentId = SegmentId(u64::MAX);

/// A segment id and a shard id, big-endian. The row says what that shard has in that segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Key([u8; KEY_LEN]);

impl Key {
    pub(crate) fn new(segment: SegmentId, shard: ShardId) -> Self {
        Self::of(segment, &shard.encode())
    }

    /// At or before all keys of the segment.
    pub(crate) fn first(segment: SegmentId) -> Self {
        Self::of(segment, &[0; ShardId::ENCODED_LEN])
    }

    fn of(segment: SegmentId, shard: &[u8; ShardId::ENCODED_LEN]) -> Self {
        let mut key = [0; KEY_LEN];
        let (front, back) = key.split_at_mut(8);
        front.copy_from_slice(&segment.0.to_be_bytes());
        back.copy_from_slice(shard);
        Self(key)
    }

    pub(crate) fn segment(&self) -> SegmentId {
        SegmentId(u64::from_be_bytes(*self.0.first_chunk().expect("a key begins with a segment id")))
    }

    pub(crate) fn shard(&self) -> ShardId {
        ShardId::decode(self.shard_bytes()).expect("a key ends with a shard id")
    }

    fn shard_bytes(&self) -> &[u8; ShardId::ENCODED_LEN] {
        self.0.last_chunk().expect("a key ends with a shard id")
    }

    /// For filters. Part of the format.
    pub(crate) fn hash(&self) -> u64 {
        self.shard_bytes().chunks(8).fold(0, |hash, word| {
            mix(hash ^ word.iter().fold(0, |number, byte| (number << 8) | u64::from(*byte)))
        })
    }
}

/// One step of SplitMix64.
fn mix(number: u64) -> u64 {
    let number = number.wrapping_add(0x9e37_79b9_7f4a_7c15);
    let number = (number ^ (number >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let number = (number ^ (number >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    number ^ (number >> 31)
}

/// Ends the piece that begins at `from` in `bytes` and will be stored at `offset` of its run.
pub(crate) fn seal_piece(bytes: &mut Vec<u8>, from: usize, salt: u64, offset: u64) {
    let crc = crc64nvme(bytes.get(from..).unwrap_or_default()) ^ salt ^ offset;
    bytes.extend(crc.to_le_bytes());
}

/// The length of the piece without its CRC, if that is right.
pub(crate) fn verify_piece(bytes: &[u8], salt: u64, offset: u64) -> Option<usize> {
    let (content, crc) = bytes.split_last_chunk::<CRC_LEN>()?;
    (crc64nvme(content) ^ salt ^ offset == u64::from_le_bytes(*crc)).then_some(content.len())
}

/// Adds a row to a page. Without a value it is a tombstone, which hides the key in older runs.
pub(crate) fn put_row(page: &mut Vec<u8>, key: &Key, value: Option<&[u8]>) {
    put_number(page, key.segment().0);
    page.extend(key.shard_bytes());
    put_number(page, value.map_or(0, |value| value.len() as u64 + 1));
    page.extend(value.unwrap_or_default());
}

/// Takes a row off the front of a page.
pub(crate) fn take_row<'a>(page: &mut &'a [u8]) -> Option<(Key, Option<&'a [u8]>)> {
    let mut fields = Fields(page);
    let key = Key::of(SegmentId(take_number(&mut fields)?), &fields.take()?);
    let value = match take_number(&mut fields)?.checked_sub(1) {
        Some(len) => Some(fields.slice(usize::try_from(len).ok()?)?),
        None => None,
    };
    *page = fields.0;
    Some((key, value))
}

fn put_number(out: &mut Vec<u8>, mut number: u64) {
    while number > 0x7f {
        out.push(number.to_le_bytes()[0] | 0x80);
        number >>= 7;
    }
    out.push(number.to_le_bytes()[0]);
}

fn take_number(fields: &mut Fields<'_>) -> Option<u64> {
    let mut number = 0;
    for shift in (0..64).step_by(7) {
        let byte = fields.u8()?;
        number |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some(number);
        }
    }
    None
}

impl Entry {
    /// The value of its row.
    pub(crate) fn put_value(&self, out: &mut Vec<u8>) {
        let lengths = [self.stored_len, self.body_len, self.units].map(u64::from);
        let numbers = [self.record, self.segment.0, self.offset, self.payload_len, self.damaged.into()];
        numbers.into_iter().chain(lengths).for_each(|number| put_number(out, number));
        for extent in &self.extents {
            out.extend(extent.epoch.0.to_le_bytes());
            [extent.segment.0, extent.offset, extent.len]
                .into_iter()
                .for_each(|number| put_number(out, number));
        }
    }

    pub(crate) fn from_value(value: &[u8]) -> Option<Self> {
        let fields = &mut Fields(value);
        let mut entry = Self {
            record: take_number(fields)?,
            segment: SegmentId(take_number(fields)?),
            offset: take_number(fields)?,
            payload_len: take_number(fields)?,
            damaged: take_number(fields)? != 0,
            stored_len: take_number(fields)?.try_into().ok()?,
            body_len: take_number(fields)?.try_into().ok()?,
            units: take_number(fields)?.try_into().ok()?,
            extents: Box::default(),
        };
        let mut extents = Vec::new();
        while !fields.is_empty() {
            extents.push(Extent {
                epoch: Epoch(fields.u64()?),
                segment: SegmentId(take_number(fields)?),
                offset: take_number(fields)?,
                len: take_number(fields)?,
            });
        }
        entry.extents = extents.into();
        entry.is_sound().then_some(entry)
    }

    /// The bytes that the shard takes in each segment. A damaged one also has an empty range in [`DAMAGED`].
    pub(crate) fn places(&self) -> impl Iterator<Item = (SegmentId, Range<u64>)> {
        let record = (self.segment, self.offset..self.offset + u64::from(self.stored_len));
        let extents =
            self.extents.iter().map(|extent| (extent.segment, extent.offset..extent.offset + extent.len));
        let places = std::iter::once(record).chain(extents).chain(self.damaged.then_some((DAMAGED, 0..0)));
        places.filter(|(segment, _)| *segment != ENTRIES)
    }

    /// The value of its row for a segment; nothing if it has no place there.
    pub(crate) fn put_places(&self, segment: SegmentId, out: &mut Vec<u8>) {
        for (_, range) in self.places().filter(|(place, _)| *place == segment) {
            put_number(out, range.start);
            put_number(out, range.end - range.start);
        }
    }
}

/// Reads what [`Entry::put_places`] wrote.
pub(crate) fn take_places(value: &[u8]) -> Option<Vec<Range<u64>>> {
    let (fields, mut places) = (&mut Fields(value), Vec::new());
    while !fields.is_empty() {
        let start = take_number(fields)?;
        places.push(start..start.checked_add(take_number(fields)?)?);
    }
    Some(places)
}

/// Consecutive pages and their summary. A second copy of all of it follows at the next block.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Section {
    pub(crate) first: Key,
    pub(crate) offset: u64,
    pub(crate) pages_len: u32,
    pub(crate) summary_len: u32,
}

impl Section {
    /// From a piece to its second copy.
    pub(crate) fn stride(&self) -> u64 {
        (u64::from(self.pages_len) + u64::from(self.summary_len)).next_multiple_of(BLOCK)
    }

    pub(crate) fn put(&self, directory: &mut Vec<u8>) {
        directory.extend(self.first.0);
        directory.extend(self.offset.to_le_bytes());
        directory.extend(self.pages_len.to_le_bytes());
        directory.extend(self.summary_len.to_le_bytes());
    }

    /// Parses the sections of a directory stored at `end`.
    pub(crate) fn take_all(directory: &[u8], end: u64) -> Option<Vec<Self>> {
        let mut fields = Fields(directory);
        let (mut sections, mut offset) = (Vec::<Self>::with_capacity(directory.len() / SECTION_LEN), 0);
        while !fields.is_empty() {
            let section = Self {
                first: Key(fields.take()?),
                offset: fields.u64()?,
                pages_len: fields.u32()?,
                summary_len: fields.u32()?,
            };
            let is_in_order = sections.last().is_none_or(|last| last.first < section.first);
            if !is_in_order
                || section.offset != offset
                || section.pages_len.max(section.summary_len) > PIECE_MAX
            {
                return None;
            }
            offset += 2 * section.stride();
            sections.push(section);
        }
        (offset == end).then_some(sections)
    }
}

/// The first key of each page of a section, and a Bloom filter of its entries.
#[derive(Debug)]
pub(crate) struct Summary {
    fences: Box<[[u8; FENCE_LEN]]>,
    filter: Box<[[u8; FILTER_LINE]]>,
}

impl Summary {
    /// `pages`: the first key of each, and its end in the section.
    pub(crate) fn put(pages: &[(Key, u32)], hashes: &[u64], out: &mut Vec<u8>) {
        put_number(out, pages.len() as u64);
        for (first, end) in pages {
            out.extend(first.0);
            out.extend(end.to_le_bytes());
        }
        let mut filter = vec![[0; FILTER_LINE]; hashes.len().div_ceil(KEYS_PER_LINE)];
        for hash in hashes {
            let line = line_of(*hash, filter.len());
            let words = filter.get_mut(line).into_iter().flat_map(|line| line.as_chunks_mut::<8>().0);
            for (word, bit) in words.zip(bits_of(*hash)) {
                *word = (u64::from_le_bytes(*word) | bit).to_le_bytes();
            }
        }
        out.extend(filter.as_flattened());
    }

    pub(crate) fn decode(bytes: &[u8], section: &Section) -> Option<Self> {
        let mut fields = Fields(bytes);
        let pages = usize::try_from(take_number(&mut fields)?).ok()?;
        let (fences, _) = fields.slice(pages.checked_mul(FENCE_LEN)?)?.as_chunks();
        let (filter, []) = fields.0.as_chunks() else { return None };
        let is_in_order = fences.is_sorted_by(|a, b| a < b && end_of(a) < end_of(b));
        (is_in_order && end_of(fences.last()?) == section.pages_len)
            .then(|| Self { fences: fences.into(), filter: filter.into() })
    }

    /// `false`: the section has no row for the entry with this hash.
    pub(crate) fn may_have(&self, hash: u64) -> bool {
        self.filter.get(line_of(hash, self.filter.len())).is_some_and(|line| {
            let words = line.as_chunks::<8>().0.iter();
            words.zip(bits_of(hash)).all(|(word, bit)| u64::from_le_bytes(*word) & bit != 0)
        })
    }

    /// The number of the page in which the key would be.
    pub(crate) fn page_of(&self, key: &Key) -> usize {
        self.fences.partition_point(|fence| fence.first_chunk() <= Some(&key.0)).saturating_sub(1)
    }

    /// The byte range of a page in the section; `None` after the last page.
    pub(crate) fn page(&self, number: usize) -> Option<Range<u32>> {
        let start = number.checked_sub(1).and_then(|before| self.fences.get(before)).map_or(0, end_of);
        Some(start..end_of(self.fences.get(number)?))
    }

    pub(crate) fn bytes(&self) -> usize {
        self.fences.len() * FENCE_LEN + self.filter.len() * FILTER_LINE
    }
}

fn end_of(fence: &[u8; FENCE_LEN]) -> u32 {
    u32::from_le_bytes(*fence.last_chunk().expect("a fence ends with an offset"))
}

fn line_of(hash: u64, lines: usize) -> usize {
    usize::try_from((u128::from(hash) * lines as u128) >> 64).expect("it is below the number of lines")
}

/// One bit for each of the eight words of a line.
fn bits_of(hash: u64) -> impl Iterator<Item = u64> {
    let bits = mix(hash);
    (0..8).map(move |word| 1 << ((bits >> (6 * word)) & 63))
}

/// A run as a checkpoint lists it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RunInfo {
    pub(crate) number: u64,
    pub(crate) salt: u64,
    pub(crate) directory_at: u64,
    pub(crate) directory_len: u32,
    /// Rows of [`ENTRIES`], tombstones included.
    pub(crate) entries: u64,
}

impl RunInfo {
    /// From the directory to its second copy.
    pub(crate) fn stride(&self) -> u64 {
        u64::from(self.directory_len).next_multiple_of(BLOCK)
    }

    pub(crate) fn file_len(&self) -> u64 {
        self.directory_at + 2 * self.stride()
    }

    pub(super) fn is_sound(&self) -> bool {
        self.directory_len <= PIECE_MAX && self.directory_at < 1 << 48 && self.entries < 1 << 48
    }
}
