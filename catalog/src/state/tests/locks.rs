//! Object lock: nothing that a request can do deletes a version before its time.

use super::fixture::{BUCKET, Group, completion, inline, key, metadata, written};
use crate::{
    command::{BeginUpload, ChangeVersion, Done, Outcome, PartitionCommand, Refusal, WrittenVersion},
    query::VersionAnswer,
};
use ashlar_types::{
    Bypass, Lock, LockMode, Retention, RetentionPeriod, Timestamp, VersionId, Versioning, WriteCondition,
    service::{DeleteKey, Deleted, ObjectChange},
};
use proptest::prelude::*;
use std::collections::BTreeMap;

const DAY: u64 = 86_400_000;

fn retention(mode: LockMode, until: u64) -> Option<Retention> {
    Some(Retention { mode, until: Timestamp(until) })
}

fn put(group: &mut Group, lock: Lock) -> Result<WrittenVersion, Refusal> {
    let mut put = group.put_command("a", inline(b"small"), WriteCondition::default());
    put.metadata.lock = lock;
    written(group.run(PartitionCommand::PutVersion(Box::new(put))))
}

fn delete(group: &mut Group, version: Option<VersionId>, bypass: Bypass) -> Result<Deleted, Refusal> {
    let keys = vec![DeleteKey { key: key("a"), version, condition: WriteCondition::default() }];
    let (bucket, owner, salt) = (BUCKET, "me".to_owned(), u128::from(group.fresh()) << 64);
    let command = match bypass {
        Bypass::Nothing => PartitionCommand::DeleteVersions { bucket, keys, owner, salt },
        Bypass::Governance => PartitionCommand::DeleteBypassing { bucket, keys, owner, salt },
    };
    let Done::Deleted(mut results) = group.run(command)? else { panic!("another answer") };
    results.remove(0)
}

fn change(group: &mut Group, version: VersionId, change: ObjectChange) -> Outcome {
    let change = ChangeVersion { bucket: BUCKET, key: key("a"), version: Some(version), seen: None, change };
    group.run(PartitionCommand::ChangeVersion(Box::new(change)))
}

fn lock_of(group: &Group, version: Option<VersionId>) -> Option<Lock> {
    match group.get("a", version) {
        VersionAnswer::Found { info, .. } if !info.delete_marker => Some(info.metadata.lock),
        _ => None,
    }
}

fn locked() -> Group {
    let mut group = Group::new(Versioning::Enabled);
    group.raise();
    group
}

#[test]
fn a_bucket_s_period_counts_from_the_commit() {
    let mut group = locked();
    let period = Some(RetentionPeriod { mode: LockMode::Compliance, millis: DAY });
    let lock = Lock { period, ..Lock::default() };
    let put = put(&mut group, lock).unwrap();
    let kept =
        Lock { retention: retention(LockMode::Compliance, put.last_modified.0 + DAY), ..Lock::default() };
    assert_eq!(lock_of(&group, put.version_id), Some(kept));

    let create = crate::command::CreateUpload {
        bucket: BUCKET,
        key: key("a"),
        uid: ashlar_types::VersionUid(9),
        salt: 9,
        metadata: ashlar_types::ObjectMetadata { lock, ..metadata() },
        checksum: None,
        condition: WriteCondition::default(),
    };
    let begin = PartitionCommand::BeginUpload(Box::new(BeginUpload { create, initiator: "me".into() }));
    let Done::Upload(upload) = group.run(begin).unwrap() else { panic!("another answer") };
    group.now += 5 * DAY;
    let etag = group.put_part("a", upload.upload, 1, inline(b"part")).unwrap();
    let done = group.complete(completion("a", upload.upload, &[(1, etag)])).unwrap();
    let kept = retention(LockMode::Compliance, done.last_modified.0 + DAY);
    assert_eq!(lock_of(&group, done.version_id).unwrap().retention, kept);
}

#[test]
fn a_retention_that_is_over_is_refused() {
    let mut group = locked();
    let over = Lock { retention: retention(LockMode::Governance, group.now), ..Lock::default() };
    assert_eq!(put(&mut group, over), Err(Refusal::RetentionInPast));
    let version = put(&mut group, Lock::default()).unwrap().version_id.unwrap();
    let over = ObjectChange::Retention { retention: over.retention, bypass: Bypass::Governance };
    assert_eq!(change(&mut group, version, over), Err(Refusal::RetentionInPast));
}

#[test]
fn a_null_version_that_is_locked_is_not_replaced() {
    let mut group = Group::new(Versioning::Suspended);
    group.raise();
    let until = group.now + DAY;
    put(&mut group, Lock { retention: retention(LockMode::Governance, until), ..Lock::default() }).unwrap();
    assert_eq!(put(&mut group, Lock::default()), Err(Refusal::Locked));
    assert_eq!(delete(&mut group, None, Bypass::Governance), Err(Refusal::Locked), "by a delete marker");
    group.now = until;
    put(&mut group, Lock::default()).unwrap();
}

