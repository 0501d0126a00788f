//! Frozen stores of released builds: what is in them, by the manifest beside each image, and whether it still is.
//!
//! `cluster-tests/released/freeze` creates them. An image is a packed directory of `ashlar dev`. A manifest
//! changes during a story: new writes are added, and the first read settles any outcome that a kill left
//! unknown.

mod protected;
mod servers;

use crate::{
    client::{self, Access, judge},
    content::Content,
    dev::RunningDev,
    node::ReadyNode,
};
use anyhow::{Context, Result, bail, ensure};
use aws_sdk_s3::{
    Client,
    types::{CompletedMultipartUpload, CompletedPart},
};
use protected::Protected;
use serde::Deserialize;
pub use servers::Servers;
use sha2::{Digest, Sha256};
use std::{
    collections::{BTreeMap, BTreeSet},
    fs::File,
    path::{Path, PathBuf},
};

/// Of the root user of every image.
const ACCESS_KEY: &str = "AKDEVSTORY2345672345";
const SECRET_KEY: &str = "onlyThisStoryKnowsTheSecretOfItsCluster0";

/// A store that was started from an image.
#[derive(Debug)]
pub struct Opened {
    pub first: ReadyNode,
    /// Of root, through the first node and through the last.
    writer: Client,
    reader: Client,
}

impl Opened {
    pub fn of_dev(dev: &RunningDev) -> Result<Self> {
        Ok(Self { first: dev.node()?.clone(), writer: dev.client()?, reader: dev.client_of_last()? })
    }

    fn of_nodes(nodes: &[ReadyNode]) -> Result<Self> {
        let (first, last) = nodes.first().zip(nodes.last()).context("a cluster has a node")?;
        let root = Access::new(ACCESS_KEY, SECRET_KEY);
        Ok(Self { first: first.clone(), writer: root.patient(&first.s3), reader: root.patient(&last.s3) })
    }
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Manifest {
    /// The image in a sentence: how its store was made.
    pub what: String,
    pub nodes: usize,
    /// `None`: the release had no `upgrade finalize`.
    pub feature_level: Option<u64>,
    /// Objects by bucket and key, as a read without a version gives them. A listing shows these and no others.
    objects: BTreeMap<String, BTreeMap<String, Told>>,
    /// Some of the store's shards were never written; later builds write them automatically.
    #[serde(default)]
    pub becomes_whole: bool,
    #[serde(default)]
    in_flight: Vec<InFlight>,
    versions: Option<Versions>,
    #[serde(default)]
    uploads: Vec<Upload>,
    #[serde(default)]
    tags: Vec<Tag>,
    #[serde(default)]
    bucket_tags: Vec<BucketTag>,
    #[serde(default)]
    policies: Vec<Policy>,
    #[serde(default)]
    grants: Vec<Grant>,
    #[serde(default)]
    users: Vec<User>,
    /// Buckets whose quota of objects is used up.
    #[serde(default)]
    full_buckets: Vec<String>,
    #[serde(default)]
    protected: Protected,
}

/// Length and SHA-256 of a body.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
struct Told {
    len: u64,
    sha256: String,
}

/// A write without an answer: it happened, or it did not.
#[derive(Debug, Deserialize)]
struct InFlight {
    bucket: String,
    key: String,
    before: Option<Told>,
    after: Told,
}

#[derive(Debug, Deserialize)]
struct Versions {
    bucket: String,
    versions: Vec<Version>,
    markers: Vec<Marker>,
}

#[derive(Debug, Deserialize)]
struct Version {
    key: String,
    version: String,
    #[serde(flatten)]
    told: Told,
}

#[derive(Debug, PartialEq, Eq, Deserialize)]
struct Marker {
    key: String,
    version: String,
}

/// All of its parts are there, and nobody has completed it.
#[derive(Debug, Deserialize)]
struct Upload {
    bucket: String,
    key: String,
    upload: String,
    parts: Vec<Part>,
    /// The object that the upload becomes.
    #[serde(flatten)]
    told: Told,
}

#[derive(Debug, Deserialize)]
struct Part {
    number: i32,
    etag: String,
}

#[derive(Debug, Deserialize)]
struct Tag {
    bucket: String,
    key: String,
    name: String,
    value: String,
}

#[derive(Debug, Deserialize)]
struct BucketTag {
    bucket: String,
    name: String,
    value: String,
}

#[derive(Debug, Deserialize)]
struct Policy {
    bucket: String,
    policy: String,
}

#[derive(Debug, Deserialize)]
struct Grant {
    bucket: String,
    key: String,
    user: String,
    permission: String,
}

/// With a policy of its own that lets it read one key and not the other.
#[derive(Debug, Deserialize)]
struct User {
    access_key: String,
    secret_key: String,
    bucket: String,
    reads: String,
    refused: String,
}

/// The manifests of all releases, in order.
pub fn manifests() -> Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    for release in std::fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("released"))? {
        let release = release?.path();
        if release.is_dir() {
            for entry in std::fs::read_dir(release)? {
                found.push(entry?.path());
            }
        }
    }
    found.retain(|path| path.extension().is_some_and(|extension| extension == "json"));
    found.sort();
    Ok(found)
}

