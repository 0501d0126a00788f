//! Recognises an archive's compression by its first bytes, and undoes it.

use super::{invalid, s2, sealed_file::Source, tar::is_header};
use crate::error::S3Result;
use flate2::bufread::GzDecoder;
use std::io::{self, BufRead, Read};

const GZIP: &[u8] = b"\x1f\x8b";
/// Formats that are refused by name.
const OTHERS: [(&[u8], &str); 6] = [
    (b"\x28\xb5\x2f\xfd", "zstd"),
    (b"\x50\x2a\x4d\x18", "zstd"),
    (b"\x04\x22\x4d\x18", "LZ4"),
    (b"BZh", "bzip2"),
    (b"\xfd7zXZ\0", "xz"),
    (b"PK\x03\x04", "zip"),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Compression {
    None,
    Gzip,
    S2,
}

/// The bytes of the tar file.
pub(super) enum Expanded {
    Plain(Source),
    Gzip(Box<GzDecoder<Source>>),
    S2(s2::Decoder<Source>),
}

impl Compression {
    pub(super) fn of(start: &[u8]) -> S3Result<Self> {
        // A tar file begins with a name, which may look like any format's mark.
        if start.first_chunk().is_some_and(is_header) {
            Ok(Self::None)
        } else if start.starts_with(GZIP) {
            Ok(Self::Gzip)
        } else if s2::STARTS.iter().any(|mark| start.starts_with(mark)) {
            Ok(Self::S2)
        } else if let Some((_, name)) = OTHERS.iter().find(|(mark, _)| start.starts_with(mark)) {
            Err(invalid(format!(
                "{name} is not supported. Send a tar file, plain or compressed with gzip or S2"
            )))
        } else {
            Ok(Self::None)
        }
    }
}

impl Expanded {
    /// Blocks.
    pub(super) fn new(compression: Compression, source: Source) -> Self {
        match compression {
            Compression::None => Self::Plain(source),
            Compression::Gzip => Self::Gzip(Box::new(GzDecoder::new(source))),
            Compression::S2 => Self::S2(s2::Decoder::new(source)),
        }
    }

    pub(super) fn begin_step(&mut self) {
        match self {
            Self::Plain(source) => source.begin_step(),
            Self::Gzip(decoder) => decoder.get_mut().begin_step(),
            Self::S2(decoder) => decoder.input.begin_step(),
        }
    }
}

impl Read for Expanded {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        match self {
            Self::Plain(source) => source.read(out),
            Self::Gzip(decoder) => read_gzip(decoder, out),
            Self::S2(decoder) => decoder.read(out),
        }
    }
}

/// A gzip file may have several members. The tar of macOS pads it with zeros, which `MultiGzDecoder` refuses.
fn read_gzip(decoder: &mut GzDecoder<Source>, out: &mut [u8]) -> io::Result<usize> {
    loop {
        let len = decoder.read(out)?;
        if len > 0 || out.is_empty() {
            return Ok(len);
        }
        let source = decoder.get_mut();
        let rest = source.fill_buf()?;
        if rest.is_empty() {
            return Ok(0);
        }
        let zeros = rest.iter().take_while(|byte| **byte == 0).count();
        if zeros > 0 {
            source.consume(zeros);
        } else {
            let next_member = source.clone();
            decoder.reset(next_member);
        }
    }
}