#[derive(Clone, Debug)]
enum Step {
    Put(Lock),
    Delete { which: usize, bypass: Bypass },
    DeleteLatest,
    Retain { which: usize, retention: Option<Retention>, bypass: Bypass },
    Hold { which: usize, on: bool },
    Wait(u64),
    Suspend(bool),
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let mode = prop_oneof![Just(LockMode::Governance), Just(LockMode::Compliance)];
    let retention = proptest::option::of((mode, 1..40u64))
        .prop_map(|kept| kept.map(|(mode, until)| Retention { mode, until: Timestamp(1_000 + until * 10) }));
    let bypass = prop_oneof![Just(Bypass::Nothing), Just(Bypass::Governance)];
    let lock = (retention.clone(), proptest::option::of(any::<bool>()))
        .prop_map(|(retention, legal_hold)| Lock { retention, legal_hold, ..Lock::default() });
    let step = prop_oneof![
        4 => lock.prop_map(Step::Put),
        5 => (0..5usize, bypass.clone()).prop_map(|(which, bypass)| Step::Delete { which, bypass }),
        1 => Just(Step::DeleteLatest),
        3 => (0..5usize, retention, bypass)
            .prop_map(|(which, retention, bypass)| Step::Retain { which, retention, bypass }),
        2 => (0..5usize, any::<bool>()).prop_map(|(which, on)| Step::Hold { which, on }),
        2 => (1..60u64).prop_map(Step::Wait),
        1 => any::<bool>().prop_map(Step::Suspend),
    ];
    proptest::collection::vec(step, 1..40)
}

/// A legal hold lasts until lifted; COMPLIANCE until its date; GOVERNANCE too, unless the caller bypasses it.
fn is_held(lock: &Lock, now: u64, bypass: Bypass) -> bool {
    let kept = match lock.retention {
        Some(Retention { mode: LockMode::Compliance, until }) => now < until.0,
        Some(Retention { mode: LockMode::Governance, until }) => now < until.0 && bypass == Bypass::Nothing,
        None => false,
    };
    kept || lock.legal_hold.unwrap_or(false)
}

proptest! {
    #[test]
    fn versions_stay_as_long_as_they_are_held_and_no_longer(steps in steps()) {
        let mut group = locked();
        // What is there, with its lock.
        let mut known: BTreeMap<String, (VersionId, Lock)> = BTreeMap::new();
        for step in steps {
            let pick = |which: usize| known.values().nth(which % known.len().max(1)).copied();
            match step {
                Step::Put(lock) => {
                    if let Ok(done) = put(&mut group, lock) {
                        let id = done.version_id.unwrap();
                        known.insert(id.to_string(), (id, lock));
                    }
                }
                Step::Delete { which, bypass } => {
                    let Some((id, lock)) = pick(which) else { continue };
                    let deleted = delete(&mut group, Some(id), bypass).is_ok();
                    prop_assert_eq!(deleted, !is_held(&lock, group.now, bypass), "{:?}", lock);
                    if deleted {
                        known.remove(&id.to_string());
                    }
                }
                Step::DeleteLatest => {
                    if delete(&mut group, None, Bypass::Governance).is_ok() {
                        let null = known.get("null").copied();
                        if null.is_some_and(|(_, lock)| lock_of(&group, Some(VersionId::Null)) != Some(lock)) {
                            prop_assert!(!is_held(&null.unwrap().1, group.now, Bypass::Nothing));
                            known.remove("null");
                        }
                    }
                }
                Step::Retain { which, retention, bypass } => {
                    let Some((id, lock)) = pick(which) else { continue };
                    if change(&mut group, id, ObjectChange::Retention { retention, bypass }).is_ok() {
                        let sooner = !is_held(&Lock { retention, ..Lock::default() }, group.now, Bypass::Nothing)
                            || retention.zip(lock.retention).is_some_and(|(new, old)| new.until < old.until);
                        let held = is_held(&Lock { legal_hold: None, ..lock }, group.now, bypass);
                        prop_assert!(!(sooner && held), "{:?} became {:?}", lock.retention, retention);
                        known.get_mut(&id.to_string()).unwrap().1.retention = retention;
                    }
                }
                Step::Hold { which, on } => {
                    let Some((id, _)) = pick(which) else { continue };
                    change(&mut group, id, ObjectChange::LegalHold(on)).unwrap();
                    known.get_mut(&id.to_string()).unwrap().1.legal_hold = Some(on);
                }
                Step::Wait(millis) => group.now += millis,
                Step::Suspend(suspended) => {
                    let versioning = if suspended { Versioning::Suspended } else { Versioning::Enabled };
                    group.set_versioning(versioning);
                }
            }
            for (id, lock) in known.values() {
                prop_assert_eq!(lock_of(&group, Some(*id)), Some(*lock), "{}", id);
            }
        }
    }
}
