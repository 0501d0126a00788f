//! The rules of bucket history, one by one. `model` compares random histories with the states that they went through.

mod model;

use super::{
    fixture::{BUCKET, Group, blob, dump, inline, key, of_blob},
    pages, ranges, restripe,
};
use crate::{
    command::{Command, Done, PartitionCommand, Refusal},
    history::{
        Action, Cursor, Difference, Edit, Entries, HistoryAnswer, HistoryCommand, HistoryDone, HistoryQuery,
        Job, Keys, Limit, Listing, NewSnapshot, Page, Schedule, Status, Task, Undelete, Usage,
    },
    query::{Answer, ContentWanted, Query, VersionAnswer},
    ranges::{KeySpan, ShareCommand},
    state::Restart,
};
use ashlar_kv::Table;
use ashlar_types::{
    BlobId, ExtentSource, Timestamp, VersionUid, Versioning,
    history::{HistoryError, Past},
};

const KEEP_MS: u64 = 1000;

fn all() -> Keys {
    Keys::Prefix(String::new())
}

impl Group {
    fn with_history(versioning: Versioning) -> Self {
        let mut group = Self::new(versioning);
        group.raise();
        group.edit(Edit::Keep(KEEP_MS)).unwrap();
        group
    }

    fn history(&mut self, command: HistoryCommand) -> Result<HistoryDone, Refusal> {
        let done = self.run(PartitionCommand::History { bucket: BUCKET, command: Box::new(command) })?;
        let Done::History(done) = done else { panic!("{done:?}") };
        Ok(*done)
    }

    fn edit(&mut self, edit: Edit) -> Result<HistoryDone, Refusal> {
        self.history(HistoryCommand::Edit { edit, user: "root".into() })
    }

    fn snapshot(&mut self, new: NewSnapshot) -> Past {
        let done = self.history(HistoryCommand::Snapshot(new));
        let Ok(HistoryDone::Snapshot(snapshot)) = done else { panic!("{done:?}") };
        snapshot.past()
    }

    /// The present, which is over on return.
    fn moment(&mut self) -> Past {
        self.run_any(Command::Nothing).unwrap();
        Past { time: Timestamp(self.now - 1), snapshot: None }
    }

    fn expire_after(&mut self, ms: u64) {
        self.now += ms;
        while matches!(self.history(HistoryCommand::Expire).unwrap(), HistoryDone::Expired { more: true, .. })
        {
        }
    }

    fn status(&self) -> Status {
        let answer = self.query(Query::History { bucket: BUCKET, query: HistoryQuery::GroupStatus });
        let Answer::History(HistoryAnswer::Status(status)) = answer else { panic!("{answer:?}") };
        *status
    }

    fn ask_at(&self, at: Past, query: Query) -> Result<Answer, HistoryError> {
        match self.query(Query::Past { at, query: Box::new(query) }) {
            Answer::History(HistoryAnswer::Refused(error)) => Err(error),
            Answer::History(HistoryAnswer::NotYet(..)) => Err(HistoryError::Future),
            answer => Ok(answer),
        }
    }

    fn get_at(&self, at: Past, name: &str) -> Result<VersionAnswer, HistoryError> {
        let query =
            Query::Version { bucket: BUCKET, key: key(name), version: None, content: ContentWanted::Yes };
        let Answer::Version(version) = self.ask_at(at, query)? else { panic!("no version") };
        Ok(*version)
    }

    fn start(&mut self, task: Task) -> Job {
        let done = self.history(HistoryCommand::Start { task, keys: all(), user: "root".into() });
        let Ok(HistoryDone::Started(job)) = done else { panic!("{done:?}") };
        Job { began: Some(self.snapshot(NewSnapshot::BeforeJob(job.id))), ..job }
    }

    fn differences(&self, task: Task, began: Option<Past>) -> Vec<Difference> {
        let (mut found, mut cursor) = (Vec::new(), Some(Cursor::default()));
        while let Some(from) = cursor {
            let query = HistoryQuery::Page {
                listing: Listing::Differences { task, began },
                keys: all(),
                from,
                limit: 2,
            };
            let answer = self.query(Query::History { bucket: BUCKET, query });
            let Answer::History(HistoryAnswer::Page(Page { entries: Entries::Differences(page), next })) =
                answer
            else {
                panic!("{answer:?}")
            };
            found.extend(page);
            cursor = next;
        }
        found
    }

