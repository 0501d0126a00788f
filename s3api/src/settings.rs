//! What was set for a bucket, read from the documents that the directory keeps.
//!
//! Owns the XML of each: one reader for what clients send and for what was kept, one writer. Documents are read once for
//! each revision of a bucket's settings and kept. Invariant: what cannot be read counts as its strictest form, never as
//! absent.

pub(crate) mod cors;
mod encryption;
pub(crate) mod lifecycle;
pub(crate) mod logging;
mod object_lock;
pub mod of_store;
mod ownership;
pub(crate) mod payment;
pub(crate) mod public_access;
pub(crate) mod tagging;
pub(crate) mod website;

use ashlar_runtime::sync::lock;
pub(crate) use cors::Cors;
pub(crate) use encryption::Encryption;
pub(crate) use lifecycle::Lifecycle;
use lifecycle::expiry::parted;
pub(crate) use logging::Logging;
pub(crate) use object_lock::ObjectLock;
pub use ownership::Ownership;
pub(crate) use payment::RequestPayment;
pub(crate) use public_access::PublicAccessBlock;
pub use public_access::public_access_block;
pub(crate) use tagging::BucketTags;
use website::Website;

use crate::{
    acl,
    backend::Backend,
    error::{ErrorCode, S3Result},
    policy::{Policy, PolicyOf},
    xml::{self, Element, XmlWriter},
};
use ashlar_types::{
    Acl, BucketId, Lock, ObjectError, SealWith, Timestamp,
    service::{BucketInfo, BucketSettings},
    tenant::Limits,
};
use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
};

/// A document of one subresource.
pub(crate) trait Document: Sized {
    /// The subresource, under which it is kept.
    const NAME: &'static str;
    /// Its root element.
    const ROOT: &'static str;
    /// What is answered where there is none.
    const ABSENT: ErrorCode;

    /// Refuses values that are not understood. Elements that are not known were refused before, with the request.
    fn read(root: &Element) -> S3Result<Self>;

    /// The children of the root.
    fn write(&self, xml: &mut XmlWriter);

    /// As it is kept and answered.
    fn to_text(&self) -> String {
        let mut xml = XmlWriter::new(Self::ROOT);
        self.write(&mut xml);
        String::from_utf8(xml.finish()).expect("the writer makes text of text")
    }

    fn of_text(text: &str) -> S3Result<Self> {
        Self::read(&xml::parse(text.as_bytes(), &xml::Limits::default())?)
    }
}

/// The subresources that are kept by a name here and have no [`Document`].
pub(crate) const POLICY: &str = "policy";
pub(crate) const ACL: &str = "acl";
pub use ashlar_types::service::FOREIGN_IDS;
pub const MFA_DELETE: &str = "mfa-delete";

/// Whether a bucket with this [`MFA_DELETE`] document deletes versions and changes its versioning only with a code.
pub fn requires_mfa(document: Option<&str>) -> bool {
    document.is_some_and(|state| state != "Disabled")
}

/// The lock of a version that is written `now` without lock headers. `None`: the bucket's rule cannot be read.
pub fn default_lock(documents: &BTreeMap<String, String>, now: Timestamp) -> Option<Lock> {
    let rule = documents.get(ObjectLock::NAME).map(|text| ObjectLock::of_text(text)).transpose().ok()?;
    Some(Lock { period: rule.and_then(|rule| rule.period(now)), ..Lock::default() })
}

/// Whether the bucket refuses new objects with a public ACL. One whose setting cannot be read does.
pub fn blocks_public_acls(documents: &BTreeMap<String, String>) -> bool {
    let block = documents.get(PublicAccessBlock::NAME).map(|text| PublicAccessBlock::of_text(text));
    block.is_some_and(|block| block.map_or(true, |block| block.block_public_acls))
}

#[derive(Clone, Debug)]
pub(crate) struct Settings {
    kept: BucketSettings,
    acl: Acl,
    policy: Option<Result<Policy, ()>>,
    public_access: PublicAccessBlock,
    /// `None`: they were removed.
    ownership: Option<Ownership>,
    payment: RequestPayment,
    cors: Option<Cors>,
    lifecycle: Option<Lifecycle>,
    object_lock: Option<ObjectLock>,
    encryption: Option<Encryption>,
    logging: Option<Logging>,
    website: Option<Website>,
}

impl Settings {
    fn read(bucket: &BucketInfo, kept: BucketSettings, ownership: Ownership) -> Self {
        let lost = |name: &str| {
            tracing::error!(
                bucket = bucket.id.0,
                document = name,
                "cannot parse a bucket setting; put the setting again"
            );
        };
        let document = |name: &str| kept.documents.get(name).map(String::as_str);
        let policy = document(POLICY).map(|text| {
            Policy::parse(text, PolicyOf::Bucket(bucket.name.as_str())).map_err(|_| lost(POLICY))
        });
        let acl = document(ACL).map_or(Acl::Private, |text| {
            acl::of_text(text).unwrap_or_else(|_| {
                lost(ACL);
                Acl::Private
            })
        });
        Self {
            public_access: typed(&kept, lost)
                .map_or_else(PublicAccessBlock::default, |read| read.unwrap_or(PublicAccessBlock::ALL)),
            ownership: (document(Ownership::NAME) != Some(Ownership::REMOVED)).then(|| {
                typed(&kept, lost).map_or(ownership, |read| read.unwrap_or(Ownership::BucketOwnerEnforced))
            }),
            payment: typed(&kept, lost)
                .map_or_else(RequestPayment::default, |read| read.unwrap_or(RequestPayment::Requester)),
            cors: typed(&kept, lost).and_then(Result::ok),
            lifecycle: typed(&kept, lost)
                .and_then(Result::ok)
                .filter(|_| document(Lifecycle::NAME).is_some_and(|text| parted(text).1.is_some())),
            object_lock: typed(&kept, lost).map(Result::unwrap_or_default),
            encryption: typed(&kept, lost).map(Result::unwrap_or_default),
            logging: typed(&kept, lost).and_then(Result::ok),
            website: typed(&kept, lost).and_then(Result::ok),
            acl,
            policy,
            kept,
        }
    }

