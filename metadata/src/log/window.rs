//! A piece of a segment in memory, moved by reading.

use super::{
    format::{BLOCK, BLOCK_BYTES, memory},
    segment::SegmentFile,
    slots::RecordLocation,
};
use std::io;

/// Bytes read at once.
const WINDOW: u64 = 1 << 20;
/// Records that are further apart are read separately.
const GAP: u64 = 32 << 10;

pub(super) struct Window<'a> {
    file: &'a SegmentFile,
    start: u64,
    bytes: Vec<u8>,
    /// Blocks that the device would not give, as offsets.
    unreadable: Vec<u64>,
}

impl<'a> Window<'a> {
    pub(super) fn new(file: &'a SegmentFile) -> Self {
        Self { file, start: 0, bytes: Vec::new(), unreadable: Vec::new() }
    }

    /// Blocks that could not be read; [`Self::at`] gave zeros for them.
    pub(super) fn unreadable(&self) -> &[u64] {
        &self.unreadable
    }

    /// At least `len` bytes from `offset` on, or as many as there are.
    pub(super) fn at(&mut self, offset: u64, len: u64) -> &[u8] {
        self.reading_ahead(offset, len, |_| offset / BLOCK_BYTES * BLOCK_BYTES + WINDOW)
    }

    /// The bytes of a record, or none. If it has to be read, so are those of the `later` ones that follow it closely.
    pub(super) fn record(
        &mut self,
        place: RecordLocation,
        later: impl Iterator<Item = RecordLocation>,
    ) -> &[u8] {
        let (offset, len) = (u64::from(place.offset), u64::from(place.len));
        let ahead = |mut end| {
            for next in later {
                if end >= offset + WINDOW || !(end..=end + GAP).contains(&next.offset.into()) {
                    break;
                }
                end = u64::from(next.offset) + u64::from(next.len);
            }
            end
        };
        self.reading_ahead(offset, len, ahead).get(..memory(len)).unwrap_or_default()
    }

    /// `ahead` turns the end of the wanted bytes into the end of a read.
    fn reading_ahead(&mut self, offset: u64, len: u64, ahead: impl FnOnce(u64) -> u64) -> &[u8] {
        let end = offset.saturating_add(len).min(self.file.len).max(offset);
        if offset < self.start || end > self.start + self.bytes.len() as u64 {
            self.load(offset, end.max(ahead(end)));
        }
        self.bytes.get(memory(offset - self.start)..).unwrap_or_default()
    }

    fn load(&mut self, offset: u64, end: u64) {
        self.start = offset / BLOCK_BYTES * BLOCK_BYTES;
        let end = end.min(self.file.len).next_multiple_of(BLOCK_BYTES);
        self.bytes.resize(memory(end.saturating_sub(self.start)), 0);
        if read(self.file, &mut self.bytes, self.start).is_ok() {
            return;
        }
        // What cannot be read is zeros: it does not verify, and what is around it may.
        for (block, at) in self.bytes.chunks_mut(BLOCK).zip((self.start..).step_by(BLOCK)) {
            if read(self.file, block, at).is_err() {
                block.fill(0);
                if !self.unreadable.contains(&at) {
                    self.unreadable.push(at);
                }
            }
        }
    }
}

/// Asks twice: a device may refuse once.
fn read(file: &SegmentFile, out: &mut [u8], offset: u64) -> io::Result<()> {
    file.reader().read_exact_at(out, offset).or_else(|_| file.reader().read_exact_at(out, offset))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log::{
        format::{BatchNumber, Salt, SegmentId},
        segment::Files,
        slots::UseNumber,
    };

    #[test]
    fn a_record_is_read_with_its_close_successors_only() {
        let dir = tempfile::tempdir().unwrap();
        let files = Files::new(ashlar_runtime::Env::real().disk, dir.path().to_owned());
        let file = files.create(SegmentId(1), Salt(1), 4 * WINDOW).unwrap();
        let place = |block: u32| RecordLocation {
            used: UseNumber(0),
            batch: BatchNumber(0),
            offset: block * 4096,
            len: 100,
        };
        let blocks_read = |later: Vec<u32>| {
            let mut window = Window::new(&file);
            assert_eq!(window.record(place(10), later.into_iter().map(place)).len(), 100);
            window.bytes.len() / BLOCK
        };
        assert_eq!(blocks_read(vec![]), 1);
        assert_eq!(blocks_read(vec![11, 19, 28, 29]), 10);
        assert_eq!(blocks_read(vec![9, 11]), 1);
        assert_eq!(blocks_read((11..1000).collect()), 257);
    }
}
