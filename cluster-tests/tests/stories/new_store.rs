//! A new store keeps locks from the moment it says that it is ready.

use anyhow::Result;
use ashlar_cluster_tests::{client::sdk_error as failed, dev::Dev, process::Signal, story::Story};
use aws_sdk_s3::{
    primitives::DateTime,
    types::{ObjectLockRetention, ObjectLockRetentionMode},
};

/// In the year 2100.
const UNTIL: i64 = 4_102_444_800;

pub(crate) async fn run(story: &Story) -> Result<()> {
    let store = Dev::prepare(story.dir().join("data"), &story.dir().join("dev"), 1, &[])?.start().await?;
    let client = store.exact_client()?;
    client
        .create_bucket()
        .bucket("vault")
        .object_lock_enabled_for_bucket(true)
        .send()
        .await
        .map_err(failed)?;
    client.put_object().bucket("vault").key("k").send().await.map_err(failed)?;
    let retention = ObjectLockRetention::builder()
        .mode(ObjectLockRetentionMode::Governance)
        .retain_until_date(DateTime::from_secs(UNTIL));
    let locking = client.put_object_retention().bucket("vault").key("k").retention(retention.build());
    locking.send().await.map_err(failed)?;
    store.stop(Signal::Term).await
}