    /// As it was put.
    pub(crate) fn document(&self, name: &str) -> Option<&str> {
        self.kept.documents.get(name).map(String::as_str)
    }

    pub(crate) fn limits(&self) -> Limits {
        Limits::of_bucket(&self.kept.documents)
    }

    pub(crate) fn has_foreign_ids(&self) -> bool {
        self.document(FOREIGN_IDS).is_some()
    }

    pub(crate) fn acl(&self) -> &Acl {
        &self.acl
    }

    /// An error: there is one, and it cannot be read.
    pub(crate) fn policy(&self) -> Option<Result<&Policy, ()>> {
        self.policy.as_ref().map(|policy| policy.as_ref().map_err(|lost| *lost))
    }

    pub(crate) fn public_access(&self) -> PublicAccessBlock {
        self.public_access
    }

    /// Whether the owner of the bucket chose it, or it is this service's default.
    pub(crate) fn ownership_is_chosen(&self) -> bool {
        self.document(Ownership::NAME).is_some()
    }

    /// Without controls ACLs are in force, as before S3 had any.
    pub(crate) fn ownership(&self) -> Ownership {
        self.ownership.unwrap_or(Ownership::ObjectWriter)
    }

    pub(crate) fn ownership_controls(&self) -> Option<Ownership> {
        self.ownership
    }

    pub(crate) fn payment(&self) -> RequestPayment {
        self.payment
    }

    pub(crate) fn cors(&self) -> Option<&Cors> {
        self.cors.as_ref()
    }

    /// Rules that are carried out.
    pub(crate) fn lifecycle(&self) -> Option<&Lifecycle> {
        self.lifecycle.as_ref()
    }

    /// How new objects are encrypted whose writers say nothing of it, if the bucket says so.
    pub(crate) fn encryption(&self) -> Option<&SealWith> {
        self.encryption.as_ref()?.default.as_ref()
    }

    pub(crate) fn blocks_customer_keys(&self) -> bool {
        self.encryption.as_ref().is_some_and(|encryption| encryption.blocks_customer_keys == Some(true))
    }

    pub(crate) fn website(&self) -> Option<&Website> {
        self.website.as_ref()
    }

    pub(crate) fn logging(&self) -> Option<&Logging> {
        self.logging.as_ref()
    }

    /// `None`: versions cannot be locked.
    pub(crate) fn object_lock(&self) -> Option<ObjectLock> {
        self.object_lock
    }
}

fn typed<D: Document>(kept: &BucketSettings, lost: impl Fn(&str)) -> Option<Result<D, ()>> {
    kept.documents.get(D::NAME).map(|text| D::of_text(text).map_err(|_| lost(D::NAME)))
}

/// Buckets whose settings are kept in memory at a time.
const KEPT_MAX: usize = 4096;

/// Settings that were read before, by bucket.
pub(crate) struct SettingsCache {
    /// Of buckets for which nothing was ever set.
    unset: Arc<Settings>,
    ownership: Ownership,
    known: Mutex<BTreeMap<BucketId, Arc<Settings>>>,
}

impl SettingsCache {
    /// `ownership`: of buckets whose owners chose none.
    pub(crate) fn new(ownership: Ownership) -> Self {
        let unset = Settings {
            kept: BucketSettings::default(),
            acl: Acl::Private,
            policy: None,
            public_access: PublicAccessBlock::default(),
            ownership: Some(ownership),
            payment: RequestPayment::default(),
            cors: None,
            lifecycle: None,
            object_lock: None,
            encryption: None,
            logging: None,
            website: None,
        };
        Self { unset: Arc::new(unset), ownership, known: Mutex::default() }
    }

    pub(crate) fn read(&self, bucket: &BucketInfo, kept: BucketSettings) -> Settings {
        Settings::read(bucket, kept, self.ownership)
    }

    pub(crate) async fn get(
        &self,
        backend: &dyn Backend,
        bucket: &BucketInfo,
    ) -> Result<Arc<Settings>, ObjectError> {
        if bucket.settings.0 == 0 {
            return Ok(Arc::clone(&self.unset));
        }
        let known = lock(&self.known).get(&bucket.id).cloned();
        if let Some(known) = known.filter(|known| known.kept.revision >= bucket.settings) {
            return Ok(known);
        }
        let kept = backend.settings(bucket).await?;
        let settings = Arc::new(self.read(bucket, kept));
        let mut known = lock(&self.known);
        if known.len() >= KEPT_MAX {
            known.clear();
        }
        known.insert(bucket.id, Arc::clone(&settings));
        Ok(settings)
    }
}

/// The text of a child that has to be there.
fn word<'a>(element: &'a Element, name: &str) -> S3Result<&'a str> {
    element.child(name).map(Element::trimmed).ok_or_else(|| ErrorCode::MalformedXML.into())
}

/// The document that lets a new bucket accept ACLs: it has no ownership controls, like AWS's buckets from before 2023.
pub fn with_acls() -> (String, String) {
    (Ownership::NAME.to_owned(), Ownership::REMOVED.to_owned())
}

#[cfg(test)]
mod tests;