    fn carry_out(&mut self, job: u64, Difference { key, action, .. }: Difference) -> Result<(), Refusal> {
        let salt = self.fresh().into();
        let Action::Restore { change, .. } = action else {
            return self.history(HistoryCommand::Remove { job, key, owner: "me".into(), salt }).map(drop);
        };
        let query = HistoryQuery::Version { key: key.clone(), change };
        let Answer::Excerpt(old) = self.query(Query::History { bucket: BUCKET, query }) else {
            panic!("no version")
        };
        let VersionAnswer::Found { content: Some(mut content), .. } = old.version else {
            panic!("no content")
        };
        for entry in &mut content.manifest.entries {
            if let ExtentSource::Blob { blob, .. } = &mut entry.source {
                blob.id = BlobId(u128::from(self.fresh()) << 32);
            }
        }
        let (lock, seal, archived) = Default::default();
        let undelete = Undelete {
            bucket: BUCKET,
            job,
            key,
            change,
            uid: VersionUid(salt),
            salt,
            lock,
            seal,
            archived,
            content,
        };
        self.run(PartitionCommand::Undelete(Box::new(undelete))).map(drop)
    }

    fn run_job(&mut self, task: Task) {
        let job = self.start(task);
        self.differences(task, job.began)
            .into_iter()
            .for_each(|difference| self.carry_out(job.id, difference).unwrap());
        assert!(self.differences(task, job.began).iter().all(|difference| difference.is_done));
        self.history(HistoryCommand::CancelJob(job.id)).unwrap();
        assert_eq!(self.differences(task, None), []);
    }

    /// Writes `k` with the blob 1, and deletes it. Returns a moment in between.
    fn put_and_delete(&mut self) -> Past {
        self.put_blob("k", &blob(1, 900, &[&[true, false]]));
        let before = self.moment();
        self.delete("k", None).unwrap();
        before
    }
}

#[test]
fn a_hidden_version_is_repaired_and_becomes_garbage_only_after_the_retention() {
    let mut group = Group::with_history(Versioning::Unversioned);
    let before = group.put_and_delete();
    group.expire_after(KEEP_MS - 10);
    assert!(matches!(group.get_at(before, "k"), Ok(VersionAnswer::Found { .. })));
    assert_eq!((group.garbage().len(), group.repairs().len(), group.counters().bytes), (0, 1, 0));
    group.expire_after(10);
    assert!(matches!(group.get_at(before, "k"), Err(HistoryError::TooOld(_))));
    assert_eq!((group.garbage(), group.status().usage), (vec![vec![BlobId(1)]], Usage::default()));
}

#[test]
fn hidden_versions_are_restriped() {
    let [mut visible, mut hidden] = [(); 2].map(|()| restripe::two_objects());
    hidden.edit(Edit::Keep(KEEP_MS)).unwrap();
    let keys = dump(&hidden.kv).into_keys().filter(|(table, _)| *table == Table::Current);
    keys.for_each(|(_, row)| {
        drop(hidden.delete(crate::tables::parse_object(&row).unwrap().as_str(), None).unwrap())
    });
    assert!(hidden.status().usage.changes > 0);
    [&mut visible, &mut hidden].into_iter().for_each(restripe::restripe);
    assert_eq!(restripe::former(&hidden), restripe::former(&visible));
}

#[test]
fn the_future_and_the_time_that_a_restore_has_lost_are_errors() {
    let mut group = Group::with_history(Versioning::Unversioned);
    let before = group.put_and_delete();
    let lost = Past { time: Timestamp(group.now + 50), snapshot: None };
    assert_eq!(group.get_at(lost, "k"), Err(HistoryError::Future));
    group.state.recover_group(b"", Restart::default()).unwrap();
    group.now += 100;
    group.moment();
    let after = group.moment();
    assert!(matches!(group.get_at(lost, "k"), Err(HistoryError::Gap(..))));
    assert!(group.get_at(before, "k").is_ok() && group.get_at(after, "k").is_ok());
}

#[test]
fn the_limit_refuses_uploads_but_neither_deletes_nor_undeletes() {
    let mut group = Group::with_history(Versioning::Unversioned);
    group.edit(Edit::Limit(Limit::Bytes(1000))).unwrap();
    group.put("other");
    group.put_and_delete();
    assert_eq!(
        group.try_put("new", inline(b"x"), Default::default()),
        Err(Refusal::History(HistoryError::Full))
    );
    group.delete("other", None).unwrap();
    group.run_job(Task::Undelete { since: Timestamp(0) });
    assert_eq!(group.counters().objects, 2);
}

