//! Holds of blobs whose read lasts: what is being read stays, however long it takes its client.
//!
//! Deleted bytes stay on the drives for a while, which covers short reads: they cost no commit. A read that lasts
//! [`HOLD_AFTER`] has its blobs held by their metadata group, whichever node reads, and renews the hold until it ends. A
//! gateway that dies stops renewing. A hold lasts in proportion to the age of its read, so that a long read needs few
//! renewals and the hold of a dead gateway does not keep space for long. `garbage/early.rs` relies on these times.

use crate::{store::Core, upkeep::garbage::HOLD_AFTER};
use ashlar_catalog::command::{Command, PartitionCommand, Refusal};
use ashlar_runtime::RngExt;
use ashlar_types::{BlobId, Feature, GroupId};
use std::{convert::Infallible, sync::Arc, time::Duration};

/// A hold lasts this many times the pause before its renewal, and this many times the age of its read.
const LOOKS: u32 = 4;
/// Between two looks, however short the grace was set.
const PAUSE_MIN: Duration = Duration::from_millis(100);
/// Hold of a young read, unless the read grace is shorter.
const HOLD_FIRST: Duration = Duration::from_secs(60);
/// Shortest hold: a renewal may have to wait for an election.
const HOLD_MIN: Duration = Duration::from_secs(10);

/// Dropping it ends the hold, if there is one.
pub(crate) struct Hold {
    core: Arc<Core>,
    group: GroupId,
    reader: u128,
    blobs: Vec<BlobId>,
    /// The group has confirmed the hold.
    held: bool,
    /// The group may have a hold, confirmed or not.
    asked: bool,
}

impl Hold {
    /// Holds nothing yet.
    pub(crate) fn new(core: &Arc<Core>, group: GroupId, blobs: Vec<BlobId>) -> Self {
        Self { core: Arc::clone(core), group, reader: core.env.rng.u128(), blobs, held: false, asked: false }
    }

    /// Takes and renews the hold for as long as it is polled.
    pub(crate) async fn keep(&mut self) -> Infallible {
        let began = self.core.now();
        let mut pause = self.first_pause();
        loop {
            self.core.env.clock.sleep(pause).await;
            let age = self.core.now().saturating_sub(began);
            let time = (age * LOOKS).max(HOLD_FIRST).min(self.grace().max(HOLD_MIN));
            // Nodes of an older release could not read the command.
            let can_hold = self.core.map().has(Feature::ReadHolds) && !self.blobs.is_empty();
            pause = if can_hold && self.renew(time).await { time / LOOKS } else { self.first_pause() };
        }
    }

    fn grace(&self) -> Duration {
        Duration::from_millis(self.core.map().read_grace_ms)
    }

    /// Before the first request for the hold, and after one that failed.
    fn first_pause(&self) -> Duration {
        (self.grace() / LOOKS).clamp(PAUSE_MIN, HOLD_AFTER)
    }

    /// Returns whether the blobs are held for `time` from now on.
    async fn renew(&mut self, time: Duration) -> bool {
        self.asked = true;
        let blobs = if self.held { Vec::new() } else { self.blobs.clone() };
        match self.propose(blobs, time).await {
            Ok(()) => self.held = true,
            // It has run out while the group could not be reached: taken again at once.
            Err(Some(Refusal::NoSuchVersion)) => {
                self.held = self.propose(self.blobs.clone(), time).await.is_ok()
            }
            Err(_) => {
                tracing::warn!(
                    group = %self.group,
                    "cannot protect a long read from garbage collection; retrying"
                );
                return false;
            }
        }
        self.held
    }

    async fn propose(&self, blobs: Vec<BlobId>, time: Duration) -> Result<(), Option<Refusal>> {
        let command = hold(self.reader, blobs, time);
        let deadline = self.core.settings.request_deadline;
        match self.core.metadata.propose(self.group, None, command, deadline).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(refusal)) => Err(Some(refusal)),
            Err(_) => Err(None),
        }
    }
}

fn hold(reader: u128, blobs: Vec<BlobId>, time: Duration) -> Command {
    let for_ms = u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
    Command::Partition(PartitionCommand::HoldBlobs { reader, blobs, for_ms })
}

impl Drop for Hold {
    fn drop(&mut self) {
        if !self.asked {
            return;
        }
        let (core, group, reader) = (Arc::clone(&self.core), self.group, self.reader);
        let tasks = core.env.tasks.clone();
        let release = async move {
            let deadline = core.settings.request_deadline;
            // A hold that is not ended runs out.
            let _ =
                core.metadata.propose(group, None, hold(reader, Vec::new(), Duration::ZERO), deadline).await;
        };
        tasks.spawn("release-blobs", release).detach();
    }
}
