//! What S3 keeps about a version besides its bytes.

use crate::{
    acl::Acl,
    checksum::ObjectChecksum,
    class::{Archived, StorageClass},
    error::ObjectError,
    etag::ETag,
    ids::VersionUid,
    key::ObjectKey,
    lineage::Lineage,
    lock::Lock,
    seal::Seal,
    time::Timestamp,
    version::VersionId,
};
use serde::{Deserialize, Serialize, Serializer};

/// The system headers that a client may set and gets back unchanged.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ObjectHeaders {
    pub content_type: Option<String>,
    pub cache_control: Option<String>,
    pub content_disposition: Option<String>,
    pub content_encoding: Option<String>,
    pub content_language: Option<String>,
    pub expires: Option<String>,
    pub website_redirect: Option<String>,
}

/// What a writer says about an object: all of it comes back on GET and HEAD.
///
/// Records and commands have it as the first release did. What came later is in entries of `user` there, before the writer's own,
/// whose names begin with a character that no header can have.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(try_from = "Kept")]
pub struct ObjectMetadata {
    pub headers: ObjectHeaders,
    /// `x-amz-meta-*` without the prefix, names in lower case, in order.
    pub user: Vec<(String, String)>,
    /// Tags as sent in `x-amz-tagging`, decoded.
    pub tags: Vec<(String, String)>,
    /// `None` is STANDARD.
    pub storage_class: Option<String>,
    /// Id of the user that it belongs to.
    pub owner: String,
    pub acl: Acl,
    /// This and what follows from feature level 4 on.
    pub lock: Lock,
    /// `None`: the bytes are kept as they are.
    pub seal: Option<Seal>,
    /// `None`: the version is not archived, whatever the name of its class.
    pub archived: Option<Archived>,
    /// From feature level 5 on, for versions that are replicated.
    pub lineage: Option<Box<Lineage>>,
}

/// Begins the names of entries that are not the writer's.
pub const LATER: char = '\0';
const LOCK: &str = "\0lock";
const SEAL: &str = "\0seal";
const ARCHIVED: &str = "\0archived";
const LINEAGE: &str = "\0lineage";

/// [`ObjectMetadata`] as it was read.
#[derive(Deserialize)]
struct Kept {
    headers: ObjectHeaders,
    user: Vec<(String, String)>,
    tags: Vec<(String, String)>,
    storage_class: Option<String>,
    owner: String,
    acl: Acl,
}

/// [`ObjectMetadata`] as it is written.
#[derive(Serialize)]
struct Keeping<'a> {
    headers: &'a ObjectHeaders,
    user: &'a [(String, String)],
    tags: &'a [(String, String)],
    storage_class: &'a Option<String>,
    owner: &'a str,
    acl: &'a Acl,
}

#[derive(Debug, thiserror::Error)]
#[error("object metadata was written by a newer release: {0:?}")]
struct LaterRelease(String);

impl TryFrom<Kept> for ObjectMetadata {
    type Error = LaterRelease;

    fn try_from(kept: Kept) -> Result<Self, LaterRelease> {
        let Kept { headers, mut user, tags, storage_class, owner, acl } = kept;
        let (mut lock, mut seal, mut archived, mut lineage) = (Lock::default(), None, None, None);
        let later = user.iter().take_while(|(name, _)| name.starts_with(LATER)).count();
        for (name, value) in user.drain(..later) {
            let later = || LaterRelease(name.clone());
            match name.as_str() {
                LOCK => lock = Lock::parse(&value).ok_or_else(later)?,
                SEAL => seal = Some(Seal::parse(&value).ok_or_else(later)?),
                ARCHIVED => archived = Some(Archived::parse(&value).ok_or_else(later)?),
                LINEAGE => lineage = Some(Box::new(Lineage::parse(&value).ok_or_else(later)?)),
                _ => return Err(later()),
            }
        }
        Ok(Self { headers, user, tags, storage_class, owner, acl, lock, seal, archived, lineage })
    }
}

impl Serialize for ObjectMetadata {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Self { headers, user, tags, storage_class, owner, acl, lock, seal, archived, lineage } = self;
        let whole;
        let user = if lock.is_unset() && seal.is_none() && archived.is_none() && lineage.is_none() {
            user
        } else {
            let lock = (!lock.is_unset()).then(|| (LOCK.to_owned(), lock.to_text()));
            let seal = seal.as_ref().map(|seal| (SEAL.to_owned(), seal.to_text()));
            let archived = archived.map(|state| (ARCHIVED.to_owned(), state.to_text()));
            let lineage = lineage.as_ref().map(|lineage| (LINEAGE.to_owned(), lineage.to_text()));
            whole = lock
                .into_iter()
                .chain(seal)
                .chain(archived)
                .chain(lineage)
                .chain(user.iter().cloned())
                .collect::<Vec<_>>();
            &whole
        };
        Keeping { headers, user, tags, storage_class, owner, acl }.serialize(serializer)
    }
}

impl ObjectMetadata {
    /// What a copy has that says nothing else: S3 does not take storage class, redirect, lock and encryption from the source.
    #[must_use]
    pub fn of_copy(mut self, owner: String, acl: Acl, lock: Lock) -> Self {
        self.headers.website_redirect = None;
        Self { storage_class: None, owner, acl, lock, seal: None, archived: None, lineage: None, ..self }
    }

    /// Refuses the bytes of a version that is archived and not restored.
    pub fn check_readable(&self) -> Result<(), ObjectError> {
        if self.archived.is_none_or(Archived::is_readable) {
            Ok(())
        } else {
            Err(ObjectError::Archived(self.class()))
        }
    }

    pub fn class(&self) -> StorageClass {
        StorageClass::of(self.storage_class.as_deref())
    }
}

/// One version as readers see it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VersionInfo {
    pub key: ObjectKey,
    pub version_id: VersionId,
    pub uid: VersionUid,
    pub is_latest: bool,
    pub delete_marker: bool,
    pub size: u64,
    pub etag: ETag,
    pub last_modified: Timestamp,
    pub metadata: ObjectMetadata,
    pub checksum: Option<ObjectChecksum>,
    /// CRC-64/NVME of all bytes, kept for every object whatever the client declared; `None` only for delete
    /// markers.
    pub crc64: Option<u64>,
    /// Number of parts if it was uploaded in parts.
    pub parts_count: Option<u32>,
}
