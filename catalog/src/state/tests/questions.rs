//! Typed questions against a real state machine: each one is answered with its own type.

use super::fixture::{BUCKET, GROUP, Group, key};
use crate::{
    Ask, MetadataApi, MetadataError,
    ask::{self, Question},
    command::{Command, Outcome, Transfer, TransferKind},
    query::{Aging, Answer, ContentWanted, Query, VersionAnswer},
};
use ashlar_placement::ClusterMap;
use ashlar_runtime::task::schedule::wait_for;
use ashlar_types::{
    BlobId, BucketId, BucketName, ChunkId, GroupId, ListQuery, PgId, RequestId, ShardOwner, Timestamp,
    UploadQuery, VersionQuery, Versioning,
};
use async_trait::async_trait;
use std::{sync::Arc, time::Duration};

const DEADLINE: Duration = Duration::from_secs(1);

/// A system group and a partition group that answer queries and take no commands.
struct Groups {
    system: Group,
    partition: Group,
}

#[async_trait]
impl MetadataApi for Groups {
    fn map(&self) -> Arc<ClusterMap> {
        unreachable!("a question needs no map")
    }

    async fn begin(&self, _: GroupId) -> Result<RequestId, MetadataError> {
        unreachable!("a question begins no request")
    }

    async fn propose(
        &self,
        _: GroupId,
        _: Option<RequestId>,
        _: Command,
        _: Duration,
    ) -> Result<Outcome, MetadataError> {
        unreachable!("a question proposes nothing")
    }

    async fn query(&self, group: GroupId, query: Query, _: Duration) -> Result<Answer, MetadataError> {
        let group = if group == GroupId::SYSTEM { &self.system } else { &self.partition };
        Ok(group.query(query))
    }
}

impl Groups {
    fn new() -> Self {
        Self { system: Group::empty(GroupId::SYSTEM), partition: Group::new(Versioning::Unversioned) }
    }

    fn try_partition<Q: Question>(&self, question: Q) -> Result<Q::Answer, MetadataError> {
        wait_for(self.ask(GROUP, question, DEADLINE))
    }

    #[track_caller]
    fn partition<Q: Question>(&self, question: Q) -> Q::Answer {
        self.try_partition(question).unwrap()
    }

    #[track_caller]
    fn system<Q: Question>(&self, question: Q) -> Q::Answer {
        wait_for((self as &dyn MetadataApi).ask_local(question, DEADLINE)).unwrap()
    }
}

#[test]
fn every_question_to_the_system_group_gets_its_own_answer() {
    let groups = Groups::new();
    assert_eq!(groups.system(ask::Map), None);
    assert!(groups.system(ask::Settings).is_empty());
    assert_eq!(groups.system(ask::Bucket { name: BucketName::parse("bucket").unwrap() }), None);
    assert!(groups.system(ask::Buckets { owner: "me".into() }).is_empty());
    assert!(groups.system(ask::BucketRows).is_empty());
    assert_eq!(groups.system(ask::BucketById { bucket: BUCKET }), None);
    let page = ask::BucketPage { owner: "me".into(), prefix: String::new(), after: String::new(), limit: 1 };
    assert!(groups.system(page).is_empty());
    assert_eq!(groups.system(ask::BucketSettings { bucket: BUCKET }), None);
    assert_eq!(groups.system(ask::AccessKey { id: "key".into() }), None);
    assert_eq!(groups.system(ask::User { id: "me".into() }), None);
    assert!(groups.system(ask::Users).is_empty());
    assert!(groups.system(ask::Policies).is_empty());
}