#[test]
fn the_lock_delays_every_edit_that_destroys_history() {
    let schedule = Schedule { every_ms: 1000, keep: 2 };
    for edit in [
        Edit::Keep(1),
        Edit::Keep(0),
        Edit::Lock(false),
        Edit::Schedule(None),
        Edit::Schedule(Some(Schedule { keep: 1, ..schedule })),
        Edit::DeleteSnapshot("s".into()),
        Edit::Purge(all()),
    ] {
        let mut group = Group::with_history(Versioning::Unversioned);
        group.edit(Edit::Schedule(Some(schedule))).unwrap();
        group.snapshot(NewSnapshot::Named("s".into()));
        group.edit(Edit::Lock(true)).unwrap();
        let mut before = group.status().settings;
        let Ok(HistoryDone::Delayed(request)) = group.edit(edit.clone()) else { panic!("{edit:?}") };
        group.now += KEEP_MS - 2;
        assert_eq!(group.history(HistoryCommand::Advance), Ok(HistoryDone::Advanced(vec![])));
        before.requests.push(request.clone());
        assert_eq!(group.status().settings, before);
        assert_eq!(group.history(HistoryCommand::Advance), Ok(HistoryDone::Advanced(vec![request])));
        before.requests.clear();
        assert_ne!(group.status().settings, before);
    }
}

#[test]
fn a_job_skips_keys_that_were_written_after_it_began_and_pins_its_moment() {
    let mut group = Group::with_history(Versioning::Unversioned);
    let task = Task::Rollback { to: group.put_and_delete() };
    let job = group.start(task);
    let planned = group.differences(task, job.began).remove(0);
    group.put("k");
    group.delete("k", None).unwrap();
    group.expire_after(5 * KEEP_MS);
    assert_eq!(group.carry_out(job.id, planned), Err(Refusal::History(HistoryError::KeyChanged)));
    assert_eq!(group.differences(task, job.began)[0].action, Action::Skip);
    assert_eq!(group.edit(Edit::Purge(all())), Err(Refusal::History(HistoryError::JobRunning)));
}

#[test]
fn undelete_brings_back_the_newest_version_in_whichever_order_they_were_deleted() {
    for order in [[0, 1, 2], [2, 1, 0], [1, 2, 0], [2, 0, 1]] {
        let mut group = Group::with_history(Versioning::Enabled);
        let versions = [(); 3].map(|()| group.put("k"));
        order.into_iter().for_each(|index| drop(group.delete("k", versions[index].version_id).unwrap()));
        group.run_job(Task::Undelete { since: Timestamp(0) });
        assert!(
            matches!(group.get("k", None), VersionAnswer::Found { info, .. } if info.etag == versions[2].etag),
            "{order:?}"
        );
    }
}

#[test]
fn undelete_does_not_bring_back_a_version_that_was_reverted() {
    let mut group = Group::with_history(Versioning::Enabled);
    group.edit(Edit::Keep(100 * KEEP_MS.max(1000))).unwrap();
    let [good, bad] = [(); 2].map(|()| group.put("k"));
    group.delete("k", bad.version_id).unwrap();
    group.expire_after(11_000);
    group.delete("k", good.version_id).unwrap();
    group.run_job(Task::Undelete { since: Timestamp(0) });
    assert!(matches!(group.get("k", None), VersionAnswer::Found { info, .. } if info.etag == good.etag));
}

#[test]
fn an_undeleted_multipart_object_has_its_parts_and_survives_the_old_one() {
    let mut group = pages::uploaded(true);
    group.edit(Edit::Keep(KEEP_MS)).unwrap();
    let VersionAnswer::Found { parts: before, .. } = group.get("k", None) else { panic!("no object") };
    group.delete("k", None).unwrap();
    group.run_job(Task::Undelete { since: Timestamp(0) });
    group.expire_after(KEEP_MS);
    assert!(matches!(group.get("k", None), VersionAnswer::Found { parts, .. } if parts == before));
    assert_eq!(group.status().usage, Usage::default());
}

#[test]
fn a_purge_takes_its_keys_out_of_snapshots_and_leaves_later_changes() {
    let mut group = Group::with_history(Versioning::Unversioned);
    let names = ["a", "b/1", "b/2", "c"];
    names.into_iter().for_each(|name| drop(group.put(name)));
    let snapshot = group.snapshot(NewSnapshot::Named("s".into()));
    ["a", "b/1", "c"].into_iter().for_each(|name| drop(group.delete(name, None)));
    let Ok(HistoryDone::Started(job)) = group.edit(Edit::Purge(Keys::Prefix("b/".into()))) else {
        panic!("no job")
    };
    group.delete("b/2", None).unwrap();
    group.history(HistoryCommand::Erase { job: job.id, keys: job.keys, from: Cursor::default() }).unwrap();
    assert_eq!(
        names.map(|name| matches!(group.get_at(snapshot, name), Ok(VersionAnswer::Found { .. }))),
        [true, false, true, true]
    );
}

