//! Imports the settings of a bucket, after its objects. A setting that was changed here is left alone.

mod differences;

use super::{
    Plan,
    key::exception,
    source::{ImportError, Source},
};
use crate::{gateway::Gateway, remotes::Kind, replication::Failure};
use ashlar_catalog::{
    Ask, ask,
    import::{ExceptionKind, Phase, Position, Progress, Tally},
};
use ashlar_datapath::query_error;
use ashlar_s3api::{
    import::settings::{self, ENCRYPTION, IMPORTED, LIFECYCLE, OBJECT_LOCK, POLICY, PUBLIC_ACCESS},
    policy::{Policy, PolicyOf, minio::translate_bucket_policy},
    xml::Element,
};
use ashlar_types::{GroupId, NamedKey, ObjectError, SealWith};
use bytes::Bytes;
use std::{collections::BTreeMap, time::Duration};

const DEADLINE: Duration = Duration::from_secs(10);
/// These name targets, buckets or users of the other store, or are no part of S3. Each with what sets it here.
const MANUAL: [(&str, &str); 5] = [
    ("notification", "`ashlar target add` and PutBucketNotificationConfiguration"),
    ("replication", "`ashlar bucket replicate`"),
    ("logging", "PutBucketLogging"),
    ("acl", "PutBucketAcl"),
    ("quota", "`ashlar bucket quota`"),
];

struct SettingsImport<'a> {
    gateway: &'a Gateway,
    plan: &'a Plan,
    source: Source,
    /// The bucket's, or in a dry run those that it would have.
    documents: BTreeMap<String, String>,
    imported: BTreeMap<String, [u8; 32]>,
}

type Remark = Option<(ExceptionKind, String)>;

/// A public access block in the form of S3. Ceph 16 has another root element, and also sends it if nothing is set.
fn standard_block(document: Bytes) -> Bytes {
    const CEPH_ROOT: &str = "BlockPublicAccessBlockConfiguration";
    match String::from_utf8_lossy(&document).into_owned() {
        text if !text.contains(CEPH_ROOT) => document,
        text if text.contains("true") => text.replace(CEPH_ROOT, "PublicAccessBlockConfiguration").into(),
        _ => Bytes::new(),
    }
}

/// Whether an ACL grants something to anyone but the owner.
fn has_grants(acl: &Element) -> bool {
    let owner = acl.child("Owner").and_then(|owner| owner.child_text("ID")).unwrap_or_default();
    let grants = acl.children("AccessControlList").flat_map(Element::elements);
    let mut fields = grants.filter_map(|grant| grant.child("Grantee")).flat_map(Element::elements);
    fields.any(|field| {
        ["ID", "URI", "EmailAddress"].contains(&field.name()) && !["", owner].contains(&field.text())
    })
}

impl Plan {
    /// The last step of a run: checks its tally against the source's count, and imports the settings.
    #[ashlar_runtime::boxed]
    pub async fn conclude(&self, gateway: &Gateway, tally: &Tally) -> Result<Progress, Failure> {
        let mut progress =
            Progress { to: Position { phase: Phase::Done, after: String::new() }, ..Progress::default() };
        let source = self.source(gateway).await?;
        progress.exceptions.extend(Box::pin(source.check_count(&self.options.bucket, tally)).await?);
        if self.options.skips_settings {
            return Ok(progress);
        }
        let (documents, imported) = match &self.bucket {
            Some(bucket) => (
                gateway.buckets.documents(&self.name).await?,
                gateway.import(bucket).await?.unwrap_or_default().settings,
            ),
            None => (gateway.first_documents(self.traits.has_lock), BTreeMap::new()),
        };
        let mut import = SettingsImport { gateway, plan: self, source, documents, imported };
        let names: Vec<_> = IMPORTED
            .iter()
            .map(|name| (*name, None))
            .chain(MANUAL.map(|(name, how)| (name, Some(how))))
            .collect();
        for (name, how) in names {
            let remark = match how {
                None => Box::pin(import.copy(name)).await,
                Some(how) => Box::pin(import.check_manual(name, how)).await,
            };
            let remark = match remark {
                Ok(remark) => remark,
                Err(trouble) if trouble.is_outage() => return Err(trouble.into()),
                Err(trouble) => Some((ExceptionKind::Setting, trouble.to_string())),
            };
            progress
                .exceptions
                .extend(remark.map(|(kind, why)| exception(kind, "", "", &format!("{name}: {why}"))));
        }
        let differences = Box::pin(import.differences()).await?;
        progress.exceptions.extend(differences.iter().map(|(kind, text)| exception(*kind, "", "", text)));
        Ok(Progress { settings: Some(import.imported), ..progress })
    }
}