#[test]
fn every_question_about_a_bucket_gets_its_own_answer() {
    let (mut groups, bucket) = (Groups::new(), BUCKET);
    groups.partition.put("k");
    let upload = groups.partition.create_upload("u");
    assert!(!groups.partition(ask::BucketState { bucket }).unwrap().sealed);
    assert_eq!(groups.partition(ask::BucketStats { bucket }).counters.objects, 1);
    assert_eq!(groups.partition(ask::Counters { bucket }).uploads, 1);
    assert!(groups.partition(ask::SealedBuckets).is_empty());
    let version = ask::Version { bucket, key: key("k"), version: None, content: ContentWanted::No };
    assert!(matches!(*groups.partition(version), VersionAnswer::Found { .. }));
    let query = ListQuery { max_entries: 10, ..ListQuery::default() };
    assert_eq!(groups.partition(ask::List { bucket, query }).entries.len(), 1);
    let query = VersionQuery { max_entries: 10, ..VersionQuery::default() };
    assert_eq!(groups.partition(ask::Versions { bucket, query }).entries.len(), 1);
    let query = UploadQuery { max_entries: 10, ..UploadQuery::default() };
    assert_eq!(groups.partition(ask::Uploads { bucket, query }).uploads.len(), 1);
    assert_eq!(groups.partition(ask::Upload { bucket, key: key("u"), upload }).unwrap().upload, upload);
    assert_eq!(groups.partition(ask::Initiator { bucket, key: key("k"), upload }), None);
    let parts = ask::Parts { bucket, key: key("u"), upload, after: 0, limit: 10 };
    assert!(groups.partition(parts).unwrap().parts.is_empty());
}

#[test]
fn every_question_about_background_work_gets_its_own_answer() {
    let mut groups = Groups::new();
    groups.partition.raise();
    groups.partition.put("k");
    let upload = groups.partition.create_upload("u");
    let VersionAnswer::Found { sequence, .. } = groups.partition.get("k", None) else { panic!("no version") };
    let (bucket, pg, end, limit) = (BUCKET, PgId(0), Timestamp(u64::MAX), 10);
    assert_eq!(groups.partition(ask::GroupState), groups.partition.state.group_state());
    assert_eq!(groups.partition(ask::Work).garbage_rows, 0);
    assert!(groups.partition(ask::Garbage { before: end, limit }).is_empty());
    assert!(groups.partition(ask::GarbageAfter { before: end, after: None, limit }).rows.is_empty());
    assert_eq!(groups.partition(ask::GarbageSize).unwrap_or_default().values().sum::<u64>(), 0);
    assert!(groups.partition(ask::Repairs { after: None, limit }).is_empty());
    assert!(groups.partition(ask::RepairsByReason { after: None, limit }).is_empty());
    assert_eq!(Answer::Walk(groups.partition(ask::Walk)), groups.partition.query(Query::Walk));
    assert!(groups.partition(ask::Reverse { pg, after: None, limit }).is_empty());
    let (owner, chunk) = (ShardOwner::Part { upload, part_number: 1 }, ChunkId { blob: BlobId(1), index: 0 });
    assert_eq!(groups.partition(ask::Chunk { bucket, key: key("u"), owner, chunk }), None);
    assert_eq!(groups.partition(ask::Fence { pg }), None);
    assert!(groups.partition(ask::Due { limit }).is_empty());
    assert!(groups.partition(ask::Ages { bucket }).is_some());
    let aged = Aging { awaited: false, from: Timestamp(0), until: end, after: None };
    assert_eq!(groups.partition(ask::Aged { bucket, aged, limit }).next, None);
    let versions = groups.partition(ask::KeyVersions { bucket, keys: vec![key("k")], before: None });
    assert_eq!(versions[0].versions[0].sequence, sequence);
    let kind = TransferKind::Transition;
    assert!(groups.partition(ask::Transfers { kind, until: end, after: None, limit }).is_empty());
    let transfer = Transfer { kind, due: Timestamp(0), bucket, key: key("k"), sequence };
    assert!(groups.partition(ask::Transferred(transfer)).entries.is_empty());
}

#[test]
fn an_unknown_bucket_and_a_wrong_answer_are_different_errors() {
    let groups = Groups::new();
    let unknown = ask::Counters { bucket: BucketId(BUCKET.0 + 1) };
    assert_eq!(groups.try_partition(unknown), Err(MetadataError::NoSuchBucket));
    let answer = groups.partition.query(Query::GroupState);
    assert_eq!(ask::Work::unpack(answer), Err(MetadataError::WrongAnswer));
}
