//! Which drives are slow, from what all nodes report in their pings. Pure.
//!
//! A drive counts as slow if a gateway's requests have found it so, and its own node's probe agrees. Gateways then avoid
//! it without testing it with client requests, until the probe is fast again. Neither source suffices alone: a probe
//! is noisy, and a gateway learns of a recovery only by using the drive.

use ashlar_types::{DriveId, NodeId};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

/// A slow probe takes so many times the median of all drives, and at least so long.
const FACTOR: u32 = 4;
const SLOW_MIN: Duration = Duration::from_millis(5);

#[derive(Debug, Default)]
pub(super) struct Slowness {
    /// By the gateway that reports them.
    pub(super) reported: BTreeMap<NodeId, BTreeSet<DriveId>>,
    /// How long each drive's latest probe took.
    pub(super) probes: BTreeMap<DriveId, Duration>,
}

impl Slowness {
    pub(super) fn confirmed(&self) -> BTreeSet<DriveId> {
        let mut times: Vec<Duration> = self.probes.values().copied().collect();
        times.sort_unstable();
        let limit = times.get(times.len() / 2).map_or(SLOW_MIN, |median| SLOW_MIN.max(*median * FACTOR));
        let is_slow = |drive: &DriveId| self.probes.get(drive).is_some_and(|time| *time >= limit);
        self.reported.values().flatten().copied().filter(is_slow).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_drive_is_slow_while_a_gateway_and_its_probe_agree() {
        let confirmed = |reported: &[u32], probes_ms: &[u64]| {
            let reported = [(NodeId(9), reported.iter().copied().map(DriveId).collect())].into();
            let probes =
                (0..).map(DriveId).zip(probes_ms.iter().copied().map(Duration::from_millis)).collect();
            Slowness { reported, probes }.confirmed().into_iter().map(|drive| drive.0).collect::<Vec<_>>()
        };
        assert_eq!(confirmed(&[0, 1, 7], &[40, 2, 2, 2, 40]), [0]);
        assert_eq!(confirmed(&[0], &[40, 30, 30]), [0; 0], "all are slow");
        assert_eq!(confirmed(&[0], &[4, 0, 0]), [0; 0], "too short to matter");
        assert_eq!(confirmed(&[0], &[]), [0; 0], "earlier releases report no probes");
    }
}
