//! Audit log lines: their encoding, and reading and appending them in a file.

use ashlar_hashing::checksum;
use ashlar_runtime::{Disk, DiskFile, OpenMode};
use ashlar_types::ChecksumAlgorithm;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::{io, path::Path};

/// Starts the last field of a line.
const HASH: &str = ",\"hash\":\"";
/// The first read from the end of a file; most lines are much shorter.
const TAIL: u64 = 4096;

/// A line without its own hash.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Entry {
    pub(super) number: u64,
    pub(super) time: String,
    pub(super) node: u32,
    /// A user id, or `operator` for the admin socket.
    pub(super) by: String,
    pub(super) change: Value,
    /// Hash of the line before it; empty for the first.
    pub(super) previous: String,
}

/// The position of a line in the hash chain. The default precedes the first line.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Link {
    pub(super) number: u64,
    pub(super) hash: String,
}

impl Entry {
    /// The line, with its newline.
    pub(super) fn to_line(&self) -> (String, Link) {
        let text = serde_json::to_string(self).unwrap_or_default();
        let hash = hash(&text);
        let line = format!("{}{HASH}{hash}\"}}\n", text.strip_suffix('}').unwrap_or(&text));
        (line, Link { number: self.number, hash })
    }

    /// `None` if the line is malformed or does not match its hash.
    pub(super) fn of_line(line: &str) -> Option<(Self, Link)> {
        let (text, rest) = line.rsplit_once(HASH)?;
        let text = format!("{text}}}");
        let (entry, hash): (Self, _) = (serde_json::from_str(&text).ok()?, hash(&text));
        let number = entry.number;
        (rest.strip_suffix("\"}")? == hash).then_some((entry, Link { number, hash }))
    }
}

fn hash(text: &str) -> String {
    checksum(ChecksumAlgorithm::Sha256, text.as_bytes()).to_base64()
}

/// The last complete line of a file, with its newline. The link is the default if that line is missing or
/// damaged.
pub(super) fn last(disk: &dyn Disk, path: &Path) -> io::Result<(String, Link)> {
    let file = match disk.open(path, OpenMode::Read) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Default::default()),
        file => file?,
    };
    let end = line_start(&*file, file.len()?)?;
    let line = read(&*file, line_start(&*file, end.saturating_sub(1))?, end)?;
    let line = String::from_utf8_lossy(&line).into_owned();
    let link = Entry::of_line(line.trim_end()).map(|(_, link)| link).unwrap_or_default();
    Ok((line, link))
}

/// Appends a line, replacing one that a crash cut off. A new file starts with `head`. Durable on return.
pub(super) fn append(disk: &dyn Disk, path: &Path, head: &str, line: &str) -> io::Result<()> {
    let file = disk.open(path, OpenMode::Create)?;
    let len = line_start(&*file, file.len()?)?;
    file.truncate(len)?;
    let head = if len == 0 { head } else { "" };
    file.write_all_at([head, line].concat().as_bytes(), len)?;
    file.sync_data()?;
    path.parent().filter(|_| len == 0).map_or(Ok(()), |dir| disk.sync_dir(dir))
}

/// The offset after the last newline before `end`, or 0.
pub(super) fn line_start(file: &dyn DiskFile, mut end: u64) -> io::Result<u64> {
    let mut len = TAIL;
    while end > 0 {
        let from = end.saturating_sub(len);
        if let Some(newline) = read(file, from, end)?.iter().rposition(|byte| *byte == b'\n') {
            return Ok(from + newline as u64 + 1);
        }
        (end, len) = (from, 2 * len);
    }
    Ok(0)
}

pub(super) fn read(file: &dyn DiskFile, from: u64, end: u64) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; usize::try_from(end - from).map_err(io::Error::other)?];
    file.read_exact_at(&mut bytes, from)?;
    Ok(bytes)
}
