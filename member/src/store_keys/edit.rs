//! Promotes and erases the keys of one name, which a text editor cannot do in a sealed file.
//!
//! Line order cannot distinguish a newly added key from a newly replaced one: both are last. A promotion
//! therefore records the keys that it replaces in comments, `# retired: FINGERPRINT`, which every build
//! skips.

use super::{Fingerprint, Former, Keeper, KeyFileError, Opened, joined, key_of, opened, parse};
use ashlar_runtime::{Disk, Rng};
use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

const RETIRED: &str = "# retired: ";

/// A change of the keys that have one name, or none.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Edit {
    /// The last becomes the first, and so encrypts, unless an earlier promotion has retired it.
    Promote,
    /// Erases all but the first.
    EraseOld,
    EraseAll,
}

/// An edit that is not saved yet.
pub struct Plan {
    path: PathBuf,
    /// `None`: the file stays as it is.
    edited: Option<Opened>,
    /// The keys of the name afterwards. The first encrypts.
    pub left: Vec<Fingerprint>,
    /// The keys that are no longer in the file under any name.
    pub erased: Vec<Fingerprint>,
    /// Those of them that no promotion is known to have replaced.
    pub never_retired: Vec<Fingerprint>,
}

impl Plan {
    pub async fn new(
        path: &Path,
        name: Option<&str>,
        edit: Edit,
        keeper: &dyn Keeper,
    ) -> Result<Self, KeyFileError> {
        let file = opened(path, keeper).await?;
        let (mut meant, mut others, mut retired) = (Vec::new(), Vec::new(), BTreeSet::new());
        for line in file.text.lines() {
            let noted = line.trim().strip_prefix(RETIRED).and_then(|key| key.parse::<Fingerprint>().ok());
            if let Some(key) = noted {
                retired.insert(key);
            } else if let Some(key) = key_of(line.trim()).filter(|key| key.name.as_deref() == name) {
                meant.push((Fingerprint::from(key.mark()), line));
            } else {
                others.push(line);
            }
        }
        let keys_of = |lines: &[(Fingerprint, &str)]| lines.iter().map(|(key, _)| *key).collect::<Vec<_>>();
        let before = keys_of(&meant);
        let (Some(first), Some(last)) = (before.first(), before.last()) else {
            return Err(KeyFileError::NoSuchKey { path: path.to_owned(), name: name.map(str::to_owned) });
        };
        match edit {
            Edit::Promote if first == last || retired.contains(last) => {}
            Edit::Promote => {
                meant.rotate_right(1);
                retired.extend(before.iter().filter(|key| *key != last));
            }
            Edit::EraseOld => meant.truncate(1),
            Edit::EraseAll => meant.clear(),
        }
        let mut lines = others;
        lines.extend(meant.iter().map(|(_, line)| *line));
        let kept: BTreeSet<Fingerprint> =
            parse(path, &joined(&lines))?.iter().map(|key| key.mark().into()).collect();
        if kept.is_empty() {
            return Err(KeyFileError::LastKeys { path: path.to_owned() });
        }
        let notes: Vec<String> = retired.intersection(&kept).map(|key| format!("{RETIRED}{key}")).collect();
        lines.extend(notes.iter().map(String::as_str));
        let (text, left) = (joined(&lines), keys_of(&meant));
        let erased: Vec<Fingerprint> = before.iter().copied().filter(|key| !kept.contains(key)).collect();
        Ok(Self {
            path: path.to_owned(),
            edited: (left != before).then(|| Opened { text, ..file }),
            never_retired: erased.iter().copied().filter(|key| !retired.contains(key)).collect(),
            left,
            erased,
        })
    }

    pub fn is_change(&self) -> bool {
        self.edited.is_some()
    }

    /// Fails if the file has changed since it was read. Durable on return.
    pub fn save(&self, disk: &dyn Disk, rng: &dyn Rng) -> Result<Former, KeyFileError> {
        self.edited.as_ref().map_or(Ok(Former::Gone), |edited| edited.save(disk, rng, &self.path))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store_keys::{add, read_sealed, tests::Says};
    use ashlar_runtime::{RealDisk, rng::RealRng};
    use base64::{Engine, engine::general_purpose::STANDARD};
    use std::fs;

    /// Whether it has changed the file.
    async fn edit(path: &Path, name: Option<&str>, edit: Edit) -> Result<bool, KeyFileError> {
        let plan = Plan::new(path, name, edit, &Says(None)).await?;
        plan.save(&RealDisk, &RealRng)?;
        Ok(plan.is_change())
    }

    fn first_bytes(path: &Path) -> Vec<u8> {
        read_sealed(path, "").unwrap().iter().map(|known| known.key[0]).collect()
    }

    #[tokio::test]
    async fn keys_of_one_name_are_promoted_once_and_erased() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("keys");
        let [one, two, three, four] = [1, 2, 3, 4].map(|byte| STANDARD.encode([byte; 32]));
        fs::write(&path, format!("{one}\r\nphotos {two}\r\n{four}\r\n{three}")).unwrap();
        for (name, change, is_changed, left) in [
            (None, Edit::Promote, Some(true), &[2, 3, 1, 4][..]),
            (None, Edit::Promote, Some(false), &[2, 3, 1, 4]),
            (Some("photos"), Edit::Promote, Some(false), &[2, 3, 1, 4]),
            (Some("fotos"), Edit::EraseAll, None, &[2, 3, 1, 4]),
            (None, Edit::EraseOld, Some(true), &[2, 3]),
            (None, Edit::EraseOld, Some(false), &[2, 3]),
            (Some("photos"), Edit::EraseAll, Some(true), &[3]),
            (None, Edit::EraseAll, None, &[3]),
        ] {
            assert_eq!(edit(&path, name, change).await.ok(), is_changed, "{change:?} of {name:?}");
            assert_eq!(first_bytes(&path), left);
        }
        assert_eq!(fs::read_to_string(&path).unwrap(), format!("{three}\n"));
    }

    #[tokio::test]
    async fn a_key_that_is_added_after_a_promotion_is_promoted_next() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("keys");
        for _ in 0..3 {
            add(&RealDisk, &RealRng, &path, None, &Says(None)).await.unwrap();
            let added = Fingerprint::from(read_sealed(&path, "").unwrap().last().unwrap().mark());
            for _ in 0..2 {
                edit(&path, None, Edit::Promote).await.unwrap();
                let erase = Plan::new(&path, None, Edit::EraseOld, &Says(None)).await.unwrap();
                assert_eq!((erase.left, erase.never_retired), (vec![added], vec![]));
            }
        }
        add(&RealDisk, &RealRng, &path, None, &Says(None)).await.unwrap();
        let erase = Plan::new(&path, None, Edit::EraseOld, &Says(None)).await.unwrap();
        assert_eq!((erase.erased.len(), erase.never_retired.len()), (3, 1));
    }
}
