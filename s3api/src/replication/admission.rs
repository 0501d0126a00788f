//! Admits a replica as the PUT, DELETE, tagging and locking that it amounts to, from this cluster or another.

use super::plain;
use crate::{
    access::{Bucket, Decision, Origin, Request, RequestTags},
    action::Action,
    error::{ErrorCode, S3Error, S3Result, denied},
    headers::{self, metadata, tagging},
    policy::Known,
    settings::{MFA_DELETE, requires_mfa},
    table::Operation,
};
use ashlar_types::{
    Lock, LockMode, NamedKey, ObjectMetadata, Retention, RetentionPeriod, SealWith, Timestamp, VersionId,
    VersionInfo,
    lineage::Changed,
    replication::{Encryption, Envelope, Grants, Message, Replica},
};
use http::{HeaderMap, header};
use std::time::Duration;

/// As for signatures. Later writes of a key are dated after its newest version.
const CLOCK_SKEW_MAX: Duration = Duration::from_mins(15);
const CUSTOMER_ALGORITHM: &str = "x-amz-server-side-encryption-customer-algorithm";

/// What a destination allows the sender of one message, and what it adds to replicas. Only admission makes one.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Terms {
    pub grants: Grants,
    /// If the replica's named key is unknown here, it may get the bucket's default encryption instead.
    pub may_change_key: bool,
    pub takes_customer_keys: bool,
    pub has_object_lock: bool,
    pub has_foreign_ids: bool,
    pub has_mfa_delete: bool,
    pub period: Option<RetentionPeriod>,
    pub seal: Option<SealWith>,
}

/// Refuses the time of a version from another store if it is in the future.
pub fn check_time(time: Timestamp, now: Timestamp) -> S3Result<()> {
    if time <= now.plus(CLOCK_SKEW_MAX) {
        return Ok(());
    }
    Err(S3Error::new(ErrorCode::InvalidRequest)
        .message("The version is dated more than 15 minutes in the future; check the clocks of both stores."))
}

/// The version whose tags a message would change or delete, if it exists. Its admission then needs that version.
pub fn retagged(message: &Message) -> Option<VersionId> {
    if let Message::Delete(replica, _) = message {
        return Some(replica.origin.version_id);
    }
    let (Message::Offer(replica) | Message::Put(replica, _)) = message else { return None };
    (!replica.changeable.tags.is_empty() || replica.changeable.changed.tags.0 > 0)
        .then_some(replica.origin.version_id)
}

/// Without a request, the sender is an operator, who needs no rights. Removes tags that the bucket does not take.
pub(crate) fn admit(
    bucket: &Bucket,
    request: Option<&Request<'_>>,
    (message, envelope): (&mut Message, Option<&Envelope>),
    existing: Option<&VersionInfo>,
    now: Timestamp,
) -> S3Result<Terms> {
    let mut grants = Grants { shorten_governance: true, lift_hold: true };
    let mut may_change_key = true;
    let is_of_pair = envelope.is_some_and(|envelope| envelope.details.is_of_pair);
    if is_of_pair && !request.is_some_and(Request::is_of_pair) {
        return Err(
            denied().message("The bucket is not paired, or the key is not an unrestricted key of root.")
        );
    }
    let (request, is_delete) = (request.filter(|_| !is_of_pair), matches!(message, Message::Delete(..)));
    match message {
        // It would be authorised as a delete, and stored as an object.
        Message::Put(replica, _) | Message::Begin(replica) if replica.is_delete_marker => {
            return Err(S3Error::new(ErrorCode::InvalidRequest).message("A delete marker has no bytes."));
        }
        Message::Offer(replica)
        | Message::Put(replica, _)
        | Message::Begin(replica)
        | Message::Delete(replica, _) => {
            check_limits(replica, now)?;
            envelope.map_or(Ok(()), |envelope| check_envelope(envelope, replica, now))?;
            if let Some(request) = request {
                if request.denies(Action::ReplicateTags) {
                    (replica.changeable.tags, replica.changeable.changed.tags) = Default::default();
                }
                grants = check_rights(request, replica, &replica.encryption, existing)?;
                if let Some(until) = envelope.and_then(|envelope| envelope.then) {
                    let mut later = replica.clone();
                    later.changeable.retention = Some(Retention { mode: LockMode::Governance, until });
                    check_rights(request, &later, &later.encryption, existing)?;
                }
                if is_delete {
                    check_delete(request, replica, existing)?;
                }
                if let Encryption::Named { .. } = replica.encryption {
                    may_change_key = check_rights(request, replica, &Encryption::Store, existing).is_ok();
                }
            }
        }
        // Conditions on the new object were checked when its upload began.
        Message::Probe { .. }
        | Message::Part(..)
        | Message::Complete(..)
        | Message::Abort(_)
        | Message::Describe(_) => {
            if let Some(request) = request {
                let request = Request { origin: Origin::Unknown, tags: RequestTags::InBody, ..*request };
                let may_put = request.decide(Action::PutObject, None) != Decision::Denied;
                require(&request, Action::ReplicateObject, Action::PutObject, may_put)?;
            }
        }
    }
    let lock = bucket.settings.object_lock();
    Ok(Terms {
        grants,
        may_change_key,
        takes_customer_keys: is_of_pair || !bucket.settings.blocks_customer_keys(),
        has_object_lock: lock.is_some(),
        has_foreign_ids: bucket.settings.has_foreign_ids(),
        has_mfa_delete: requires_mfa(bucket.settings.document(MFA_DELETE)),
        // The other site has applied the same default, if the version is not older than that.
        period: lock.filter(|_| !is_of_pair).and_then(|lock| lock.period(now)),
        seal: bucket.settings.encryption().cloned(),
    })
}

