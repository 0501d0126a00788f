//! The table of all metrics: name, kind and help text. `docs/operations/metrics.md` lists the same metrics.

use Kind::{Counter, Gauge, Histogram};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Counter,
    Gauge,
    Histogram,
}

/// Names without the prefix `ashlar_`.
pub(crate) const METRICS: [(&str, Kind, &str); 85] = [
    ("s3_requests_total", Counter, "Requests answered"),
    ("s3_request_seconds", Histogram, "From the head of a request to the end of its response"),
    ("s3_request_bytes_total", Counter, "Bytes of bodies, as they went over the wire"),
    ("s3_response_bytes_total", Counter, "Bytes of bodies, as they went over the wire"),
    ("s3_connections", Gauge, "Open connections of clients"),
    (
        "s3_idle_connections_closed_total",
        Counter,
        "Idle connections that were closed because new clients found no place",
    ),
    ("s3_health_requests_total", Counter, "Health requests; they are in no other metric"),
    (
        "s3_access_log_dropped_lines_total",
        Counter,
        "Lines that the access log lost because its disk was too slow, or failed",
    ),
    (
        "s3_certificate_expiry_timestamp_seconds",
        Gauge,
        "When the certificate for clients expires, in seconds since 1970",
    ),
    ("lifecycle_expired_versions_total", Counter, "Versions, and uploads, that lifecycle rules deleted"),
    ("lifecycle_aborted_uploads_total", Counter, "Versions, and uploads, that lifecycle rules deleted"),
    ("lifecycle_pass_seconds", Histogram, "One pass over the rules of all buckets, with all that was due"),
    ("transfer_bytes_total", Counter, "Bytes that were written again, by `kind`: transition or restore"),
    (
        "transfer_failures_total",
        Counter,
        "Transitions and restores that failed and are tried again, by `kind`",
    ),
    ("datapath_put_bytes_total", Counter, "Bytes of objects that were committed, and handed to readers"),
    ("datapath_get_bytes_total", Counter, "Bytes of objects that were committed, and handed to readers"),
    (
        "datapath_inline_puts_total",
        Counter,
        "Objects and parts that were kept with the metadata, and written to drives",
    ),
    (
        "datapath_blob_puts_total",
        Counter,
        "Objects and parts that were kept with the metadata, and written to drives",
    ),
    ("datapath_row_bytes", Gauge, "Memory of what is being written"),
    ("datapath_turns_waited_total", Counter, "Times that a request had to wait for memory"),
    (
        "datapath_discarded_read_bytes_total",
        Counter,
        "Bytes that were read again because there was no memory to keep them for a client that paused",
    ),
    ("datapath_handoffs_total", Counter, "Shards that another drive took than the one planned"),
    ("datapath_stragglers_total", Counter, "Shards that a write did not wait for"),
    ("datapath_short_commits_total", Counter, "Writes that were acknowledged with fewer than all shards"),
    ("datapath_filled_slots_total", Counter, "Of the shards left out, those that were finished afterwards"),
    ("datapath_rebuilt_slots_total", Counter, "Those that the gateway made anew from the others"),
    ("datapath_abandoned_writes_total", Counter, "Writes that ended without a commit"),
    (
        "datapath_hedged_stripes_total",
        Counter,
        "Stripes for which further drives were asked because one was slow",
    ),
    ("datapath_degraded_stripes_total", Counter, "Stripes, and bytes, that were rebuilt for readers"),
    ("datapath_reconstructed_bytes_total", Counter, "Stripes, and bytes, that were rebuilt for readers"),
    ("datapath_unreadable_stripes_total", Counter, "Stripes of which too few shards could be read"),
    (
        "datapath_corrupt_units_total",
        Counter,
        "Units that failed their checksum, on a drive or at the gateway",
    ),
    (
        "datapath_reported_slots_total",
        Counter,
        "Missing and corrupt shards that readers reported, and reports that the rate limit dropped",
    ),
    (
        "datapath_suppressed_reports_total",
        Counter,
        "Missing and corrupt shards that readers reported, and reports that the rate limit dropped",
    ),
    ("datapath_garbage_rows_total", Counter, "Deleted objects that were worked off, and their shards"),
    ("datapath_garbage_shards_total", Counter, "Deleted objects that were worked off, and their shards"),
    (
        "node_repair_slots",
        Gauge,
        "Shards that are missing, or crowded: in a failure domain that holds too many of their object",
    ),
    ("node_garbage_rows", Gauge, "Deleted and replaced objects whose shards are still there"),
    (
        "node_background_share",
        Gauge,
        "Percent of its time that background work takes at most, for what clients feel",
    ),
    ("node_repair_rate", Gauge, "Shards of the whole cluster that are made again or moved, a second"),
    ("node_work_unknown", Gauge, "1 while older data is still being looked at: there may be more to repair"),
    (
        "node_certificate_expires_seconds",
        Gauge,
        "When the certificate between nodes expires, in seconds since 1970",
    ),
    ("node_certificate_overdue", Gauge, "1 if it was not renewed when it was due"),
    (
        "node_verdict",
        Gauge,
        "How urgent it is to look, as the node sees the cluster: 0 safe, 1 not known yet, 2 look, 3 danger",
    ),
    ("node_margin", Gauge, "Further losses of a failure domain that all data is sure to survive"),
    ("node_drive_failed", Gauge, "1 where a drive of the node is failed or not there"),
    ("node_metadata_free_bytes", Gauge, "What the device of the data directory has left"),
    ("drive_live_bytes", Gauge, "Bytes that shards need; bytes that come back"),
    ("drive_dead_bytes", Gauge, "Bytes that shards need; bytes that come back"),
    ("drive_used_bytes", Gauge, "Live and dead; what new shards can take, 0 when full"),
    ("drive_free_bytes", Gauge, "Live and dead; what new shards can take, 0 when full"),
    (
        "drive_compaction_debt_bytes",
        Gauge,
        "Live bytes in segments that should be emptied, at the last pass; if it grows for hours, the drive is too full or too slow to keep up",
    ),
    (
        "drive_corrupt_units_total",
        Counter,
        "Units, or shards whose description is damaged, that did not verify",
    ),
    ("drive_queue_jobs", Gauge, "Records that wait for the commit thread"),
    (
        "drive_batch_records",
        Histogram,
        "Records committed by one flush; 1 means that nobody waited for another",
    ),
    (
        "drive_preflight_flush_seconds",
        Gauge,
        "How long a block took to be durable when preflight last looked at the drive's directory before the node started",
    ),
    ("drive_batch_bytes", Histogram, "Length of a batch"),
    ("drive_batch_seconds", Histogram, "From taking up a batch to its answers"),
    (
        "drive_log_write_seconds",
        Histogram,
        "Of that, the write and the flush; a flush that became slow is the device's first sign of wear or of a full cache",
    ),
    (
        "drive_flush_seconds",
        Histogram,
        "Of that, the write and the flush; a flush that became slow is the device's first sign of wear or of a full cache",
    ),
    (
        "shard_write_seconds",
        Histogram,
        "From the first unit of a shard until its commit was durable, the sender's pauses included",
    ),
    ("shard_read_bytes_total", Counter, "Payload that was read and verified"),
    ("metadata_proposal_seconds", Histogram, "From the proposal at the leader to its outcome"),
    ("metadata_read_seconds", Histogram, "Linearizable reads"),
    ("metadata_leads", Gauge, "1 where the replica leads and hears from most voters"),
    ("metadata_unsound", Gauge, "1 unless the replica is sound"),
    (
        "metadata_lag_entries",
        Gauge,
        "Of a leader: what its slowest member lacks; of others: committed and not applied",
    ),
    ("metadata_term", Gauge, "Where the group is"),
    ("metadata_commit_index", Gauge, "Where the group is"),
    ("metadata_applied_index", Gauge, "Where the group is"),
    ("metadata_applied_entries_total", Counter, "Entries applied since the replica was opened"),
    ("metadata_log_bytes", Gauge, "The group's share of the log; age of its last snapshot"),
    ("metadata_snapshot_age_seconds", Gauge, "The group's share of the log; age of its last snapshot"),
    (
        "metadata_digest_mismatches_total",
        Counter,
        "Differences that were found between replicas; tables that were replaced by those of another one",
    ),
    (
        "metadata_reinstalls_total",
        Counter,
        "Differences that were found between replicas; tables that were replaced by those of another one",
    ),
    (
        "metadata_clock_skew_seconds",
        Gauge,
        "How far a voter's clock is ahead of the median, as a leader sees it",
    ),
    ("raft_log_write_seconds", Histogram, "Write and flush of a batch"),
    ("raft_log_flush_seconds", Histogram, "Write and flush of a batch"),
    ("raft_log_batch_bytes", Histogram, "Length of a batch"),
    (
        "raft_log_preflight_flush_seconds",
        Gauge,
        "How long a block took to be durable when preflight last looked at the data directory before the node started",
    ),
    ("process_cpu_microseconds_total", Counter, "Processor time of all threads of the process"),
    ("process_processors", Gauge, "Processors that the process may use"),
    ("process_read_bytes_total", Counter, "Bytes from and to devices, as far as the kernel counts them"),
    ("process_written_bytes_total", Counter, "Bytes from and to devices, as far as the kernel counts them"),
    ("process_resident_bytes", Gauge, "Memory that the process has"),
];

