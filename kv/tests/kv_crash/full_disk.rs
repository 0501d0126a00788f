//! A file system that runs full: the engine fails at once and for good, and what was flushed is there when there is room
//! again. Compaction does not fill it.

use super::{
    child::{Honesty, OPTIONS},
    story::{Story, say},
    volume::{FileSystem, Volume},
};
use ashlar_kv::{Batch, Failure, FjallKv, FjallOptions, Kv, KvError, KvRead, Table};
use ashlar_runtime::{Clock, Disk, OpenMode, RealClock, RealDisk};
use std::{
    fs::{self, File},
    io::{ErrorKind, Write},
    time::Duration,
};

const BLOCK: usize = 4 << 20;

#[test]
fn a_full_file_system_stops_the_store_and_loses_nothing_that_was_flushed() {
    let name = "a_full_file_system_stops_the_store_and_loses_nothing_that_was_flushed";
    let volume = match Volume::make(FileSystem::Ext4) {
        Ok(volume) => volume,
        Err(reason) => {
            say(&format!("SKIP {name}: {reason}"));
            return;
        }
    };
    let mut story = Story::begin(volume.path().join("kv"));
    let ballast = volume.path().join("ballast");
    for _ in 0..2 {
        let mut running = story.start(Honesty::Flushes, &[]);
        assert_eq!(story.hear(&mut running, 5).failed, None);
        let mut file = File::create(&ballast).unwrap();
        // The last steps are small, so that less is left than the store needs.
        let mut len = BLOCK;
        while len >= 512 {
            match file.write_all(&vec![1; len]) {
                Ok(()) => {}
                Err(error) if error.kind() == ErrorKind::StorageFull => len /= 2,
                Err(error) => panic!("{error}"),
            }
        }
        let said = story.hear(&mut running, u64::MAX);
        let failed = said.failed.expect("the engine says so");
        assert!(["Starved", "StorageFull"].iter().any(|cause| failed.contains(cause)), "{failed}");
        drop(running);
        drop(file);
        fs::remove_file(&ballast).unwrap();
        story.must_be_whole(name);
    }
    story.report(name);
}

/// Flushes a table whose keys are spread over all others, with values that do not compress.
fn flush(kv: &FjallKv, number: u8, value_len: usize) -> Result<(), KvError> {
    let mut batch = Batch::default();
    for row in 0..32 {
        let mut value = vec![0; value_len];
        blake3::Hasher::new().update(&[row, number]).finalize_xof().fill(&mut value);
        batch.put(Table::Current, vec![row, number], value);
    }
    kv.write(batch)?;
    kv.persist()
}

#[test]
fn a_merge_that_does_not_fit_waits_while_reads_and_small_writes_continue() {
    let name = "a_merge_that_does_not_fit_waits_while_reads_and_small_writes_continue";
    let volume = match Volume::make(FileSystem::Ext4) {
        Ok(volume) => volume,
        Err(reason) => return say(&format!("SKIP {name}: {reason}")),
    };
    let (dir, ballast) = (volume.path().join("kv"), volume.path().join("ballast"));
    let options = FjallOptions { memtable_bytes: 4 << 20, workers: 3, ..OPTIONS };
    let free = || RealDisk.usage(&dir).unwrap().available_bytes;
    // Too few tables for a merge, with 48 MiB in all.
    let kv = FjallKv::open(&dir, options).unwrap();
    (0..12).for_each(|number| flush(&kv, number, 128 << 10).unwrap());
    RealDisk.open(&ballast, OpenMode::Create).unwrap().allocate(free() - (16 << 20)).unwrap();

    (12..150).for_each(|number| flush(&kv, number, 8).unwrap());
    assert!(kv.get(Table::Current, &[31, 0]).unwrap().is_some() && free() > 8 << 20, "{}", free());
    assert!(kv.spare_bytes() > Some(96 << 20));
    let refused =
        (150..=255).find(|number| flush(&kv, *number, 8).is_err()).expect("the tables have a limit");
    assert_eq!(kv.failure(), Some(Failure::Starved));
    drop(kv);
    assert!(flush(&FjallKv::open(&dir, options).unwrap(), refused, 8).is_err());

    let kv = FjallKv::open(&dir, options).unwrap();
    fs::remove_file(&ballast).unwrap();
    let (tables, clock) = (dir.join("0/keyspaces/1/tables"), RealClock::new());
    while fs::read_dir(&tables).unwrap().count() > 16 {
        assert!(clock.monotonic() < Duration::from_secs(60), "the merge does not resume");
        std::thread::yield_now();
    }
    flush(&kv, refused, 8).unwrap();
    assert!((0..=refused).all(|number| kv.get(Table::Current, &[31, number]).unwrap().is_some()));
}