fn check_limits(replica: &Replica, now: Timestamp) -> S3Result<()> {
    let Changed { tags, retention, legal_hold } = replica.changeable.changed;
    check_time(replica.origin.time.max(tags).max(retention).max(legal_hold), now)?;
    let mut tags = Vec::new();
    for (key, value) in replica.changeable.tags.iter().cloned() {
        tagging::add(&mut tags, key, value, tagging::Tagged::Object)?;
    }
    metadata::check_stored(&replica.headers, &replica.user)
}

fn check_envelope(envelope: &Envelope, replica: &Replica, now: Timestamp) -> S3Result<()> {
    let Envelope { details, then, access, .. } = envelope;
    let retention = replica.changeable.retention.filter(|kept| kept.mode == LockMode::Compliance);
    let is_valid = then.is_none_or(|then| retention.is_some_and(|kept| kept.until < then))
        && details.expired.is_none_or(|(time, _)| replica.is_delete_marker && time <= replica.origin.time)
        && (details.is_of_pair
            || access.is_none() && details.expired.is_none() && details.access_changed.0 == 0);
    if !is_valid {
        return Err(S3Error::new(ErrorCode::InvalidRequest).message("The envelope does not fit its message."));
    }
    check_time(details.governance_changed.max(details.access_changed), now)
}

/// No right to replicate implies this one, so that a source cannot destroy a backup that only takes its versions.
fn check_delete(sent: &Request<'_>, replica: &Replica, existing: Option<&VersionInfo>) -> S3Result<()> {
    let version = replica.origin.version_id.to_string();
    let request = Request { operation: Operation::DeleteObject, version: Some(&version), ..*sent };
    let lacks = |action: &Action| request.decide(*action, existing) != Decision::Allowed;
    [Action::ReplicateDelete, Action::DeleteObjectVersion].into_iter().find(lacks).map_or(Ok(()), |action| {
        Err(denied().message(format!(
            "the user {} needs {} on the destination",
            sent.identity.user.id,
            action.name()
        )))
    })
}

fn require(request: &Request<'_>, action: Action, ordinary: Action, may_ordinary: bool) -> S3Result<()> {
    let (user, name) = (&request.identity.user.id, action.name());
    if request.decide(action, None) != Decision::Allowed {
        Err(denied().message(format!("the user {user} needs {name} on the destination")))
    } else if may_ordinary || request.is_granted_by_name(action, ordinary) {
        Ok(())
    } else {
        Err(denied().message(format!(
            "the user {user} needs {} on the destination, or a policy that allows {name} by name",
            ordinary.name()
        )))
    }
}

/// The rights to store a version or a delete marker, apart from its tags and its lock.
pub(crate) fn check_store(request: &Request<'_>, is_delete_marker: bool) -> S3Result<()> {
    use Action::*;
    let (action, ordinary) =
        if is_delete_marker { (ReplicateDelete, DeleteObject) } else { (ReplicateObject, PutObject) };
    if is_delete_marker
        && request.is_granted_by_name(ReplicateObject, ordinary)
        && !request.denies(action)
        && !request.denies(ordinary)
    {
        return Ok(());
    }
    require(request, action, ordinary, request.decide(ordinary, None) == Decision::Allowed)
}

