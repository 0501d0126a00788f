//! Keeps a leader's log for members that are catching up.
//!
//! A member that lacks more than the log keeps is sent a snapshot, and then the entries after it. Were these purged in
//! the meantime, it would need another snapshot, and under load another one after that. So while a member that is far
//! behind makes progress, or receives or installs a snapshot, the leader makes no new snapshot, without which nothing is
//! purged. Older entries are moved to a temporary file, see `log::overflow`. If there is no space for that, proposals are
//! throttled until the member has caught up or has stopped making progress.

use super::RaftSettings;
use ashlar_runtime::sync::{Arc, Mutex, lock};
use std::{
    collections::BTreeMap,
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};
use tokio::sync::Semaphore;

/// Of one replica.
#[derive(Debug)]
pub(crate) struct CatchUp {
    kept_entries: u64,
    pinned_entries: u64,
    stall: Duration,
    /// The members that snapshots are being sent to.
    transfers: Mutex<Vec<u64>>,
    members: Mutex<BTreeMap<u64, Member>>,
    holds: AtomicBool,
    slows: AtomicBool,
    /// Those that pass while proposals are slow: one at a time.
    gate: Semaphore,
}

#[derive(Clone, Copy, Debug)]
struct Member {
    matched: Option<u64>,
    since: Duration,
}

/// What a leader knows of its log and its members.
pub(crate) struct Progress {
    pub(crate) last: u64,
    /// Entries that take no memory any more.
    pub(crate) purged: u64,
    pub(crate) members: BTreeMap<u64, Option<u64>>,
    /// Whether the disk has space for more log. If not, a member whose install hangs is not waited for.
    pub(crate) has_room: bool,
}

/// A snapshot is being sent to a member or installed there, until this is dropped.
pub(crate) struct Transfer {
    catch_up: Arc<CatchUp>,
    member: u64,
}

impl Drop for Transfer {
    fn drop(&mut self) {
        let mut transfers = lock(&self.catch_up.transfers);
        if let Some(place) = transfers.iter().position(|member| *member == self.member) {
            transfers.swap_remove(place);
        }
    }
}

impl CatchUp {
    pub(crate) fn new(settings: &RaftSettings) -> Self {
        Self {
            kept_entries: settings.kept_entries,
            pinned_entries: settings.pinned_entries,
            stall: settings.catch_up_stall,
            transfers: Mutex::default(),
            members: Mutex::default(),
            holds: AtomicBool::new(false),
            slows: AtomicBool::new(false),
            gate: Semaphore::new(1),
        }
    }

    pub(crate) fn transfer(self: &Arc<Self>, member: u64) -> Transfer {
        lock(&self.transfers).push(member);
        Transfer { catch_up: Arc::clone(self), member }
    }

    /// Looks at the members again; `None`: the replica does not lead.
    pub(crate) fn observe(&self, now: Duration, progress: Option<&Progress>) {
        let mut members = lock(&self.members);
        let Some(progress) = progress else {
            members.clear();
            self.holds.store(false, Ordering::Relaxed);
            self.slows.store(false, Ordering::Relaxed);
            return;
        };
        members.retain(|id, _| progress.members.contains_key(id));
        let transfers = lock(&self.transfers);
        let mut holds = false;
        for (id, matched) in &progress.members {
            let member = members.entry(*id).or_insert(Member { matched: *matched, since: now });
            if member.matched != *matched || (progress.has_room && transfers.contains(id)) {
                *member = Member { matched: *matched, since: now };
            }
            let behind = progress.last.saturating_sub(matched.unwrap_or(0)) > self.kept_entries;
            holds |= behind && now.saturating_sub(member.since) < self.stall;
        }
        let long = progress.last.saturating_sub(progress.purged) > self.pinned_entries;
        self.holds.store(holds, Ordering::Relaxed);
        self.slows.store(holds && long, Ordering::Relaxed);
    }

    /// Whether the log has to be kept.
    pub(crate) fn holds(&self) -> bool {
        self.holds.load(Ordering::Relaxed)
    }

    /// Whether proposals have to be slow, and where they wait for their turn.
    pub(crate) fn slows(&self) -> Option<&Semaphore> {
        self.slows.load(Ordering::Relaxed).then_some(&self.gate)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn progress(last: u64, matched: u64) -> Progress {
        Progress {
            last,
            purged: 0,
            has_room: true,
            members: BTreeMap::from([(1, Some(last)), (2, Some(matched))]),
        }
    }

    fn catch_up() -> Arc<CatchUp> {
        Arc::new(CatchUp::new(&RaftSettings {
            kept_entries: 100,
            pinned_entries: 1_000,
            ..RaftSettings::default()
        }))
    }

    fn seconds(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    #[test]
    fn the_log_is_kept_while_a_member_that_is_far_behind_makes_progress() {
        let catch_up = catch_up();
        catch_up.observe(seconds(0), Some(&progress(500, 450)));
        assert!(!catch_up.holds());
        catch_up.observe(seconds(1), Some(&progress(500, 0)));
        assert!(catch_up.holds() && catch_up.slows().is_none());
        let _transfer = catch_up.transfer(2);
        for now in 2..200 {
            catch_up.observe(seconds(now), Some(&progress(500 + now, 0)));
            assert!(catch_up.holds());
        }
        catch_up.observe(seconds(200), Some(&progress(700, 650)));
        assert!(!catch_up.holds());
    }

    #[test]
    fn a_member_that_stands_still_is_not_waited_for() {
        let catch_up = catch_up();
        catch_up.observe(seconds(0), Some(&progress(5_000, 10)));
        assert!(catch_up.holds() && catch_up.slows().is_some());
        catch_up.observe(seconds(59), Some(&progress(6_000, 10)));
        assert!(catch_up.holds());
        catch_up.observe(seconds(60), Some(&progress(6_000, 10)));
        assert!(!catch_up.holds() && catch_up.slows().is_none());
        catch_up.observe(seconds(61), Some(&progress(6_000, 11)));
        assert!(catch_up.holds());
        catch_up.observe(seconds(62), None);
        assert!(!catch_up.holds() && catch_up.slows().is_none());
    }

    #[test]
    fn a_transfer_keeps_the_log_only_for_its_member_and_while_there_is_space() {
        let catch_up = catch_up();
        let holds_after_a_minute = |now, has_room| {
            [now, now + 60].map(seconds).into_iter().for_each(|now| {
                catch_up.observe(now, Some(&Progress { has_room, ..progress(500, 0) }));
            });
            catch_up.holds()
        };
        let _other = catch_up.transfer(1);
        assert!(!holds_after_a_minute(0, true));
        let transfer = catch_up.transfer(2);
        assert!(holds_after_a_minute(100, true));
        assert!(!holds_after_a_minute(200, false));
        drop(transfer);
        assert!(!holds_after_a_minute(300, true));
    }

    #[test]
    fn proposals_are_slow_only_when_the_kept_log_is_long() {
        let catch_up = catch_up();
        catch_up.observe(seconds(0), Some(&progress(1_000, 0)));
        assert!(catch_up.slows().is_none());
        catch_up.observe(seconds(1), Some(&progress(1_001, 0)));
        assert!(catch_up.slows().is_some());
        catch_up.observe(seconds(2), Some(&progress(9_001, 9_000)));
        assert!(catch_up.slows().is_none());
    }
}
