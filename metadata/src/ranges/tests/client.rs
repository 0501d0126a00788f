//! A gateway with a router of its own.

use super::groups::{BUCKET, GROUPS, Groups, HOME};
use crate::ranges::{RangeError, Router, SplitBucket};
use ashlar_catalog::{
    Ask, MetadataApi, ask,
    command::{Command, CreateUpload, Outcome, PartitionCommand, PutVersion},
    query::{Answer, Counters, Query},
    ranges::{HomeCommand, KeySpan, Move},
};
use ashlar_runtime::Env;
use ashlar_types::{
    ETag, GroupId, ListEntry, ListQuery, ObjectKey, UploadQuery, VersionQuery, VersionUid, service::DeleteKey,
};
use std::{sync::Arc, time::Duration};

pub(super) const DEADLINE: Duration = Duration::from_secs(60);
pub(super) const KEYS: [&str; 10] = ["a", "a\0", "a/1", "a/2", "a/x/1", "a/x/2", "b", "c/1", "c/2", "d"];

pub(super) fn key(name: &str) -> ObjectKey {
    ObjectKey::parse(name).unwrap()
}

pub(super) fn put(name: &str, number: usize) -> PartitionCommand {
    PartitionCommand::PutVersion(Box::new(PutVersion {
        bucket: BUCKET,
        key: key(name),
        uid: VersionUid(number as u128),
        salt: 0,
        condition: Default::default(),
        metadata: Default::default(),
        size: 0,
        etag: ETag::parse("e"),
        crc64: 0,
        checksum: None,
        content: Default::default(),
    }))
}

pub(super) fn upload(name: &str, number: usize) -> PartitionCommand {
    let (uid, metadata, condition) = Default::default();
    let create = CreateUpload {
        bucket: BUCKET,
        key: key(name),
        uid,
        salt: number as u128,
        metadata,
        checksum: None,
        condition,
    };
    PartitionCommand::CreateUpload(Box::new(create))
}

pub(super) fn delete(names: &[&str]) -> PartitionCommand {
    let keys =
        names.iter().map(|name| DeleteKey { key: key(name), version: None, condition: Default::default() });
    PartitionCommand::DeleteVersions { bucket: BUCKET, keys: keys.collect(), owner: "me".into(), salt: 0 }
}

pub(super) struct Client {
    pub(super) groups: Arc<Groups>,
    pub(super) router: Arc<Router>,
}

impl Client {
    pub(super) fn of(groups: &Arc<Groups>) -> Self {
        Self { groups: Arc::clone(groups), router: Router::new(groups.clone(), Env::real()) }
    }

    pub(super) fn ranges(&self) -> SplitBucket<'_> {
        self.router.bucket(HOME, BUCKET, DEADLINE)
    }

    pub(super) async fn run(&self, command: PartitionCommand) -> Outcome {
        let request = self.router.begin(HOME).await.unwrap();
        self.router.propose(HOME, Some(request), Command::Partition(command), DEADLINE).await.unwrap()
    }

    pub(super) async fn counters(&self) -> Counters {
        self.router.ask(HOME, ask::Counters { bucket: BUCKET }, DEADLINE).await.unwrap()
    }

    /// The pages of all three listings, without what differs between two clusters.
    pub(super) async fn pages(&self, prefix: &str, delimiter: &str, max_entries: u32) -> Vec<Vec<String>> {
        let (prefix, delimiter, bucket) = (|| prefix.to_owned(), || delimiter.to_owned(), BUCKET);
        let objects = |after| Query::List {
            bucket,
            query: ListQuery { prefix: prefix(), delimiter: delimiter(), after, max_entries },
        };
        let versions = |(key_after, version_after)| Query::Versions {
            bucket,
            query: VersionQuery {
                prefix: prefix(),
                delimiter: delimiter(),
                key_after,
                version_after,
                max_entries,
            },
        };
        let uploads = |(key_after, upload_after)| Query::Uploads {
            bucket,
            query: UploadQuery {
                prefix: prefix(),
                delimiter: delimiter(),
                key_after,
                upload_after,
                max_entries,
            },
        };
        let text = |entry| match entry {
            ListEntry::Object(info) => format!("{} {} {}", info.key, info.uid.0, info.is_latest),
            ListEntry::CommonPrefix(prefix) => prefix,
        };
        let (mut open, mut pages) = (
            vec![uploads(Default::default()), versions(Default::default()), objects(String::new())],
            Vec::new(),
        );
        while let Some(query) = open.pop() {
            let (page, next) = match self.router.query(HOME, query, DEADLINE).await.unwrap() {
                Answer::List(page) => (page.entries.into_iter().map(text).collect(), page.next.map(objects)),
                Answer::Versions(page) => {
                    (page.entries.into_iter().map(text).collect(), page.next.map(versions))
                }
                Answer::Uploads(page) => {
                    let shown =
                        page.uploads.iter().map(|upload| format!("{} {}", upload.key, upload.upload.salt));
                    (shown.chain(page.common_prefixes).collect(), page.next.map(uploads))
                }
                other => panic!("{other:?}"),
            };
            pages.push(page);
            open.extend(next);
        }
        pages
    }

    pub(super) async fn plan(&self, start: &str, end: Option<&str>, to: GroupId) -> Result<u64, RangeError> {
        let move_number = self.ranges().directory().await?.map_or(0, |directory| directory.move_number);
        let moves = vec![Move {
            span: KeySpan { start: start.into(), end: end.map(String::from) },
            from: None,
            to,
            versions: None,
        }];
        self.ranges().tell_home(HomeCommand::Plan { move_number, moves, is_manual: true }).await
    }

    /// In slices of one key, and pages of two rows.
    pub(super) async fn finish_moves(&self) -> Result<(), RangeError> {
        while let Some(directory) =
            self.ranges().directory().await?.filter(|is| !is.moves.is_empty() || is.slice.is_some())
        {
            self.ranges().move_slice(&directory, 1).await?;
        }
        Ok(())
    }

    /// Runs the work while two other nodes keep moving keys.
    pub(super) async fn among_moves<T>(&self, work: impl Future<Output = T>) -> T {
        let keep_moving = async || loop {
            let (mover, below) = (Self::of(&self.groups), |count| self.groups.below(count));
            let (start, end) = (*KEYS.get(below(12)).unwrap_or(&""), KEYS.get(below(14)).copied());
            let planned = mover.plan(start, end, GROUPS[below(3)]).await;
            if let Err(error) = planned.and(mover.finish_moves().await) {
                assert!(matches!(error, RangeError::Refused(..)), "{error}");
            }
        };
        tokio::select! {
            biased;
            done = work => done,
            () = keep_moving() => unreachable!(),
            () = keep_moving() => unreachable!(),
        }
    }
}
