//! A cache of rows, from which lookups are answered without the risk of waiting for the disk.
//!
//! The engine cannot say beforehand whether a read needs the disk. Invariant: a cached row equals the engine's current
//! one. A write removes its rows before the engine sees it, and a row is added only if no write has begun since the
//! snapshot that it was read from.

use crate::{Batch, KvError, Table};
use ashlar_runtime::sync::{
    self, Arc, RwLock,
    atomic::{AtomicU64, Ordering},
};
use bytes::Bytes;
use quick_cache::{Equivalent, Weighter, sync::Cache};

/// Memory of a cached row besides its key and value: its entry, its hash slot and two allocations.
const ROW_BYTES: u64 = 200;
/// The assumed size of a row, by which the cache chooses its number of shards.
const USUAL_BYTES: u64 = 4 << 10;

/// The rows of all stores of a node.
pub(super) struct RowCache {
    rows: Cache<Key, Option<Bytes>, Size>,
    stores: AtomicU64,
}

#[derive(PartialEq, Eq, Hash)]
struct Key(u64, u8, Box<[u8]>);

#[derive(Hash)]
struct KeyRef<'a>(u64, u8, &'a [u8]);

impl Equivalent<Key> for KeyRef<'_> {
    fn equivalent(&self, key: &Key) -> bool {
        (self.0, self.1, self.2) == (key.0, key.1, &*key.2)
    }
}

#[derive(Clone)]
struct Size;

impl Weighter<Key, Option<Bytes>> for Size {
    fn weight(&self, key: &Key, value: &Option<Bytes>) -> u64 {
        ROW_BYTES + (key.2.len() + value.as_ref().map_or(0, Bytes::len)) as u64
    }
}

impl RowCache {
    pub(super) fn new(bytes: u64) -> Self {
        let rows = usize::try_from(bytes / USUAL_BYTES).unwrap_or(usize::MAX).max(1);
        Self { rows: Cache::with_weighter(rows, bytes, Size), stores: AtomicU64::new(0) }
    }

    pub(super) fn bytes(&self) -> u64 {
        self.rows.weight()
    }
}

/// The number of writes that had ended at some moment.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Version(u64);

/// One store's part of the cache.
pub(super) struct Rows {
    cache: Arc<RowCache>,
    store: u64,
    /// Writes that have begun. Locked for reading while a row is added.
    begun: RwLock<u64>,
    ended: AtomicU64,
}

impl Rows {
    pub(super) fn new(cache: &Arc<RowCache>) -> Self {
        let store = cache.stores.fetch_add(1, Ordering::Relaxed);
        Self { cache: Arc::clone(cache), store, begun: RwLock::new(0), ended: AtomicU64::new(0) }
    }

    pub(super) fn version(&self) -> Version {
        Version(self.ended.load(Ordering::SeqCst))
    }

    /// Removes the batch's rows from the cache, then has `write` store it.
    pub(super) fn write<T>(&self, batch: Batch, write: impl FnOnce(Batch) -> T) -> T {
        *sync::write(&self.begun) += 1;
        for change in &batch.changes {
            self.cache.rows.remove(&KeyRef(self.store, change.table.number(), &change.key));
        }
        let written = write(batch);
        self.ended.fetch_add(1, Ordering::SeqCst);
        written
    }

    /// The row as of `version`.
    pub(super) fn get(&self, version: Version, table: Table, key: &[u8]) -> Result<Option<Bytes>, KvError> {
        let row = self.cache.rows.get(&KeyRef(self.store, table.number(), key));
        row.filter(|_| self.version() == version).ok_or(KvError::NotCached)
    }

    /// `value` was read from a snapshot that was taken after `version`.
    pub(super) fn add(&self, version: Version, table: Table, key: &[u8], value: Option<Bytes>) {
        let begun = sync::read(&self.begun);
        if *begun == version.0 {
            self.cache.rows.insert(Key(self.store, table.number(), key.into()), value);
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::{Batch, FjallMemory, FjallOptions, Kv, KvError, KvRead, Table};

    fn put(kv: &dyn Kv, keys: &[&'static str], value: u32) {
        let mut batch = Batch::default();
        keys.iter().for_each(|key| batch.put(Table::Current, *key, value.to_string()));
        kv.write(batch).unwrap();
    }

    /// `None`: not cached.
    fn get(view: &dyn KvRead, key: &str) -> Option<String> {
        match view.get(Table::Current, key.as_bytes()) {
            Err(KvError::NotCached) => None,
            row => Some(String::from_utf8(row.unwrap().unwrap_or_default().into()).unwrap()),
        }
    }

    #[test]
    fn the_cache_has_the_current_row_or_none() {
        let (dir, memory) = (tempfile::tempdir().unwrap(), FjallMemory::new(FjallOptions::default()));
        let [kv, other] = ["a", "b"].map(|name| memory.open(&dir.path().join(name)).unwrap());
        let cached = |key| get(&*kv.cached().unwrap(), key);
        let read = |key| get(&*kv.caching_snapshot().unwrap(), key).unwrap();
        put(&kv, &["a", "b"], 1);
        assert_eq!(cached("a"), None);
        assert_eq!(["a", "b", "absent"].map(read), ["1", "1", ""]);
        assert_eq!(["a", "b", "absent"].map(|key| cached(key).unwrap()), ["1", "1", ""]);
        assert_eq!(get(&*other.cached().unwrap(), "a"), None);

        let (old_snapshot, old_view) = (kv.caching_snapshot().unwrap(), kv.cached().unwrap());
        put(&kv, &["a"], 2);
        assert_eq!(get(&*old_snapshot, "a").unwrap(), "1");
        assert_eq!((cached("a"), cached("b").unwrap()), (None, "1".into()));
        assert_eq!((read("a"), cached("a").unwrap()), ("2".into(), "2".into()));
        assert_eq!(get(&*old_view, "a"), None, "a view never shows a later write");

        kv.replace().unwrap().commit().unwrap();
        assert_eq!((cached("a"), read("a")), (None, String::new()));
    }

    #[test]
    fn readers_beside_a_writer_see_whole_batches_and_never_an_older_one() {
        const LAST: u32 = 3000;
        let dir = tempfile::tempdir().unwrap();
        let kv = FjallMemory::new(FjallOptions::default()).open(dir.path()).unwrap();
        put(&kv, &["a", "b"], 0);
        let read = || {
            let both = |view: Box<dyn KvRead>| get(&*view, "a").zip(get(&*view, "b"));
            let (a, b) = both(kv.cached().unwrap()).or_else(|| both(kv.caching_snapshot().unwrap())).unwrap();
            assert_eq!(a, b);
            a.parse::<u32>().unwrap()
        };
        std::thread::scope(|scope| {
            let writer = scope.spawn(|| {
                for value in 1..=LAST {
                    put(&kv, &["a", "b"], value);
                    assert_eq!(read(), value);
                }
            });
            while !writer.is_finished() {
                read();
            }
        });
    }
}
