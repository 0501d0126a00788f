//! Notes about the buckets of each home group. They are settings of group 0, so that every node has them.

use crate::{
    cluster::{error::ChangeError, upkeep::JOB_RECORD},
    member::Member,
    warning::Warning,
};
use ashlar_catalog::{
    query::{Answer, Query},
    ranges::{Directory, KeySpan, RangeAnswer, RangeQuery},
};
use ashlar_types::{BucketId, Feature, GroupId};
use futures_util::future::join_all;
use std::{collections::BTreeMap, time::Duration};

const DEADLINE: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Note {
    /// Written before the first slice, so that a recovered home knows of the split.
    Split,
    /// The reason why its moves do not advance.
    Waiting,
    /// Its name, a slash, and a prefix whose writes cannot be split.
    Hot,
    /// Its name.
    Lost,
}

impl Note {
    fn prefix(self) -> String {
        let kind = match self {
            Self::Split => "split",
            Self::Waiting => "waiting",
            Self::Hot => "hot",
            Self::Lost => "lost",
        };
        format!("{JOB_RECORD}ranges/{kind}/")
    }
}

impl Member {
    pub fn range_notes(&self, kind: Note, home: GroupId) -> BTreeMap<BucketId, String> {
        let notes = self.upkeep.below(&format!("{}{home}/", kind.prefix())).into_iter();
        notes.filter_map(|(bucket, text)| Some((BucketId(bucket.parse().ok()?), text))).collect()
    }

    /// Writes only those that differ.
    pub async fn replace_range_notes(
        &self,
        kind: Note,
        home: GroupId,
        notes: &BTreeMap<BucketId, String>,
    ) -> Result<(), ChangeError> {
        let before = self.range_notes(kind, home);
        let all = std::collections::BTreeSet::from_iter(before.keys().chain(notes.keys()).copied());
        for bucket in all {
            if before.get(&bucket) != notes.get(&bucket) {
                self.put_setting(
                    format!("{}{home}/{}", kind.prefix(), bucket.0),
                    notes.get(&bucket).cloned(),
                )
                .await?;
            }
        }
        Ok(())
    }

    pub(crate) fn buckets_with_lost_ranges(&self) -> Vec<String> {
        self.upkeep.below(&Note::Lost.prefix()).into_iter().map(|(_, bucket)| bucket).collect()
    }

    /// Describes the ranges that are lost or may be, from the directories themselves: notes come a moment later.
    pub(crate) async fn lost_ranges(&self) -> Vec<String> {
        let homes =
            Vec::from_iter(self.map.borrow().groups.keys().copied().filter(|id| *id != GroupId::SYSTEM));
        if homes.len() < 2 || !self.has(Feature::SplitBuckets) {
            return Vec::new();
        }
        join_all(Vec::from_iter(homes.into_iter().map(|home| self.lost_ranges_in(home)))).await.concat()
    }

    /// The home itself is asked for its split buckets, because a recovered group 0 may lack their notes.
    async fn lost_ranges_in(&self, home: GroupId) -> Vec<String> {
        let asked = self.metadata.query(home, Query::Ranges { query: RangeQuery::Shares }, DEADLINE).await;
        let Ok(Answer::Ranges(RangeAnswer::Shares(buckets))) = asked else {
            return vec![format!(
                "perhaps keys of split buckets of metadata group {home}, which does not answer"
            )];
        };
        let own = buckets.into_iter().filter(|bucket| bucket.group == home);
        let mut buckets = self.range_notes(Note::Split, home);
        buckets.extend(own.map(|bucket| (bucket.id, bucket.name.to_string())));
        let asking = buckets.into_iter().map(|(id, name)| self.lost_ranges_of(home, id, name));
        join_all(Vec::from_iter(asking)).await.concat()
    }

    async fn lost_ranges_of(&self, home: GroupId, id: BucketId, name: String) -> Vec<String> {
        let ranges = self.router.bucket(home, id, DEADLINE);
        let shown = |KeySpan { start, end }| {
            let end = end.map_or_else(|| "on".to_owned(), |end| format!("up to {end:?}"));
            format!("the keys of bucket {name} from {start:?} {end}")
        };
        let all_answer = async |directory: &Directory| {
            let asking =
                Vec::from_iter(ranges.members_in(directory).into_iter().map(|group| ranges.state(group)));
            join_all(asking).await.iter().all(Result::is_ok)
        };
        match ranges.directory().await.map(|found| found.filter(|directory| !directory.is_deleted)) {
            Ok(None) => Vec::new(),
            Ok(Some(directory))
                if !directory.is_checking
                    && all_answer(&directory).await
                    && ranges.needs_check(&directory).await == Ok(false) =>
            {
                directory.owners.spans_of(None).map(shown).collect()
            }
            Ok(Some(_)) | Err(_) => {
                vec![format!("perhaps keys of bucket {name}, whose ranges are not checked yet")]
            }
        }
    }

    pub fn range_warnings(&self) -> Vec<Warning> {
        let hot = self.upkeep.below(&Note::Hot.prefix()).into_iter().filter_map(|(_, text)| {
            let (bucket, prefix) = text.split_once('/')?;
            let what = format!(
                "writes to the prefix {prefix:?} of bucket {bucket} exceed `split-rate` and cannot be split, because \
                 they go to one key or to keys in sequence"
            );
            let to_do = "to write faster, begin the keys with an element that varies, such as a hash or a client id";
            Some(Warning::new("hot-prefix", what, to_do).with("bucket", bucket))
        });
        let lost = self.buckets_with_lost_ranges().into_iter().map(|bucket| {
            let to_do = format!(
                "`ashlar bucket info {bucket}` shows which; restore a backup, or run `ashlar restore confirm --accept-loss` to continue without them"
            );
            Warning::new("range-lost", format!("keys of bucket {bucket} were lost in a recovery"), to_do).with("bucket", bucket)
        });
        lost.chain(hot).collect()
    }
}
