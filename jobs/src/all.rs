//! The list of all jobs, in the order in which `ashlar jobs` shows them.

use crate::{
    bucket_cleanup, bucket_history,
    context::Context,
    drive_reconcile, drive_upgrade, drive_watch, events, garbage, import, keys, ldap_binding, levels,
    lifecycle, log_delivery, metadata_copy, monitor, more_groups, orphans, placement, policies, ranges,
    reconcile, repair, replication, restored, restripe, rewrap,
    runner::{Runner, Spec},
    scrub, site, sizes, transfers, work,
};
use ashlar_catalog::command::TransferKind;
use ashlar_member::config::VaultConfig;
use std::{sync::Arc, time::Duration};

/// The interval at which the runner checks for a change of leadership, a pause or a trigger.
const TICK: Duration = Duration::from_secs(1);

/// Starts all jobs of a node, and `more` of the layer above.
pub fn start(context: Arc<Context>, vault: &VaultConfig, more: Spec<Context>) -> Runner<Context> {
    let times = context.member.times;
    let specs = vec![
        repair::spec(&times),
        repair::rebalance_spec(&times),
        placement::spec(),
        scrub::spec(&times),
        reconcile::spec(&times),
        drive_reconcile::spec(),
        drive_watch::spec(),
        orphans::spec(&times),
        garbage::spec(),
        lifecycle::spec(&times),
        bucket_history::upkeep::spec(),
        bucket_history::undelete::spec(),
        bucket_history::limits::spec(),
        transfers::spec(TransferKind::Transition),
        transfers::spec(TransferKind::Restore),
        transfers::spec(TransferKind::Release),
        transfers::spec(TransferKind::Restripe),
        restripe::retire::spec(),
        more_groups::spec(),
        ranges::spec(),
        ranges::upkeep::spec(),
        rewrap::spec(),
        events::spec(),
        replication::spec(),
        site::spec(),
        import::spec(),
        log_delivery::access_logs_spec(),
        log_delivery::audit_copy_spec(),
        crate::archive::spec(),
        crate::archive::heads_spec(),
        metadata_copy::spec(),
        bucket_cleanup::spec(&times),
        restored::search::spec(),
        restored::check::spec(),
        levels::spec(),
        drive_upgrade::spec(),
        policies::spec(),
        ldap_binding::spec(),
        keys::spec(vault),
        crate::tenants::rates::spec(),
        crate::tenants::usage::spec(),
        sizes::count_spec(),
        sizes::spec(),
        work::spec(),
        monitor::spec(),
        more,
    ];
    Runner::start(context, specs, TICK)
}
