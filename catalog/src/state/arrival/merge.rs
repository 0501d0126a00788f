//! Merges the changes that two sites have made to one version. The result does not depend on their order.
//!
//! The later change wins for tags, legal holds, ACLs and GOVERNANCE retentions. The greater value breaks a tie.
//! COMPLIANCE is merged apart: the longer one wins, and a still longer GOVERNANCE applies after it.

use crate::{
    encoding::encode,
    replication::Offer,
    state::apply::Apply,
    tables::record::{VersionBody, VersionRecord},
};
use ashlar_types::{
    Bypass, Lock,
    LockMode::{Compliance, Governance},
    ObjectMetadata, Retention, Timestamp,
    lineage::{Changed, Details, Lineage},
    replication::Envelope,
};

/// The last change of the GOVERNANCE retention, and its end.
fn governance(lock: &Lock, changed: Changed, details: &Details) -> (Timestamp, Option<Timestamp>) {
    (
        if lock.until(Compliance).is_some() { details.governance_changed } else { changed.retention },
        lock.until(Governance),
    )
}

impl VersionRecord {
    /// Keeps the date of the GOVERNANCE retention when a client sets a COMPLIANCE one, unless that shortens it.
    pub(in crate::state) fn date_governance(&mut self, before: &Lock, now: Timestamp) {
        let Some((mut lineage, lock)) = self.lineage().zip(self.object().map(|object| object.metadata.lock))
        else {
            return;
        };
        let (changed, until) = governance(before, lineage.changed, &lineage.details);
        lineage.details.governance_changed = match lock.until(Compliance) {
            None => Timestamp(0),
            compliance if until > lock.then.max(compliance) => {
                now.max(Timestamp(changed.0.saturating_add(1)))
            }
            Some(_) => changed,
        };
        self.set_lineage(&lineage);
    }
}

impl Apply<'_> {
    pub(super) fn merge(&self, version: &mut VersionRecord, offer: &Offer, envelope: &Envelope) {
        let (mut lineage, other) = (version.lineage().unwrap_or_default(), &offer.changeable);
        let VersionBody::Object(object) = &mut version.body else { return };
        let ObjectMetadata { tags, lock, owner, acl, .. } = &mut object.metadata;
        if let Some(access) = &envelope.access
            && (envelope.details.access_changed, encode(access))
                > (lineage.access_changed(), encode(&(&owner, &acl)))
        {
            (lineage.details.access_changed, (*owner, *acl)) =
                (envelope.details.access_changed, access.clone());
        }
        if self.verifies() {
            merge_retention(lock, &mut lineage, (offer, envelope), self.now());
        } else {
            merge_retention_at_level_5(lock, &mut lineage.changed, offer, self.now());
        }
        let changed = &mut lineage.changed;
        if (other.changed.tags, &other.tags) > (changed.tags, tags) {
            (changed.tags, *tags) = (other.changed.tags, other.tags.clone());
        }
        let is_later = (other.changed.legal_hold, other.legal_hold) > (changed.legal_hold, lock.legal_hold);
        if is_later
            && (offer.grants.lift_hold || lock.legal_hold != Some(true) || other.legal_hold == Some(true))
        {
            (changed.legal_hold, lock.legal_hold) = (other.changed.legal_hold, other.legal_hold);
        }
        version.set_lineage(&lineage);
    }
}

fn merge_retention(
    lock: &mut Lock,
    lineage: &mut Lineage,
    (offer, envelope): (&Offer, &Envelope),
    now: Timestamp,
) {
    let other = Lock { retention: offer.changeable.retention, then: envelope.then, ..Lock::default() };
    let sides = [(*lock, lineage.changed), (other, offer.changeable.changed)];
    let latest = lineage.changed.retention.max(offer.changeable.changed.retention);
    // One that has ended may have been replaced since.
    let counts = |(lock, changed): &(Lock, Changed)| {
        lock.until(Compliance).filter(|until| *until > now || changed.retention == latest)
    };
    let compliance = sides.iter().filter_map(counts).max();
    let own = governance(lock, lineage.changed, &lineage.details);
    let sent = governance(&other, offer.changeable.changed, &envelope.details);
    let is_allowed = offer.grants.shorten_governance || own.1 <= sent.1.max(compliance).max(Some(now));
    let (changed, until) = if is_allowed { own.max(sent) } else { own };
    let retention = |mode| move |until| Retention { mode, until };
    lock.retention = compliance.map(retention(Compliance)).or(until.map(retention(Governance)));
    lock.then = until.filter(|until| compliance.is_some_and(|compliance| compliance < *until));
    (lineage.changed.retention, lineage.details.governance_changed) =
        if compliance.is_some() { (latest, changed) } else { (changed, Timestamp(0)) };
}

/// The merge that replicas of release dd5d760 apply too.
fn merge_retention_at_level_5(lock: &mut Lock, changed: &mut Changed, offer: &Offer, now: Timestamp) {
    let other = &offer.changeable;
    let strength = |retention: Option<Retention>| retention.map(|kept| (kept.mode == Compliance, kept.until));
    let (own, sent) = (strength(lock.retention), strength(other.retention));
    let is_later = (other.changed.retention, sent) > (changed.retention, own);
    let grows = own.zip(sent).is_some_and(|(own, sent)| sent.0 >= own.0 && sent.1 >= own.1);
    let bypass = if offer.grants.shorten_governance { Bypass::Governance } else { Bypass::Nothing };
    let is_binding = other.retention.is_some_and(|kept| kept.mode == Compliance) && grows;
    if is_binding || is_later && (grows || lock.may_become(other.retention, now, bypass)) {
        (changed.retention, lock.retention) =
            (changed.retention.max(other.changed.retention), other.retention);
    }
}