#[cfg(test)]
mod tests {
    use super::*;
    use std::{
        collections::BTreeSet,
        fs,
        path::{Path, PathBuf},
    };

    fn workspace() -> &'static Path {
        Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap()
    }

    fn sources(dir: &Path, found: &mut Vec<PathBuf>) {
        for entry in fs::read_dir(dir).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() {
                sources(&path, found);
            } else if path.extension().is_some_and(|extension| extension == "rs") {
                found.push(path);
            }
        }
    }

    /// In files that record metrics, every string literal in snake case is a metric name.
    fn recorded(text: &str) -> Vec<String> {
        let product = text.split("#[cfg(test)]").next().unwrap();
        if !["counter!(", "gauge!(", "histogram!("].iter().any(|call| product.contains(call)) {
            return Vec::new();
        }
        let is_name = |text: &&str| {
            text.contains('_')
                && text.chars().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '_')
        };
        product.split('"').skip(1).step_by(2).filter(is_name).map(str::to_owned).collect()
    }

    #[test]
    fn the_table_has_what_the_program_records() {
        let mut files = Vec::new();
        for name in ["node", "jobs", "gateway", "member", "s3api", "datapath", "storage", "metadata"] {
            sources(&workspace().join(name).join("src"), &mut files);
        }
        let read = |file: PathBuf| recorded(&fs::read_to_string(file).unwrap());
        let found: BTreeSet<String> = files.into_iter().flat_map(read).collect();
        assert_eq!(found, METRICS.iter().map(|(name, ..)| (*name).to_owned()).collect());
    }

    #[test]
    fn the_page_has_every_metric_with_its_kind() {
        let page = fs::read_to_string(workspace().join("docs/operations/metrics.md")).unwrap();
        for (name, kind, _) in METRICS {
            let kind = match kind {
                Counter => "counter",
                Gauge => "gauge",
                Histogram => "histogram",
            };
            let name = format!("`ashlar_{name}`");
            let row = page.lines().find(|line| line.starts_with("| `ashlar_") && line.contains(&name));
            assert!(row.is_some_and(|row| row.contains(kind)), "{name} is not in the page as a {kind}");
        }
    }
}
