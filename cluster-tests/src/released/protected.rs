//! The encrypted, locked and archived versions of an image: each reads as it was written, and keeps its protection.

use super::{Opened, Told};
use crate::{
    cli, client,
    until::{Probe, until},
};
use anyhow::{Context, Result, ensure};
use aws_sdk_s3::{
    Client,
    error::ProvideErrorMetadata,
    operation::head_object::HeadObjectOutput,
    primitives::ByteStream,
    types::{ObjectLockLegalHoldStatus, RestoreRequest},
};
use serde::Deserialize;
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

const RESTORED_WITHIN: Duration = Duration::from_secs(60);

#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Protected {
    versions: Vec<Version>,
    defaults: Vec<Defaults>,
    /// Ids of lifecycle rules, by bucket.
    rules: BTreeMap<String, Vec<String>>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Version {
    bucket: String,
    key: String,
    #[serde(rename = "version")]
    id: Option<String>,
    body: Told,
    encryption: Option<String>,
    kms_key: Option<String>,
    customer_key: Option<CustomerKey>,
    retention: Option<Retention>,
    #[serde(default)]
    legal_hold: bool,
    /// `None`: STANDARD.
    class: Option<String>,
    archive: Option<Archive>,
    /// That have its shards, where its class decides that.
    drives: Option<BTreeSet<u64>>,
}

/// Both in base64.
#[derive(Debug, Deserialize)]
struct CustomerKey {
    key: String,
    md5: String,
}

#[derive(Debug, PartialEq, Eq, Deserialize)]
struct Retention {
    mode: String,
    /// Seconds since 1970.
    until: i64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Archive {
    Stored,
    Restored,
}

/// A bucket that encrypts and locks every new object.
#[derive(Debug, Deserialize)]
struct Defaults {
    bucket: String,
    kms_key: String,
    mode: String,
}

impl Protected {
    pub(super) async fn check(&self, store: &Opened) -> Result<()> {
        for version in &self.versions {
            version.check(store).await.with_context(|| format!("{}/{}", version.bucket, version.key))?;
        }
        for (bucket, ids) in &self.rules {
            let get = store.reader.get_bucket_lifecycle_configuration().bucket(bucket);
            let rules = get.send().await.map_err(client::sdk_error)?;
            let found: Vec<_> = rules.rules().iter().filter_map(|rule| rule.id()).collect();
            ensure!(found == *ids, "{bucket} has the lifecycle rules {found:?}");
        }
        Ok(())
    }

    /// Writes to the buckets with defaults, and restores one archived version.
    pub(super) async fn go_on(&mut self, store: &Opened) -> Result<()> {
        let client = &store.writer;
        for Defaults { bucket, kms_key, mode } in &self.defaults {
            let put = client.put_object().bucket(bucket).key("new").body(ByteStream::from_static(b"new"));
            put.send().await.map_err(client::sdk_error)?;
            let head =
                client.head_object().bucket(bucket).key("new").send().await.map_err(client::sdk_error)?;
            let is_locked = retention(&head).is_some_and(|retention| retention.mode == *mode);
            ensure!(is_locked && kms_name(&head) == Some(kms_key), "{bucket} has lost a default: {head:?}");
        }
        let Some(version) =
            self.versions.iter_mut().rfind(|version| version.archive == Some(Archive::Stored))
        else {
            return Ok(());
        };
        let restore = client.restore_object().bucket(&version.bucket).key(&version.key);
        restore
            .restore_request(RestoreRequest::builder().days(1).build())
            .send()
            .await
            .map_err(client::sdk_error)?;
        until("a restore to end", RESTORED_WITHIN, async || {
            let head = version.head(client).await?;
            Ok(if is_restored(&head) { Probe::Done(()) } else { Probe::NotYet(format!("{head:?}")) })
        })
        .await?;
        // `explain` shows the restored copy from now on.
        (version.archive, version.drives) = (Some(Archive::Restored), None);
        Ok(())
    }
}

impl Version {
    async fn check(&self, store: &Opened) -> Result<()> {
        let client = &store.reader;
        if self.retention.is_some() || self.legal_hold {
            let delete = client.delete_object().bucket(&self.bucket).key(&self.key);
            let refusal =
                delete.set_version_id(self.id.clone()).send().await.err().context("it was deleted")?;
            ensure!(refusal.code() == Some("AccessDenied"), "its lock answers {refusal:?}");
        }
        let head = self.head(client).await?;
        let is_unchanged = head.server_side_encryption().map(|kind| kind.as_str())
            == self.encryption.as_deref()
            && kms_name(&head) == self.kms_key.as_deref()
            && retention(&head) == self.retention
            && (head.object_lock_legal_hold_status() == Some(&ObjectLockLegalHoldStatus::On))
                == self.legal_hold
            && head.storage_class().map(|class| class.as_str()) == self.class.as_deref()
            && is_restored(&head) == (self.archive == Some(Archive::Restored));
        ensure!(is_unchanged, "{head:?} instead of {self:?}");
        self.check_bytes(client).await?;
        if let Some(drives) = &self.drives {
            let explained = cli::admin(&store.first.admin, &["explain", &self.bucket, &self.key]).await?;
            let slots = explained["chunks"][0]["slots"].as_array().context("no slots")?;
            let found: BTreeSet<_> = slots.iter().filter_map(|slot| slot["drive"].as_u64()).collect();
            ensure!(found == *drives, "it is on the drives {found:?} instead of {drives:?}");
        }
        Ok(())
    }

    async fn check_bytes(&self, client: &Client) -> Result<()> {
        let mut get = client.get_object().bucket(&self.bucket).key(&self.key).set_version_id(self.id.clone());
        if let Some(CustomerKey { key, md5 }) = &self.customer_key {
            let refusal = get.clone().send().await.err().context("it was read without its key")?;
            let status = refusal.raw_response().map(|response| response.status().as_u16());
            ensure!(status == Some(400), "without its key: {refusal:?}");
            get = get.sse_customer_algorithm("AES256").sse_customer_key(key).sse_customer_key_md5(md5);
        }
        let answer = get.send().await;
        if self.archive == Some(Archive::Stored) {
            let refusal = answer.err().context("it was read from the archive")?;
            ensure!(refusal.code() == Some("InvalidObjectState"), "the archive answers {refusal:?}");
            return Ok(());
        }
        let found = Told::of(&answer.map_err(client::sdk_error)?.body.collect().await?.into_bytes());
        ensure!(found == self.body, "{found:?} instead of {:?}", self.body);
        Ok(())
    }

    async fn head(&self, client: &Client) -> Result<HeadObjectOutput> {
        let mut head =
            client.head_object().bucket(&self.bucket).key(&self.key).set_version_id(self.id.clone());
        if let Some(CustomerKey { key, md5 }) = &self.customer_key {
            head = head.sse_customer_algorithm("AES256").sse_customer_key(key).sse_customer_key_md5(md5);
        }
        head.send().await.map_err(client::sdk_error)
    }
}

/// Without the `alias/` or the ARN that may stand before it.
fn kms_name(head: &HeadObjectOutput) -> Option<&str> {
    head.ssekms_key_id()?.rsplit('/').next()
}

fn retention(head: &HeadObjectOutput) -> Option<Retention> {
    let (mode, until) = head.object_lock_mode().zip(head.object_lock_retain_until_date())?;
    Some(Retention { mode: mode.as_str().to_owned(), until: until.secs() })
}

fn is_restored(head: &HeadObjectOutput) -> bool {
    head.restore().is_some_and(|header| header.contains("expiry-date"))
}
