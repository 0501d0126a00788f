//! The stream format of S2, which minio-go compresses archives with. It is Snappy's framing with longer blocks
//! (<https://github.com/google/snappy/blob/main/framing_format.txt>): chunks of a type, a 24-bit length and a body.
//!
//! `minlz` decodes the blocks. Its stream reader is not used, because it allocates whatever a block claims and recurses
//! for each chunk that it skips.

use super::invalid;
use ashlar_hashing::crc32c;
use std::io::{self, BufRead, Cursor, Read};

/// The first chunk of an S2 stream, and of a Snappy stream.
pub(super) const STARTS: [&[u8]; 2] = [b"\xff\x06\0\0S2sTwO", b"\xff\x06\0\0sNaPpY"];
/// The block length of minio-go.
pub(super) const BLOCK_LEN_MAX: usize = 1 << 20;

const COMPRESSED: u8 = 0;
const UNCOMPRESSED: u8 = 1;
/// Types from here on have no data: the start of a stream, padding, an index.
const SKIPPED_FIRST: u8 = 0x80;
const CHECKSUM_LEN: usize = 4;
const CHECKSUM_MASK: u32 = 0xa282_ead8;

pub(super) struct Decoder<R> {
    pub(super) input: R,
    block: Cursor<Vec<u8>>,
}

impl<R: BufRead> Decoder<R> {
    pub(super) fn new(input: R) -> Self {
        Self { input, block: Cursor::default() }
    }

    /// The data of the next chunk, which may be empty.
    fn chunk(&mut self) -> io::Result<Vec<u8>> {
        let mut head = [0; 4];
        self.input.read_exact(&mut head)?;
        let [kind, low, middle, high] = head;
        let len = u32::from_le_bytes([low, middle, high, 0]);
        if kind >= SKIPPED_FIRST {
            let skipped = io::copy(&mut self.input.by_ref().take(len.into()), &mut io::sink())?;
            return if skipped == u64::from(len) {
                Ok(Vec::new())
            } else {
                Err(io::ErrorKind::UnexpectedEof.into())
            };
        }
        let mut checksum = [0; CHECKSUM_LEN];
        self.input.read_exact(&mut checksum)?;
        let mut body = new_block((len as usize).checked_sub(CHECKSUM_LEN).ok_or_else(damaged)?)?;
        self.input.read_exact(&mut body)?;
        let data = match kind {
            COMPRESSED => {
                let mut data = new_block(minlz::decode_len(&body).map_err(|_| damaged())?.0)?;
                minlz::decode_into(&mut data, &body).map_err(|_| damaged())?;
                data
            }
            UNCOMPRESSED => body,
            _ => return Err(damaged()),
        };
        let expected = crc32c(&data).rotate_right(15).wrapping_add(CHECKSUM_MASK);
        if u32::from_le_bytes(checksum) == expected { Ok(data) } else { Err(damaged()) }
    }
}

impl<R: BufRead> Read for Decoder<R> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        while self.block.fill_buf()?.is_empty() && !self.input.fill_buf()?.is_empty() {
            // The old block goes first, so that there are never three.
            self.block = Cursor::default();
            self.block = Cursor::new(self.chunk()?);
        }
        self.block.read(out)
    }
}

fn new_block(len: usize) -> io::Result<Vec<u8>> {
    if len > BLOCK_LEN_MAX {
        return Err(io::Error::other(invalid("it has S2 blocks of more than 1 MiB")));
    }
    Ok(vec![0; len])
}

fn damaged() -> io::Error {
    io::ErrorKind::InvalidData.into()
}
