//! A run with an operator: a sequence of admin commands and accidents, with writes in between.
//!
//! Checked all the time: no node claims a margin above the true one (`truth`). Checked after each command: it lost
//! nothing that it did not announce (`commands`). Checked when the operator rests: the cluster becomes whole and
//! says so (`rest`).

mod commands;
mod disasters;
mod groups;
mod margin;
mod objects;
mod plan;
mod profiles;
mod racks;
mod rest;
mod space;
mod swarm;
mod truth;
mod world;

pub use plan::{ARCHIVE_CASES, CASES, GROWTH_CASES, HISTORY_CASES, Plan};

use crate::{Report, cluster::Cluster, machine::shared::Shared};
use ashlar_sim::world::{Seed, trace::Echo};
use plan::Step;
use std::sync::Arc;
use swarm::history::Clients;
use world::{Failed, World};

/// Blocks; one run a process.
pub fn run(seed: u64, plan: &Plan, echo: Echo) -> Report {
    let mut random = Seed::new(seed);
    let shared = Arc::new(Shared::new(plan.settings.clone(), random.fork(), echo));
    let mut world = World::new(Cluster::new(Arc::clone(&shared), &mut random), random.fork());
    let settings = &plan.settings;
    let shape = format!("{}x{} {}", settings.founders, settings.drives, settings.profile);
    let mut report = Report { seed, shape, ..Report::default() };
    if let Err(Failed(violation)) = steps(&mut world, plan, &mut report) {
        shared.trace.event(format_args!("VIOLATION {violation}"));
        report.violations.push(violation);
    }
    report.simulated_seconds = world.cluster.millis() as f64 / 1000.0;
    report.calls = world.objects.written;
    report.features.clone_from(&world.swarm.used);
    report.trials.extend(world.history.counts());
    report.trace = shared.trace.hash();
    report
}

fn steps(world: &mut World, plan: &Plan, report: &mut Report) -> Result<(), Failed> {
    world.note(format_args!("{} {:?}: {:?}", report.shape, plan.settings.swarm, plan.steps));
    world.form()?;
    for step in plan.steps.iter().chain([&Step::Rest]) {
        let needs_calm = matches!(
            step,
            Step::Rest | Step::RollBack | Step::Undelete | Step::RecoverBucket | Step::EndHistory
        );
        world.history.clients = if needs_calm { Clients::Reading } else { Clients::Writing };
        world.write()?;
        if world.is_swarm() {
            // A claim may rest on a state that lasted only between two steps.
            world.sample()?;
        }
        world.note(format_args!("== {step:?}, machine {}", world.focus));
        let was_possible = match *step {
            Step::Focus(machine) => world.set_focus(machine),
            Step::Wait(seconds) => world.wait(seconds).map(|()| true)?,
            Step::Rest => world.rest().map(|took| report.whole_after.push(took)).map(|()| true)?,
            Step::Join => world.join()?,
            Step::AddDrive => world.add_drive()?,
            Step::DrainDrive => world.drain_drive()?,
            Step::DrainNode => world.drain_node()?,
            Step::Keep => world.keep()?,
            Step::PullDrive => world.pull_drive()?,
            Step::ReplaceDrive => world.replace_drive()?,
            Step::RemoveDrive => world.remove_drive()?,
            Step::LoseNode => world.lose_node()?,
            Step::Outage(seconds) => world.outage(seconds)?,
            Step::CheckedRestart => world.checked_restart()?,
            Step::LoseDataDir => world.lose_data_dir()?,
            Step::WrongClock => world.wrong_clock()?,
            Step::Backup => world.back_up()?,
            Step::Restore(backup) => world.restore(backup)?,
            Step::Recover => world.recover()?,
            Step::Level(level) => world.set_level(level)?,
            Step::VotersSpread => world.until_voters_spread().map(|()| true)?,
            Step::Relabel(rack) => world.relabel(rack)?,
            Step::RackOutage(seconds) => world.rack_outage(seconds)?,
            Step::Restripe(profile) => world.restripe(profile)?,
            Step::RestripePastUpload(profile) => world.restripe_past_an_upload(profile)?,
            Step::RestripeToBudget(profile) => world.restripe_to_the_budget(profile)?,
            Step::Fill(count, len) => world.fill(count, len).map(|()| true)?,
            Step::Unbalance => world.unbalance().map(|()| true)?,
            Step::CheckBalance => world.check_balance().map(|()| true)?,
            Step::CheckFreeSpace => world.check_free_space().map(|()| true)?,
            Step::FillAndEmpty => world.fill_and_empty().map(|()| true)?,
            Step::EmptyBesideFullMetadata => world.empty_beside_full_metadata().map(|()| true)?,
            Step::AddGroups => world.add_groups()?,
            Step::GroupsOpen => world.until_groups_open().map(|()| true)?,
            Step::LoseNewVoter => world.lose_new_voter()?,
            Step::NewBucket => world.new_bucket()?,
            Step::Split(ranges) => world.split(ranges)?,
            Step::Moved => world.until_moved()?,
            Step::RotateKeys => world.rotate_keys()?,
            Step::SkipEvent => world.skip_event()?,
            Step::Purge => world.purge()?,
            Step::Crash(all) => world.crash(all)?,
            Step::CutOff(seconds) => world.cut_off(seconds)?,
            Step::CheckedOutage(seconds) => world.checked_outage(&[world.focus], seconds)?,
            Step::GroupOutage => world.group_outage()?,
            Step::RecoverStale => world.recover_stale()?,
            Step::Wipe(how) => world.wipe(how)?,
            Step::Snapshots(count) => world.take_snapshots(count)?,
            Step::RollBack => world.roll_back()?,
            Step::Undelete => world.undelete()?,
            Step::RecoverBucket => world.recover_bucket()?,
            Step::EndHistory => world.end_history()?,
            Step::SlowDrive => world.write_past_slow_drive()?,
        };
        if was_possible {
            let name = format!("{step:?}");
            *report.trials.entry(name.split('(').next().unwrap_or_default().to_owned()).or_default() += 1;
        } else if plan.is_case {
            return Err(Failed(format!("step {step:?} of the case was not possible")));
        }
    }
    Ok(())
}
