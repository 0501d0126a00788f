//! What can catch a bug, from the cheapest on.

use super::{log, nodes, state};
use ashlar_catalog::{
    command::{Command, Done, Entry, Outcome, PartitionCommand, PutVersion, Refusal},
    state::StateMachine,
};
use ashlar_kv::MemKv;
use ashlar_metadata::stamp_of_a_leader_ahead_by;
use ashlar_types::{
    BucketId, BucketName, Content, ETag, ETagPolicy, GroupId, Lock, LockMode, ObjectKey, ObjectMetadata,
    Retention, Timestamp, VersionUid, Versioning, WriteCondition,
    service::{BucketInfo, DeleteKey},
};
use std::{
    panic::{AssertUnwindSafe, catch_unwind},
    sync::Arc,
    time::Duration,
};

/// Random runs of the state machine.
const STATE_SEEDS: std::ops::RangeInclusive<u64> = 1..=4;

type Check = Box<dyn Fn() -> Result<u64, String>>;

pub(crate) struct Oracle {
    pub(crate) name: String,
    check: Check,
}

impl Oracle {
    fn new(name: impl Into<String>, check: impl Fn() -> Result<u64, String> + 'static) -> Self {
        Self { name: name.into(), check: Box::new(check) }
    }

    /// What is wrong; a panic is as good as an answer.
    pub(crate) fn ask(&self) -> Option<String> {
        match catch_unwind(AssertUnwindSafe(&self.check)) {
            Ok(Ok(_)) => None,
            Ok(Err(what)) => Some(what),
            Err(_) => Some("a panic".to_owned()),
        }
    }
}

pub(crate) fn all() -> Vec<Oracle> {
    let mut oracles = vec![Oracle::new("a lock under a leader whose clock is wrong", skewed_leader)];
    for seed in STATE_SEEDS {
        oracles.push(Oracle::new(format!("state machine, seed {seed}"), move || state::run(seed)));
    }
    oracles.push(Oracle::new("segments that are used again", log::recycling));
    oracles.push(Oracle::new("power cuts right after answers", log::power_cuts));
    oracles.push(Oracle::new("flipped bits of the log", log::damage));
    oracles.push(Oracle::new("a node under another one's address", nodes::an_address_is_no_node));
    oracles.push(Oracle::new("a device that is full for a moment", nodes::a_full_device_passes));
    oracles
}

/// Two voters of three agree about the time: the third one, which leads, is an hour ahead. It proposes to delete a version that
/// nobody may delete for half an hour.
fn skewed_leader() -> Result<u64, String> {
    let (stamp, right) = stamp_of_a_leader_ahead_by(Duration::from_secs(3_600));
    let until = right.plus(Duration::from_secs(1_800));
    let state = StateMachine::open(GroupId(1), Arc::new(MemKv::new())).map_err(|error| error.to_string())?;
    let apply = |stamp, command: PartitionCommand| -> Outcome {
        let entry = Entry { request: None, stamp, command: Command::Partition(command) };
        state.apply(&[entry], b"").expect("rows in memory").remove(0)
    };
    let bucket = BucketId(1);
    let info = BucketInfo {
        id: bucket,
        name: BucketName::parse("locked").expect("a name"),
        owner: "me".to_owned(),
        created: Timestamp(0),
        location: String::new(),
        group: GroupId(1),
        etags: ETagPolicy::default(),
        settings: ashlar_types::Revision(0),
        past: None,
    };
    let key = ObjectKey::parse("key").expect("a key");
    let retention = Some(Retention { mode: LockMode::Compliance, until });
    let put = PutVersion {
        bucket,
        key: key.clone(),
        uid: VersionUid(1),
        salt: 1,
        condition: WriteCondition::default(),
        metadata: ObjectMetadata { lock: Lock { retention, ..Lock::default() }, ..ObjectMetadata::default() },
        size: 0,
        etag: ETag::parse("e"),
        crc64: 0,
        checksum: None,
        content: Content::default(),
    };
    let made = [
        apply(right, PartitionCommand::CreateBucket { bucket: info }),
        apply(right, PartitionCommand::SetVersioning { bucket, versioning: Versioning::Enabled }),
        apply(right, PartitionCommand::PutVersion(Box::new(put))),
    ];
    let [_, _, Ok(Done::Written(written))] = made else { return Err(format!("{made:?}")) };
    let keys = vec![DeleteKey { key, version: written.version_id, condition: WriteCondition::default() }];
    let delete = PartitionCommand::DeleteVersions { bucket, keys, owner: "me".to_owned(), salt: 2 };
    match apply(stamp, delete) {
        Ok(Done::Deleted(results)) if results == [Err(Refusal::Locked)] => Ok(1),
        other => Err(format!("a version locked until {until:?} was deleted at {stamp:?}: {other:?}")),
    }
}
