//! `DATA_DIR/scrub.json`: the records of the scrub of all drives of a node.
//!
//! Older builds read and write the same file, so it is used at every feature level.

use crate::{
    records::{read_json, write_json},
    runner::Record,
};
use ashlar_runtime::{
    Disk,
    sync::{Mutex, lock},
};
use ashlar_types::Timestamp;
use serde::{Deserialize, Serialize};
use std::{
    collections::BTreeMap,
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

const FILE: &str = "scrub.json";

/// How far the scrub of a drive has come.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Position {
    /// The last shard that was read, encoded.
    pub(crate) after: Option<Vec<u8>>,
    pub(crate) shards: u64,
    pub(crate) damaged: u64,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Stored {
    /// 0 stands for none in both times.
    begun_ms: u64,
    #[serde(default)]
    before_ms: u64,
    is_done: bool,
    #[serde(flatten)]
    position: Position,
}

#[derive(Debug)]
pub(crate) struct ScrubFile {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    drives: Mutex<BTreeMap<u32, Stored>>,
}

impl ScrubFile {
    /// Without a readable file, drives are scrubbed from the beginning.
    pub(crate) fn load(disk: Arc<dyn Disk>, data_dir: &Path) -> Self {
        let path = data_dir.join(FILE);
        Self { drives: Mutex::new(read_json(&*disk, &path).unwrap_or_default()), disk, path }
    }

    pub(crate) fn record(&self, drive: u32) -> Option<Record> {
        let Stored { begun_ms, before_ms, is_done, position } = lock(&self.drives).get(&drive)?.clone();
        let time = |ms: u64| (ms > 0).then_some(Timestamp(ms));
        Some(Record {
            began: time(begun_ms),
            before: time(before_ms),
            is_done,
            position: serde_json::to_value(position).ok()?,
        })
    }

    pub(crate) fn store(&self, drive: u32, record: &Record) -> io::Result<()> {
        let ms = |time: Option<Timestamp>| time.map_or(0, |time| time.0);
        let stored = Stored {
            begun_ms: ms(record.began),
            before_ms: ms(record.before),
            is_done: record.is_done,
            position: record.position(),
        };
        let mut drives = lock(&self.drives);
        drives.insert(drive, stored);
        write_json(&*self.disk, &self.path, &*drives)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ashlar_runtime::RealDisk;
    use serde_json::{Value, json};

    #[test]
    fn the_file_of_an_older_build_is_read_and_written_back_in_its_format() {
        let dir = tempfile::tempdir().unwrap();
        let drive = json!({ "begun_ms": 9, "before_ms": 5, "after": [1, 2], "is_done": false, "shards": 3, "damaged": 1 });
        std::fs::write(dir.path().join(FILE), json!({ "1": drive }).to_string()).unwrap();
        let file = ScrubFile::load(Arc::new(RealDisk), dir.path());
        let record = file.record(1).unwrap();
        assert_eq!((record.is_in_pass(), record.last_pass()), (true, Some(Timestamp(5))));
        assert_eq!(
            record.position::<Position>(),
            Position { after: Some(vec![1, 2]), shards: 3, damaged: 1 }
        );
        file.store(2, &record).unwrap();
        let written: Value = serde_json::from_slice(&std::fs::read(dir.path().join(FILE)).unwrap()).unwrap();
        assert_eq!(written, json!({ "1": drive, "2": drive }));
    }
}