/// Unpacks the image beside a manifest into an empty directory.
pub fn unpack(manifest: &Path, into: &Path) -> Result<Manifest> {
    let image = manifest.with_extension("tar.gz");
    let file = File::open(&image).with_context(|| format!("cannot read {}", image.display()))?;
    tar::Archive::new(flate2::read::GzDecoder::new(file))
        .unpack(into)
        .with_context(|| format!("cannot unpack {}", image.display()))?;
    let text = std::fs::read(manifest)?;
    serde_json::from_slice(&text).with_context(|| format!("{} is no manifest", manifest.display()))
}

async fn read(client: &Client, bucket: &str, key: &str, version: Option<&str>) -> Result<Option<Told>> {
    let get = client.get_object().bucket(bucket).key(key).set_version_id(version.map(str::to_owned));
    let found = judge(get.send().await)?.found();
    let Some(output) = found.with_context(|| format!("{bucket}/{key} {version:?}"))? else {
        return Ok(None);
    };
    let bytes =
        output.body.collect().await.with_context(|| format!("{bucket}/{key} {version:?}"))?.into_bytes();
    Ok(Some(Told::of(&bytes)))
}

impl Told {
    fn of(bytes: &[u8]) -> Self {
        let sha256 = Sha256::digest(bytes).iter().map(|byte| format!("{byte:02x}")).collect();
        Self { len: bytes.len() as u64, sha256 }
    }
}

impl Manifest {
    /// Keys of all objects, each with its bucket.
    pub fn keys(&self) -> impl Iterator<Item = (&str, &str)> {
        let buckets = self.objects.iter();
        buckets.flat_map(|(bucket, objects)| objects.keys().map(|key| (bucket.as_str(), key.as_str())))
    }

    /// Reads all that the store should have, through its last node, and compares.
    pub async fn check(&mut self, store: &Opened) -> Result<()> {
        let client = store.reader.clone();
        for InFlight { bucket, key, before, after } in self.in_flight.drain(..) {
            let found = read(&client, &bucket, &key, None).await?;
            ensure!(
                found == before || found.as_ref() == Some(&after),
                "{bucket}/{key} is neither: {found:?}"
            );
            if let Some(found) = found {
                self.objects.entry(bucket).or_default().insert(key, found);
            }
        }
        for (bucket, objects) in &self.objects {
            let listed = client.list_objects_v2().bucket(bucket).send().await.map_err(client::sdk_error)?;
            let listed: BTreeSet<_> = listed.contents().iter().filter_map(|object| object.key()).collect();
            let expected: BTreeSet<_> = objects.keys().map(String::as_str).collect();
            ensure!(listed == expected, "{bucket} lists {listed:?} instead of {expected:?}");
            for (key, told) in objects {
                let found = read(&client, bucket, key, None).await?;
                ensure!(found.as_ref() == Some(told), "{bucket}/{key}: {found:?} instead of {told:?}");
            }
        }
        self.check_versions(&client).await?;
        self.check_settings(&client).await?;
        self.check_uploads(&client).await?;
        self.protected.check(store).await?;
        self.check_users(store).await
    }

    async fn check_uploads(&self, client: &Client) -> Result<()> {
        for Upload { bucket, key, upload, parts, .. } in &self.uploads {
            let list = client.list_parts().bucket(bucket).key(key).upload_id(upload);
            let listed = list.send().await.map_err(client::sdk_error)?;
            let found: Vec<_> =
                listed.parts().iter().map(|part| (part.part_number(), part.e_tag())).collect();
            let expected: Vec<_> =
                parts.iter().map(|part| (Some(part.number), Some(part.etag.as_str()))).collect();
            ensure!(found == expected, "the upload of {bucket}/{key} has the parts {found:?}");
        }
        Ok(())
    }

    async fn check_versions(&self, client: &Client) -> Result<()> {
        let Some(Versions { bucket, versions, markers }) = &self.versions else { return Ok(()) };
        for Version { key, version, told } in versions {
            let found = read(client, bucket, key, Some(version)).await?;
            ensure!(found.as_ref() == Some(told), "{key} {version}: {found:?} instead of {told:?}");
        }
        let listed = client.list_object_versions().bucket(bucket).send().await.map_err(client::sdk_error)?;
        let found: Vec<_> = listed
            .delete_markers()
            .iter()
            .map(|marker| Marker {
                key: marker.key().unwrap_or_default().to_owned(),
                version: marker.version_id().unwrap_or_default().to_owned(),
            })
            .collect();
        ensure!(found == *markers, "delete markers {found:?} instead of {markers:?}");
        ensure!(
            listed.versions().len() == versions.len(),
            "{bucket} lists {} versions",
            listed.versions().len()
        );
        Ok(())
    }