impl SettingsImport<'_> {
    async fn copy(&mut self, name: &str) -> Result<Remark, ImportError> {
        let hash =
            |document: &String| *blake3::hash(settings::canonical(name, document).as_bytes()).as_bytes();
        let before = self.imported.get(name).copied();
        // What every new bucket gets is nobody's choice, so the source's document replaces it.
        let first = self.gateway.first_documents(true).remove(name).filter(|_| name != PUBLIC_ACCESS);
        let is_set = |document: &&String| before.is_some() || Some(*document) != first.as_ref();
        let here = self.documents.get(name).filter(is_set).map(hash);
        let note = |text: &str| Ok(Some((ExceptionKind::Note, text.to_owned())));
        let there = match self.read(name).await {
            Err(ImportError::Refused(why)) if here != before && here.is_some() => {
                return note(&format!("it was set here, and the source's cannot be used: {why}"));
            }
            there => there?,
        };
        let mut remark = None;
        match there.as_ref().map(hash) {
            same if same == here => {}
            None if here != before => return Ok(None),
            Some(_) if here != before => return note("it was set or removed here, and is left alone"),
            None if !self.plan.options.deletes || name == OBJECT_LOCK => {
                return Ok(Some((ExceptionKind::Vanished, "removed at the source".to_owned())));
            }
            Some(_) if name == LIFECYCLE && crate::mfa_delete::is_set(&self.documents) => {
                return Err(ImportError::Refused(
                    "a bucket with MFA delete cannot have lifecycle rules".into(),
                ));
            }
            _ => {
                if let Some((bucket, _)) = self.plan.target() {
                    self.gateway.buckets.set_document(bucket, name, there.clone()).await?;
                }
                remark =
                    there.is_none().then(|| (ExceptionKind::Deleted, "removed at the source".to_owned()));
                self.documents.remove(name);
                self.documents.extend(there.clone().map(|there| (name.to_owned(), there)));
            }
        }
        self.imported.remove(name);
        self.imported.extend(there.as_ref().map(|there| (name.to_owned(), hash(there))));
        // Rules that were started have a mark at their end.
        if name == LIFECYCLE && there.is_some() && self.documents.get(name) == there.as_ref() {
            return note(&format!("the rules wait for `ashlar bucket lifecycle start {}`", self.plan.name));
        }
        Ok(remark)
    }

    /// The source's document, if it can be used here.
    async fn read(&self, name: &str) -> Result<Option<String>, ImportError> {
        let (member, bucket) = (&self.gateway.member, self.plan.name.as_str());
        let document = self.source.setting(name).await?;
        let document = match name {
            PUBLIC_ACCESS => standard_block(document),
            POLICY if self.source.remote.kind == Kind::Minio => translate_bucket_policy(&document)
                .map_err(ImportError::Refused)?
                .text
                .map_or(document, Bytes::from),
            _ => document,
        };
        let Some(document) = settings::stored(name, &document, bucket)? else {
            return Ok(None);
        };
        if name == ENCRYPTION
            && let Some(seal) = settings::default_encryption(&document)
            && let Err(error) = member.store.keyring().check_present(&seal)
        {
            return Err(ImportError::Refused(match (seal, error) {
                (SealWith::Named(key), ObjectError::NoNamedKey) => format!(
                    "there is no key {0} here; add it with `ashlar key new FILE --name {0}`, and import again",
                    NamedKey::bare(&key.id)
                ),
                (_, error) => error.to_string(),
            }));
        }
        if name == POLICY
            && let Ok(policy) = Policy::parse(&document, PolicyOf::Bucket(bucket))
        {
            if policy.is_public()
                && self
                    .documents
                    .get(PUBLIC_ACCESS)
                    .is_some_and(|block| settings::blocks_public_policy(block))
            {
                return Err(ImportError::Refused(
                    "it is public, and the bucket blocks public policies".to_owned(),
                ));
            }
            for id in policy.users() {
                if member
                    .metadata
                    .ask(GroupId::SYSTEM, ask::User { id: id.to_owned() }, DEADLINE)
                    .await
                    .map_err(query_error)?
                    .is_none()
                {
                    return Err(ImportError::Refused(format!("there is no user {id}")));
                }
            }
        }
        Ok(Some(document))
    }

    async fn check_manual(&self, name: &str, how: &str) -> Result<Remark, ImportError> {
        let (gateway, source) = (self.gateway, &self.source);
        let mut how = how.to_owned();
        let is_there = match name {
            "quota" if source.remote.kind == Kind::Ashlar => false,
            "quota" if source.remote.kind == Kind::S3 => {
                source.ceph_figure("x-rgw-quota-bucket-size").await?.is_some()
                    || source.ceph_figure("x-rgw-quota-bucket-objects").await?.is_some()
            }
            "quota" => match source
                .optional(&format!("/minio/admin/v3/get-bucket-quota?bucket={}", source.bucket))
                .await
            {
                Err(error) if !error.is_outage() => {
                    return Ok(Some((
                        ExceptionKind::Note,
                        "unknown, because the remote's keys lack admin:GetBucketQuota".to_owned(),
                    )));
                }
                quota => {
                    let quota: serde_json::Value = serde_json::from_slice(&quota?).unwrap_or_default();
                    let bytes = quota["quota"].as_u64().max(quota["size"].as_u64()).unwrap_or(0);
                    how = format!("`ashlar bucket quota {} --bytes {bytes}`", self.plan.name);
                    bytes > 0
                }
            },
            // MinIO has no ACLs.
            "acl" if source.remote.kind == Kind::Minio => false,
            "acl" => settings::content(&source.setting(name).await?)?.as_ref().is_some_and(has_grants),
            _ => {
                let document = source.setting(name).await?;
                // AWS's switch for EventBridge is an element without content.
                String::from_utf8_lossy(&document).contains("<EventBridgeConfiguration")
                    || settings::content(&document)?.is_some()
            }
        };
        let is_here = match (name, self.plan.bucket.as_ref().filter(|_| is_there)) {
            ("quota", Some(bucket)) => gateway.bucket_stats(bucket).await?.quota != Default::default(),
            ("replication", Some(bucket)) => gateway.replication_document(bucket).await?.is_some(),
            ("notification", Some(bucket)) => {
                let question = ask::NotificationDocument { bucket: bucket.id };
                gateway
                    .member
                    .metadata
                    .ask(bucket.group, question, DEADLINE)
                    .await
                    .map_err(query_error)?
                    .is_some()
            }
            _ => self.documents.contains_key(name),
        };
        Ok((is_there && !is_here)
            .then(|| (ExceptionKind::Setting, format!("it is not imported; set it with {how}"))))
    }
}
