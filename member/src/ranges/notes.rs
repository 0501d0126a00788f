//! Notes about the buckets of each home group. They are settings of group 0, so that every node has them.

use crate::{
    cluster::{error::ChangeError, upkeep::JOB_RECORD},
    member::Member,
    warning::Warning,
};
use ashlar_types::{BucketId, GroupId};
use std::collections::BTreeMap;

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
        let lost = self.upkeep.below(&Note::Lost.prefix()).into_iter().map(|(_, bucket)| {
            let to_do = format!(
                "`ashlar bucket info {bucket}` shows which; restore a backup, or run `ashlar restore confirm` to continue without them"
            );
            Warning::new("range-lost", format!("keys of bucket {bucket} were lost in a recovery"), to_do).with("bucket", bucket)
        });
        lost.chain(hot).collect()
    }
}
