//! Waits for the slots of a chunk, and decides when a lagging one is left out or replaced.

use super::{FanOut, Loss, OPEN_LOOK, Step};
use crate::{
    planted::{Plant, planted},
    write::{
        place::{Lagging, Refused},
        quorum::{SlotProgress, StragglerLimit, Verdict, judge},
        slot_stream::SlotEnd,
    },
};
use ashlar_runtime::{ClockExt, request::waited_for};
use ashlar_types::{DriveId, ObjectError};
use futures_util::{StreamExt, stream::FuturesUnordered};
use std::time::Duration;

impl FanOut {
    /// Waits until all slots have done a step, but for those returned, which failed or were left behind.
    pub(super) async fn all_slots(
        &mut self,
        step: Step,
        refused: &Refused,
    ) -> Result<Vec<(usize, Loss)>, ObjectError> {
        let started = self.core.now();
        let mut progress: Vec<SlotProgress> = self.slots.iter().map(SlotProgress::of).collect();
        let mut lost = Vec::new();
        let lagging = |progress: &[SlotProgress], positions: &[usize]| {
            let (holding, slow) = split(&self.drives(), progress, positions);
            self.placement.lagging(&self.core, (&holding, &slow), self.kept.is_some(), refused)
        };
        let mut units = match step {
            Step::Send(units) => units.into_iter().map(Some).collect(),
            Step::Prove => vec![None; self.slots.len()],
        };
        {
            let mut stepping: FuturesUnordered<_> = self
                .slots
                .iter()
                .zip(units.drain(..))
                .enumerate()
                .filter_map(|(position, (slot, unit))| {
                    let stream = slot.stream.as_ref()?;
                    Some(async move {
                        let done = match unit {
                            Some(unit) => stream.send(unit).await,
                            None => stream.proven().await,
                        };
                        (position, done)
                    })
                })
                .collect();
            loop {
                let elapsed = self.core.now().saturating_sub(started);
                for (progress, slot) in progress.iter_mut().zip(&self.slots) {
                    progress.wait_for(slot.blocked + elapsed);
                }
                let deadline = self.core.settings.request_deadline.saturating_sub(elapsed);
                let limit = match judge(&progress, self.quorum, self.patience()) {
                    Verdict::Settled => break,
                    // The caller finds out why they have failed.
                    Verdict::TooFew if self.kept.is_none() => break,
                    // Those that failed may be replaced, once the others are done.
                    Verdict::TooFew | Verdict::Wait(None) => deadline,
                    Verdict::Wait(Some(limit)) => limit,
                    Verdict::Leave(positions) if lagging(&progress, &positions) == Lagging::Wait => OPEN_LOOK,
                    Verdict::Leave(positions) => {
                        for position in positions {
                            progress[position] = SlotProgress::Lost;
                            self.core.metrics.stragglers.increment(1);
                            lost.push((position, Loss::Slow));
                        }
                        continue;
                    }
                };
                if deadline.is_zero() {
                    return Err(ObjectError::Unavailable("the drives are not accepting data"));
                }
                let next = self.core.env.clock.timeout(limit, stepping.next()).await;
                let stream =
                    awaited(&next, &progress).and_then(|position| self.slots[position].stream.as_ref());
                waited_for(stream.map(|stream| stream.drive), started + elapsed);
                match next {
                    Ok(Some((position, true))) => {
                        let blocked = self.slots[position].blocked + self.core.now().saturating_sub(started);
                        progress[position] = SlotProgress::Done(blocked);
                    }
                    Ok(Some((position, false))) => {
                        progress[position] = SlotProgress::Lost;
                        lost.push((position, Loss::Failed));
                    }
                    Ok(None) => break,
                    Err(_) => {}
                }
            }
        }
        for (slot, progress) in self.slots.iter_mut().zip(&progress) {
            if let SlotProgress::Done(blocked) = progress {
                slot.blocked = *blocked;
            }
        }
        Ok(lost)
    }

    fn patience(&self) -> StragglerLimit {
        if planted(Plant::AckAtK) {
            return StragglerLimit { min: Duration::ZERO, factor: 0 };
        }
        StragglerLimit { min: self.core.settings.straggler_min, factor: self.core.settings.straggler_factor }
    }

    /// Waits for flushes until the quorum's rules say that it is enough.
    pub(super) async fn flush(
        &mut self,
        started: Duration,
        progress: &mut [SlotProgress],
        refused: &Refused,
    ) -> Result<(), ObjectError> {
        let (quorum, patience, drives) = (self.quorum, self.patience(), self.drives());
        let mut ending: FuturesUnordered<_> = self
            .slots
            .iter_mut()
            .enumerate()
            .filter(|(position, _)| matches!(progress[*position], SlotProgress::Waiting(_)))
            .filter_map(|(position, slot)| {
                let stream = slot.stream.as_mut()?;
                stream.commit();
                Some(async move { (position, stream.end().await) })
            })
            .collect();
        loop {
            let elapsed = self.core.now().saturating_sub(started);
            progress.iter_mut().for_each(|progress| progress.wait_for(elapsed));
            let left = self.core.settings.request_deadline.saturating_sub(elapsed);
            let limit = match judge(progress, quorum, patience) {
                Verdict::Settled | Verdict::TooFew => return Ok(()),
                Verdict::Leave(positions) => {
                    let (holding, slow) = split(&drives, progress, &positions);
                    match self.placement.lagging(&self.core, (&holding, &slow), self.kept.is_some(), refused)
                    {
                        Lagging::Leave => return Ok(()),
                        Lagging::Replace => {
                            slow.iter()
                                .for_each(|drive| self.core.writing.left_behind(*drive, self.core.now()));
                            positions.iter().for_each(|position| progress[*position] = SlotProgress::Lost);
                            return Ok(());
                        }
                        Lagging::Wait => left.min(OPEN_LOOK),
                    }
                }
                Verdict::Wait(Some(limit)) => limit,
                Verdict::Wait(None) => left,
            };
            if limit.is_zero() {
                return Err(ObjectError::Unavailable("the drives did not flush in time"));
            }
            let next = self.core.env.clock.timeout(limit, ending.next()).await;
            waited_for(awaited(&next, progress).and_then(|position| drives[position]), started + elapsed);
            match next {
                Ok(Some((position, SlotEnd::Committed))) => {
                    progress[position] = SlotProgress::Done(self.core.now().saturating_sub(started));
                }
                Ok(Some((position, SlotEnd::Failed(_) | SlotEnd::Cancelled))) => {
                    progress[position] = SlotProgress::Lost;
                }
                Ok(None) => return Ok(()),
                Err(_) => {}
            }
        }
    }
}

/// The slot that a wait is attributed to: the one that ended it, or else one that is still awaited.
fn awaited<T, E>(next: &Result<Option<(usize, T)>, E>, progress: &[SlotProgress]) -> Option<usize> {
    match next {
        Ok(Some((position, _))) => Some(*position),
        Ok(None) | Err(_) => progress.iter().position(|slot| matches!(slot, SlotProgress::Waiting(_))),
    }
}

/// The drives of the slots that are not lost: those that keep up, and those at the `lagging` positions.
pub(super) fn split(
    drives: &[Option<DriveId>],
    progress: &[SlotProgress],
    lagging: &[usize],
) -> (Vec<DriveId>, Vec<DriveId>) {
    let alive = (0..drives.len()).filter(|position| progress[*position] != SlotProgress::Lost);
    let of =
        |lags| alive.clone().filter(|at| lagging.contains(at) == lags).filter_map(|at| drives[at]).collect();
    (of(false), of(true))
}