#[test]
fn a_deleted_bucket_keeps_only_its_past_until_it_is_abandoned() {
    let mut group = Group::with_history(Versioning::Unversioned);
    let (before, upload) = (group.put_and_delete(), group.create_upload("open"));
    group.put_part("open", upload, 1, of_blob(&blob(2, 9, &[&[true]]))).unwrap();
    let (seal, purge) = (
        PartitionCommand::SealBucket { bucket: BUCKET },
        PartitionCommand::PurgeBucket { bucket: BUCKET, limit: 9 },
    );
    group.run(seal.clone()).unwrap();
    group.expire_after(0);
    assert_eq!(
        (group.run(purge.clone()), group.garbage().concat()),
        (Err(Refusal::BucketNotEmpty), vec![BlobId(2)])
    );
    assert_eq!(
        (group.delete("k", None), group.get("k", None)),
        (Err(Refusal::NoSuchBucket), VersionAnswer::NoSuchBucket)
    );
    assert!(matches!(group.get_at(before, "k"), Ok(VersionAnswer::Found { .. })));
    group
        .history(HistoryCommand::Abandon { deletion: group.status().settings.deleted.unwrap().number })
        .unwrap();
    group.run(seal).unwrap();
    while group.run(purge.clone()).unwrap() == (Done::Purged { more: true }) {}
    assert_eq!(group.garbage().concat(), [BlobId(2), BlobId(1)]);
    assert_eq!(group.query(Query::Histories { from: BUCKET, limit: 9 }), Answer::Histories(vec![]));
}

#[test]
fn history_moves_with_its_slice_and_does_not_expire_on_the_way() {
    let mut home = Group::with_history(Versioning::Unversioned);
    home.put_blob("k", &blob(2, 9, &[&[true]]));
    let snapshot = home.snapshot(NewSnapshot::Named("s".into()));
    home.put_and_delete();
    let (shown, mut member) = (home.get_at(snapshot, "k"), ranges::split(&mut home));
    ranges::seal(&mut home, 1).unwrap();
    home.expire_after(KEEP_MS);
    ranges::move_all(&mut home, &mut member, 1);
    assert_eq!((home.garbage(), home.status().usage), Default::default());
    member.expire_after(0);
    assert_eq!((member.get_at(snapshot, "k"), member.garbage().concat()), (shown, vec![BlobId(1)]));
}

#[test]
fn a_slice_that_returns_after_a_recovery_has_a_gap() {
    let mut home = Group::with_history(Versioning::Unversioned);
    let (before, _) = (home.put_and_delete(), ranges::split(&mut home));
    ranges::seal(&mut home, 1).unwrap();
    let away = home.moment();
    ranges::tell(&mut home, ShareCommand::Inspect { generation: 2 }).unwrap();
    ranges::tell(&mut home, ShareCommand::Assign { generation: 2, owned: vec![KeySpan::default()] }).unwrap();
    assert!(matches!(
        (home.get_at(before, "k"), home.get_at(away, "k")),
        (Ok(_), Err(HistoryError::Gap(..)))
    ));
}

#[test]
fn a_member_with_half_a_slice_is_purged_without_garbage() {
    let mut home = Group::with_history(Versioning::Unversioned);
    home.put_and_delete();
    let mut member = ranges::split(&mut home);
    ranges::move_all(&mut home, &mut member, 1);
    ranges::seal(&mut member, 2).unwrap();
    while ranges::tell(&mut member, ShareCommand::Purge { limit: 9 }).unwrap()
        == (Done::Purged { more: true })
    {}
    assert_eq!(member.garbage().len(), 0);
}

#[test]
fn a_purge_of_a_split_bucket_allows_for_the_clocks_of_its_members() {
    let mut group = Group::with_history(Versioning::Unversioned);
    ranges::split(&mut group);
    let command = Box::new(HistoryCommand::Edit { edit: Edit::Purge(all()), user: "root".into() });
    group
        .run(PartitionCommand::ForAllRanges(Box::new(PartitionCommand::History { bucket: BUCKET, command })))
        .unwrap();
    group.now += 2000;
    group.put_and_delete();
    let job = group.status().settings.job.unwrap().id;
    group.history(HistoryCommand::Erase { job, keys: all(), from: Cursor::default() }).unwrap();
    assert_eq!(group.status().usage, Usage::default());
}

#[test]
fn many_undeletes_keep_the_snapshot_that_undoes_a_rollback() {
    let mut group = Group::with_history(Versioning::Unversioned);
    let to = group.put_and_delete();
    group.run_job(Task::Rollback { to });
    let undo = group.status().settings.snapshots.remove(0);
    (0..20).for_each(|_| group.run_job(Task::Undelete { since: Timestamp(0) }));
    let snapshots = group.status().settings.snapshots;
    assert_eq!((&snapshots[0], snapshots.len()), (&undo, 17));
}
