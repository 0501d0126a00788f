//! Metrics of the data path. All carry the label `node`.

use ashlar_types::NodeId;
use metrics::{Counter, Gauge, Unit, counter, describe_counter, describe_gauge, gauge};

/// Handles made once: counting costs one addition.
pub(crate) struct Metrics {
    pub(crate) put_bytes: Counter,
    pub(crate) get_bytes: Counter,
    pub(crate) inline_puts: Counter,
    pub(crate) blob_puts: Counter,
    pub(crate) short_commits: Counter,
    pub(crate) handoffs: Counter,
    pub(crate) stragglers: Counter,
    pub(crate) filled_slots: Counter,
    pub(crate) rebuilt_slots: Counter,
    pub(crate) turns_waited: Counter,
    pub(crate) discarded_read_bytes: Counter,
    pub(crate) abandoned_writes: Counter,
    pub(crate) hedged_stripes: Counter,
    pub(crate) degraded_stripes: Counter,
    pub(crate) reconstructed_bytes: Counter,
    pub(crate) corrupt_units: Counter,
    pub(crate) unreadable_stripes: Counter,
    pub(crate) reported_slots: Counter,
    pub(crate) suppressed_reports: Counter,
    pub(crate) garbage_rows: Counter,
    pub(crate) garbage_shards: Counter,
    pub(crate) row_bytes: Gauge,
}

impl Metrics {
    pub(crate) fn new(node: NodeId) -> Self {
        let node = node.to_string();
        let count = |name: &'static str, unit, help: &'static str| {
            describe_counter!(name, unit, help);
            counter!(name, "node" => node.clone())
        };
        describe_gauge!(
            "datapath_row_bytes",
            Unit::Bytes,
            "Bytes of stripe rows held in memory by writes in progress"
        );
        Self {
            put_bytes: count("datapath_put_bytes_total", Unit::Bytes, "Object bytes committed"),
            get_bytes: count("datapath_get_bytes_total", Unit::Bytes, "Object bytes returned to readers"),
            inline_puts: count(
                "datapath_inline_puts_total",
                Unit::Count,
                "Objects and parts stored inline in metadata",
            ),
            blob_puts: count("datapath_blob_puts_total", Unit::Count, "Objects and parts written to drives"),
            short_commits: count(
                "datapath_short_commits_total",
                Unit::Count,
                "Writes acknowledged with fewer than all shards",
            ),
            handoffs: count(
                "datapath_handoffs_total",
                Unit::Count,
                "Shards written to a drive outside their placement group",
            ),
            stragglers: count(
                "datapath_stragglers_total",
                Unit::Count,
                "Slow shard writes that a commit did not wait for",
            ),
            filled_slots: count(
                "datapath_filled_slots_total",
                Unit::Count,
                "Shards completed after their write was acknowledged",
            ),
            rebuilt_slots: count(
                "datapath_rebuilt_slots_total",
                Unit::Count,
                "Missing shards rebuilt from the other shards of their chunk",
            ),
            turns_waited: count(
                "datapath_turns_waited_total",
                Unit::Count,
                "Times a request had to wait for buffer memory",
            ),
            discarded_read_bytes: count(
                "datapath_discarded_read_bytes_total",
                Unit::Bytes,
                "Bytes read twice because there was no memory to buffer them for a paused client",
            ),
            abandoned_writes: count(
                "datapath_abandoned_writes_total",
                Unit::Count,
                "Writes to drives that ended without a commit",
            ),
            hedged_stripes: count(
                "datapath_hedged_stripes_total",
                Unit::Count,
                "Stripes read from additional drives because one drive was slow",
            ),
            degraded_stripes: count(
                "datapath_degraded_stripes_total",
                Unit::Count,
                "Stripes read by reconstruction",
            ),
            reconstructed_bytes: count(
                "datapath_reconstructed_bytes_total",
                Unit::Bytes,
                "Bytes reconstructed from other shards for reads",
            ),
            corrupt_units: count(
                "datapath_corrupt_units_total",
                Unit::Count,
                "Units that failed their checksum on a drive or at the gateway",
            ),
            unreadable_stripes: count(
                "datapath_unreadable_stripes_total",
                Unit::Count,
                "Stripes with too few readable shards",
            ),
            reported_slots: count(
                "datapath_reported_slots_total",
                Unit::Count,
                "Missing or corrupt shards reported for repair",
            ),
            suppressed_reports: count(
                "datapath_suppressed_reports_total",
                Unit::Count,
                "Reports of damaged shards dropped by the rate limit",
            ),
            garbage_rows: count(
                "datapath_garbage_rows_total",
                Unit::Count,
                "Rows completed by garbage collection",
            ),
            garbage_shards: count(
                "datapath_garbage_shards_total",
                Unit::Count,
                "Shards deleted by garbage collection",
            ),
            row_bytes: gauge!("datapath_row_bytes", "node" => node),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn handles_can_be_made_for_several_nodes_of_one_process() {
        for node in [1, 2] {
            Metrics::new(NodeId(node)).put_bytes.increment(1);
        }
    }
}
