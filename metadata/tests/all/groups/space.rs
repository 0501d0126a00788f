//! Stories of devices that are full for a moment.

use crate::groups::cluster::{Cluster, GROUP, Member, make_bucket, partition, put, until, versions};
use ashlar_kv::{
    Batch, Direction, FjallKv, FjallOptions, KeyRange, Kv, KvError, KvRead, KvReplacement, Table, Visit,
};
use ashlar_metadata::{MetadataConfig, node::Condition};
use bytes::Bytes;
use std::{
    collections::BTreeSet,
    io,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

/// Of all nodes.
static FULL: AtomicBool = AtomicBool::new(false);

/// Tables on a device that may be full.
struct Filled(FjallKv);

impl KvRead for Filled {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Bytes>, KvError> {
        self.0.get(table, key)
    }

    fn scan(
        &self,
        table: Table,
        range: &KeyRange,
        direction: Direction,
        visit: &mut Visit<'_>,
    ) -> Result<(), KvError> {
        self.0.scan(table, range, direction, visit)
    }
}

impl Kv for Filled {
    fn write(&self, batch: Batch) -> Result<(), KvError> {
        if FULL.load(Ordering::SeqCst) {
            return Err(KvError::Io { step: "write", source: io::ErrorKind::StorageFull.into() });
        }
        self.0.write(batch)
    }

    fn persist(&self) -> Result<(), KvError> {
        self.0.persist()
    }

    fn snapshot(&self) -> Result<Box<dyn KvRead>, KvError> {
        self.0.snapshot()
    }

    fn replace(&self) -> Result<Box<dyn KvReplacement + '_>, KvError> {
        self.0.replace()
    }
}

fn filled(config: &mut MetadataConfig) {
    config.open_kv =
        Arc::new(|dir: &Path| Ok(Arc::new(Filled(FjallKv::open(dir, FjallOptions::default())?))));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replicas_that_found_no_space_are_opened_again() {
    let cluster = Cluster::of_three(filled).await;
    let client = Arc::clone(&cluster.member(1).client);
    make_bucket(&client).await;
    partition(&client, put("before", 1)).await.unwrap();

    FULL.store(true, Ordering::SeqCst);
    let emptied = async {
        // Without them nothing is committed, so that the third may never meet the full device.
        let mut stopped = BTreeSet::new();
        until("a majority of the replicas has stopped", async || {
            let failed = |member: &&Member| {
                member.status(GROUP).is_some_and(|status| status.condition == Condition::Failed)
            };
            stopped.extend(cluster.live().filter(failed).map(|member| member.number));
            (stopped.len() >= 2).then_some(())
        })
        .await;
        FULL.store(false, Ordering::SeqCst);
    };
    let (stored, ()) = tokio::join!(partition(&client, put("meanwhile", 2)), emptied);
    stored.unwrap();
    partition(&client, put("after", 3)).await.unwrap();
    cluster.settle(GROUP).await;
    assert_eq!(versions(&client).await, 3);
}