    async fn check_settings(&self, client: &Client) -> Result<()> {
        for Tag { bucket, key, name, value } in &self.tags {
            let found = client
                .get_object_tagging()
                .bucket(bucket)
                .key(key)
                .send()
                .await
                .map_err(client::sdk_error)?;
            let found: Vec<_> = found.tag_set().iter().map(|tag| (tag.key(), tag.value())).collect();
            ensure!(found == [(name.as_str(), value.as_str())], "{bucket}/{key} has the tags {found:?}");
        }
        for BucketTag { bucket, name, value } in &self.bucket_tags {
            let found = client.get_bucket_tagging().bucket(bucket).send().await.map_err(client::sdk_error)?;
            let found: Vec<_> = found.tag_set().iter().map(|tag| (tag.key(), tag.value())).collect();
            ensure!(found == [(name.as_str(), value.as_str())], "{bucket} has the tags {found:?}");
        }
        for Policy { bucket, policy } in &self.policies {
            let found = client.get_bucket_policy().bucket(bucket).send().await.map_err(client::sdk_error)?;
            ensure!(found.policy() == Some(policy), "{bucket} has the policy {:?}", found.policy());
        }
        for Grant { bucket, key, user, permission } in &self.grants {
            let found =
                client.get_object_acl().bucket(bucket).key(key).send().await.map_err(client::sdk_error)?;
            let is_granted = found.grants().iter().any(|grant| {
                grant.grantee().and_then(|grantee| grantee.id()) == Some(user)
                    && grant.permission().is_some_and(|found| found.as_str() == permission)
            });
            ensure!(is_granted, "{bucket}/{key} grants {:?}", found.grants());
        }
        for bucket in &self.full_buckets {
            let put = client.put_object().bucket(bucket).key("beyond the quota").send().await;
            let status = put.err().and_then(|error| Some(error.raw_response()?.status().as_u16()));
            ensure!(status == Some(403), "a bucket at its quota took another object: {status:?}");
        }
        Ok(())
    }

    async fn check_users(&self, store: &Opened) -> Result<()> {
        for User { access_key, secret_key, bucket, reads, refused } in &self.users {
            let client = Access::new(access_key, secret_key).patient(&store.first.s3);
            ensure!(read(&client, bucket, reads, None).await?.is_some(), "{access_key} cannot read {reads}");
            let answer = client.get_object().bucket(bucket).key(refused).send().await;
            let status = answer.err().and_then(|error| Some(error.raw_response()?.status().as_u16()));
            ensure!(status == Some(403), "{access_key} was answered {status:?} for {refused}");
        }
        Ok(())
    }

    /// Writes to the store: a bucket, objects of all kinds, an overwrite, a delete. Each call completes one of the
    /// uploads, and restores one of the archived objects.
    pub async fn go_on(&mut self, store: &Opened, contents: &[Content]) -> Result<()> {
        let client = store.writer.clone();
        let bucket = format!("new-{}", self.objects.len());
        client::create_bucket(&client, &bucket).await?;
        self.objects.insert(bucket, BTreeMap::new());
        self.protected.go_on(store).await?;
        if let Some(Upload { bucket, key, upload, parts, told }) = self.uploads.pop() {
            let parts = parts
                .iter()
                .map(|part| CompletedPart::builder().part_number(part.number).e_tag(&part.etag).build());
            let parts = CompletedMultipartUpload::builder().set_parts(Some(parts.collect())).build();
            let complete = client.complete_multipart_upload().bucket(&bucket).key(&key).upload_id(upload);
            complete
                .multipart_upload(parts)
                .send()
                .await
                .map_err(client::sdk_error)
                .context("an upload of before")?;
            self.objects.entry(bucket).or_default().insert(key, told);
        }
        // Quotas and versions of the others are as the manifest says.
        let Some(objects) = self.objects.get_mut("plain") else { return Ok(()) };
        let Some(replaced) = objects.keys().next_back().cloned() else { bail!("the store is empty") };
        let Some((deleted, _)) = objects.pop_first() else { bail!("the store is empty") };
        client.delete_object().bucket("plain").key(&deleted).send().await.map_err(client::sdk_error)?;
        let keys = (0..).map(|number| if number == 0 { replaced.clone() } else { format!("new/{number}") });
        for (key, content) in keys.zip(contents) {
            client::put_now(&client, "plain", &key, *content).await?;
            objects.insert(key, Told::of(&content.bytes()));
        }
        Ok(())
    }
}