fn check_rights(
    sent: &Request<'_>,
    replica: &Replica,
    encryption: &Encryption,
    existing: Option<&VersionInfo>,
) -> S3Result<Grants> {
    use Action::*;
    let (headers, wanted) = (headers_of_put(sent, replica, encryption), &replica.changeable);
    let version = replica.origin.version_id.to_string();
    let request = Request {
        operation: Operation::PutObject,
        headers: &headers,
        tags: RequestTags::Are(&wanted.tags),
        version: Some(&version),
        key_is_free: existing.is_none(),
        ..*sent
    };
    let may = |action| request.decide(action, existing) == Decision::Allowed;
    let is_waived = |action| {
        request.is_granted_by_name(ReplicateObject, action)
            || matches!(action, PutObjectTagging | PutObjectVersionTagging)
                && request.is_granted_by_name(ReplicateTags, action)
    };
    // An ACL lets a writer replace only their own objects, and the key was not looked up.
    check_store(&Request { key_is_free: false, ..request }, replica.is_delete_marker)?;
    // A message can change a version that exists, so the Denies for versions apply too.
    let Changed { tags, retention, legal_hold } = wanted.changed;
    let retags =
        existing.is_some_and(|existing| !existing.is_latest && existing.metadata.tags != wanted.tags);
    let changes: [(bool, &[Action]); 5] = [
        (!wanted.tags.is_empty(), &[PutObjectTagging, PutObjectVersionTagging]),
        (
            wanted.tags.is_empty() && tags.0 > 0,
            &[PutObjectTagging, PutObjectVersionTagging, DeleteObjectTagging, DeleteObjectVersionTagging],
        ),
        (retags && !request.denies(ReplicateTags), &[PutObjectVersionTagging]),
        (wanted.retention.is_some() || retention.0 > 0, &[PutObjectRetention]),
        (wanted.legal_hold.is_some() || legal_hold.0 > 0, &[PutObjectLegalHold]),
    ];
    for (_, actions) in changes.into_iter().filter(|(is_wanted, _)| *is_wanted) {
        let lacking = actions.first().filter(|action| !may(**action) && !is_waived(**action));
        if let Some(action) =
            lacking.or_else(|| actions.iter().find(|action| request.denial(**action, existing) != Known::No))
        {
            return Err(denied().message(format!(
                "the user {} needs {} on the destination",
                sent.identity.user.id,
                action.name()
            )));
        }
    }
    Ok(Grants { shorten_governance: may(BypassGovernanceRetention), lift_hold: may(PutObjectLegalHold) })
}

/// The headers that conditions would see in a PUT of this version. Those of the message itself store nothing.
fn headers_of_put(sent: &Request<'_>, replica: &Replica, encryption: &Encryption) -> HeaderMap {
    let lock = Lock { retention: replica.changeable.retention, ..Lock::default() };
    let stored = ObjectMetadata { headers: replica.headers.clone(), lock, ..ObjectMetadata::default() };
    let mut put = plain::headers(&stored, replica.storage_class.as_deref(), None, Timestamp(0));
    replica.changeable.legal_hold.into_iter().for_each(|is_on| headers::lock::show_hold(is_on, &mut put));
    let default = sent.bucket.and_then(|bucket| bucket.settings.encryption());
    let encryption: &[(&'static str, &str)] = match (encryption, default) {
        (Encryption::Named { id, .. }, _)
        | (Encryption::None | Encryption::Store, Some(SealWith::Named(NamedKey { id, .. }))) => {
            &[(headers::encryption::METHOD, "aws:kms"), (headers::encryption::KEY_ID, id)]
        }
        (Encryption::Store, _) | (Encryption::None, Some(SealWith::Store)) => {
            &[(headers::encryption::METHOD, "AES256")]
        }
        (Encryption::None, _) => &[],
        (Encryption::Customer(_), _) => &[(CUSTOMER_ALGORITHM, "AES256")],
    };
    put.extend(encryption.iter().filter_map(|(name, value)| {
        Some((header::HeaderName::from_static(name), header::HeaderValue::from_bytes(value.as_bytes()).ok()?))
    }));
    put.extend(
        [header::USER_AGENT, header::REFERER]
            .into_iter()
            .filter_map(|name| Some((name.clone(), sent.headers.get(name)?.clone()))),
    );
    put
}
