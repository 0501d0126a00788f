//! The kernel's files: `/proc`, `/sys` and `/run`, below a root that a test can replace.
//!
//! A missing or unreadable file gives `None`: machines differ in what they provide, and the rules then report
//! the value as unknown.

use std::{
    fs,
    path::{Path, PathBuf},
};

pub mod clock;
pub mod device;
pub mod interface;
pub mod limits;
pub mod memory;
pub mod mounts;
mod ports;

#[derive(Clone, Debug)]
pub struct System {
    root: PathBuf,
}

impl System {
    /// This machine's.
    pub fn real() -> Self {
        Self::below("/")
    }

    pub fn below(root: impl Into<PathBuf>) -> Self {
        Self { root: root.into() }
    }

    fn path(&self, path: impl AsRef<Path>) -> PathBuf {
        let path = path.as_ref();
        self.root.join(path.strip_prefix("/").unwrap_or(path))
    }

    /// What a file says, without the line's end.
    fn text(&self, path: impl AsRef<Path>) -> Option<String> {
        let bytes = fs::read(self.path(path)).ok()?;
        Some(String::from_utf8_lossy(&bytes).trim_end().to_owned())
    }
}

/// A path in a document, which has no other bytes than text.
pub(crate) fn lossy<S: serde::Serializer>(path: &Path, to: S) -> Result<S::Ok, S::Error> {
    to.collect_str(&path.display())
}

/// Names in a directory, sorted; none if it is not there.
fn names(dir: &Path) -> Vec<String> {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    let mut names: Vec<String> =
        entries.map(|entry| entry.file_name().to_string_lossy().into_owned()).collect();
    names.sort();
    names
}

#[cfg(test)]
pub(crate) mod made_up {
    //! A machine of a test's own.

    use super::System;
    use std::{fs, os::unix::fs::symlink};

    pub(crate) struct Machine(tempfile::TempDir);

    impl Machine {
        /// With files of these paths and texts.
        pub(crate) fn with(files: &[(&str, &str)]) -> Self {
            let machine = Self(tempfile::tempdir().unwrap());
            for (path, text) in files {
                machine.file(path, text);
            }
            machine
        }

        pub(crate) fn system(&self) -> System {
            System::below(self.0.path())
        }

        pub(crate) fn file(&self, path: &str, text: &str) {
            let path = self.0.path().join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, format!("{text}\n")).unwrap();
        }

        /// `link` leads to `to`; both are paths below the root.
        pub(crate) fn link(&self, link: &str, to: &str) {
            let link = self.0.path().join(link);
            fs::create_dir_all(link.parent().unwrap()).unwrap();
            symlink(self.0.path().join(to), link).unwrap();
        }
    }
}
