//! Warning about policies that an older build stored and that may be evaluated differently now.
//!
//! A policy does not record which build accepted it. Policies are therefore counted until every node runs a
//! build that validates them on put: those stored by then may be old, later ones are not. The count is kept
//! in a file in the data directory, which older builds ignore. It starts at 0 on a node that enters a cluster
//! with this build: either there is no older node, or the older nodes do the counting.
//!
//! `ashlar policy check` on one node clears the warning on every node that learns of it.

use crate::{cluster::identity::write_durably, warning::Warning};
use ashlar_runtime::{Disk, OpenMode, sync::lock};
use std::{
    path::{Path, PathBuf},
    sync::{Arc, Mutex},
};

const FILE: &str = "earlier-policies";
const LEN_MAX: u64 = 64;
const CHECKED: &str = "checked";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    /// The count so far; an older node may still accept more.
    Counting(usize),
    /// The count when the last older node was gone.
    Counted(usize),
    /// An operator has run the check.
    Checked,
}

/// This node's state of the warning.
#[derive(Debug)]
pub struct EarlierPolicies {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    state: Mutex<State>,
}

impl EarlierPolicies {
    /// Counting starts over if the file cannot be read.
    pub fn load(disk: &Arc<dyn Disk>, data_dir: &Path) -> Self {
        let path = data_dir.join(FILE);
        let state = match read(&**disk, &path).as_deref() {
            Some(CHECKED) => State::Checked,
            Some(count) => count.parse().map_or(State::Counting(0), State::Counted),
            None => State::Counting(0),
        };
        Self { disk: Arc::clone(disk), path, state: Mutex::new(state) }
    }

    pub fn state(&self) -> State {
        *lock(&self.state)
    }

    pub fn set(&self, state: State) {
        *lock(&self.state) = state;
        let text = match state {
            State::Counting(_) => return,
            State::Counted(count) => count.to_string(),
            State::Checked => CHECKED.to_owned(),
        };
        let temporary = self.path.with_extension("new");
        if let Err(error) = write_durably(&*self.disk, &temporary, &self.path, text.as_bytes()) {
            let path = self.path.display();
            tracing::warn!(
                %error, %path,
                "cannot save the state of the policy check; its warning may return after a restart"
            );
        }
    }

    /// Called when this node forms or joins a cluster, or gets its identity back.
    pub fn enter(&self) {
        if self.state() == State::Counting(0) {
            self.set(State::Counted(0));
        }
    }

    /// Records that an operator has run the check.
    pub fn check(&self) {
        if !self.are_checked() {
            self.set(State::Checked);
        }
    }

    pub fn are_checked(&self) -> bool {
        self.state() == State::Checked
    }

    pub fn warning(&self) -> Option<Warning> {
        let (State::Counting(count @ 1..) | State::Counted(count @ 1..)) = self.state() else { return None };
        let (policies, were) = if count == 1 { ("policy", "was") } else { ("policies", "were") };
        Some(Warning {
            code: "policies-unchecked",
            fields: [].into(),
            what: format!(
                "{count} {policies} {were} stored by an earlier build and may be evaluated differently now"
            ),
            to_do: "run `ashlar policy check`".into(),
        })
    }
}

fn read(disk: &dyn Disk, path: &Path) -> Option<String> {
    let file = disk.open(path, OpenMode::Read).ok()?;
    let len = file.len().ok().filter(|len| *len <= LEN_MAX)?;
    let mut bytes = vec![0; usize::try_from(len).ok()?];
    file.read_exact_at(&mut bytes, 0).ok()?;
    String::from_utf8(bytes).ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use ashlar_runtime::RealDisk;

    #[test]
    fn a_node_warns_until_somebody_looked_also_after_a_restart() {
        let dir = tempfile::tempdir().unwrap();
        let disk: Arc<dyn Disk> = Arc::new(RealDisk);
        let load = || EarlierPolicies::load(&disk, dir.path());
        let policies = load();
        assert_eq!(policies.warning(), None);
        policies.set(State::Counting(1));
        assert!(policies.warning().unwrap().what.starts_with("1 policy was stored"));
        assert_eq!(load().state(), State::Counting(0), "an older node may still take one");
        policies.set(State::Counted(12));
        assert!(load().warning().unwrap().to_string().starts_with("12 policies were stored"));
        load().enter();
        assert!(load().warning().is_some(), "only who enters has nothing to warn of");
        load().check();
        assert_eq!((load().state(), load().warning()), (State::Checked, None));
        std::fs::write(dir.path().join(FILE), "\u{0}").unwrap();
        assert_eq!(load().state(), State::Counting(0));
    }

    #[test]
    fn a_node_that_enters_a_cluster_has_nothing_to_warn_of() {
        let dir = tempfile::tempdir().unwrap();
        let disk: Arc<dyn Disk> = Arc::new(RealDisk);
        EarlierPolicies::load(&disk, dir.path()).enter();
        assert_eq!(EarlierPolicies::load(&disk, dir.path()).state(), State::Counted(0));
    }
}
