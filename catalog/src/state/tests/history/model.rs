//! Random writes and edits. The oracle is the present: every readable moment must show what reads showed then.

use super::{BUCKET, Group, blob, inline, of_blob};
use crate::{
    command::PartitionCommand,
    history::{Edit, NewSnapshot, Task, Usage},
    query::{Answer, Query, VersionAnswer},
    replication::ReplicationCommand,
};
use ashlar_types::{
    Content, ETag, ListEntry, ListQuery, Sequence, Timestamp, VersionId, Versioning,
    history::Past,
    lineage::{Lineage, Origin},
};
use bytes::Bytes;
use proptest::{collection::vec, prelude::*};

const KEYS: [&str; 6] = ["a", "a\0", "a/1", "a/2", "a/x/1", "b"];

/// The ETag, the lengths of the entries, and the inline bytes.
type Object = Option<(ETag, Vec<u64>, Bytes)>;

#[derive(Debug, PartialEq)]
struct State {
    objects: [Object; KEYS.len()],
    listings: [Vec<String>; 3],
}

fn object(answer: VersionAnswer) -> Object {
    let VersionAnswer::Found { info, content: Some(Content { manifest, inline }), .. } = answer else {
        return None;
    };
    assert_eq!(info.size, manifest.len());
    Some((info.etag, manifest.entries.iter().map(|entry| entry.len).collect(), inline))
}

fn listing(
    group: &Group,
    at: Option<Past>,
    (prefix, delimiter, max_entries): (&str, &str, u32),
) -> Vec<String> {
    let (mut names, mut next) = (Vec::new(), Some(String::new()));
    while let Some(after) = next {
        let query = Query::List {
            bucket: BUCKET,
            query: ListQuery { prefix: prefix.into(), delimiter: delimiter.into(), after, max_entries },
        };
        let Answer::List(page) =
            at.map_or_else(|| group.query(query.clone()), |at| group.ask_at(at, query.clone()).unwrap())
        else {
            panic!("no page")
        };
        assert!(page.entries.len() <= max_entries as usize);
        names.extend(page.entries.into_iter().map(|entry| match entry {
            ListEntry::Object(info) => format!("{} {}", info.key, info.size),
            ListEntry::CommonPrefix(prefix) => prefix,
        }));
        next = page.next;
    }
    names
}

fn state(group: &Group, at: Option<Past>) -> State {
    State {
        objects: KEYS
            .map(|key| object(at.map_or_else(|| group.get(key, None), |at| group.get_at(at, key).unwrap()))),
        listings: [("", "", 2), ("", "/", 9), ("a/", "/", 1)].map(|scope| listing(group, at, scope)),
    }
}

struct Model {
    group: Group,
    keep_ms: u64,
    versions: Vec<(&'static str, VersionId)>,
    /// Each with whether it must still be readable.
    moments: Vec<(Past, State, bool)>,
}

impl Model {
    fn step(&mut self, kind: u8, choice: usize) {
        // The first key gets half of the writes.
        let (group, key) = (&mut self.group, KEYS[(choice % 10).saturating_sub(4)]);
        let content = if choice.is_multiple_of(3) {
            of_blob(&blob(group.fresh(), 9, &[&[true, false]]))
        } else {
            inline(b"abc")
        };
        match kind {
            0..=3 => self.versions.push((
                key,
                group
                    .try_put(key, content, Default::default())
                    .unwrap()
                    .version_id
                    .unwrap_or(VersionId::Null),
            )),
            4 | 5 => self.versions.extend(group.delete(key, None).unwrap().delete_marker.map(|id| (key, id))),
            6 | 7 if !self.versions.is_empty() => {
                let (key, id) = self.versions.remove(choice % self.versions.len());
                group.delete(key, Some(id)).unwrap();
            }
            8..=11 => self.append_or_replicate(key, content, choice),
            12 => group.set_versioning(if choice < 20 { Versioning::Suspended } else { Versioning::Enabled }),
            13 | 14 => {
                let name = format!("s{}", group.fresh());
                self.moments.push((group.snapshot(NewSnapshot::Named(name)), state(group, None), true));
                // The next write has the snapshot's millisecond.
                group.now -= 1;
            }
            15 => {
                if let Some(snapshot) = group.status().settings.snapshots.get(choice % 3) {
                    group.edit(Edit::DeleteSnapshot(snapshot.name.clone())).unwrap();
                    self.moments.retain(|(at, ..)| *at != snapshot.past());
                }
            }
            16 => {
                self.keep_ms = [0, 20, 1000][choice % 3];
                group.edit(Edit::Keep(self.keep_ms)).unwrap();
            }
            17 => group.expire_after(0),
            18 => {
                if let Some((to, then, true)) = self.moments.get(choice % 5) {
                    group.run_job(Task::Rollback { to: *to });
                    assert_eq!(state(group, None), *then);
                }
            }
            _ => {
                group.now += 60 * u64::from(choice < 10) + group.status().settings.snapshots.len() as u64 + 5;
                self.moments.push((group.moment(), state(group, None), true));
            }
        }
    }

    /// Replicas of two milliseconds take each other's sequences, and those of hidden versions.
    fn append_or_replicate(&mut self, key: &'static str, content: Content, choice: usize) {
        let group = &mut self.group;
        if group
            .run(PartitionCommand::Replication { bucket: BUCKET, command: ReplicationCommand::Receive })
            .is_ok()
        {
            let mut put = group.put_command(key, content, Default::default());
            let (version_id, time) = (
                VersionId::Id { sequence: Sequence(choice as u64), salt: put.salt },
                Timestamp(500 + choice as u64 / 90),
            );
            let origin = Origin {
                version_id,
                time,
                size: put.size,
                etag: put.etag.clone(),
                crc64: put.crc64,
                checksum: None,
                is_resent: false,
            };
            put.metadata.lineage = Some(Box::new(Lineage { origin: Some(origin), ..Lineage::default() }));
            group.run(PartitionCommand::PutVersion(Box::new(put))).unwrap();
            self.versions.push((key, version_id));
        } else if let VersionAnswer::Found { info, versioning: Versioning::Unversioned, .. } =
            group.get(key, None)
        {
            let append = group.appending(&info, content);
            group.run(PartitionCommand::AppendVersion(Box::new(append))).unwrap();
        }
    }

    fn check(&mut self) {
        for (at, then, is_needed) in &mut self.moments {
            *is_needed &= at.snapshot.is_some() || at.time.0 + self.keep_ms > self.group.now;
            if *is_needed || self.group.get_at(*at, "a").is_ok() {
                assert_eq!(state(&self.group, Some(*at)), *then, "{at:?}");
            }
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 100, ..ProptestConfig::default() })]

    #[test]
    fn every_readable_moment_shows_what_the_bucket_held(steps in vec((0..22_u8, 0..100_usize), 1..70)) {
        let group = Group::with_history(Versioning::Unversioned);
        let mut model = Model { group, keep_ms: super::KEEP_MS, versions: vec![], moments: vec![] };
        for (kind, choice) in steps {
            model.step(kind, choice);
            model.check();
        }
        let (present, mut group) = (state(&model.group, None), model.group);
        for snapshot in group.status().settings.snapshots {
            group.edit(Edit::DeleteSnapshot(snapshot.name)).unwrap();
        }
        group.expire_after(2000);
        prop_assert_eq!((group.status().usage, state(&group, None)), (Usage::default(), present));
    }
}
