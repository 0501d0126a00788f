//! The table of all metrics: name, kind and help text.
//!
//! `docs/reference/metrics.md` is generated from it. A comment `# TITLE: TEXT` begins a section of that page.

use Kind::{Counter, Gauge, Histogram};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Counter,
    Gauge,
    Histogram,
}

/// Names without the prefix `ashlar_`.
pub(crate) const METRICS: [(&str, Kind, &str); 115] = [
    // # Users and buckets: Labels `node`, the node number; `kind`, which is `user` or `bucket`; and `name`. See
    // `docs/operations/metrics.md`.
    (
        "usage_requests_total",
        Counter,
        "Requests of a user or bucket; denied ones count for the user `(not authorised)`",
    ),
    ("usage_errors_total", Counter, "Requests of a user or bucket with a status of 5xx, including SlowDown"),
    ("usage_received_bytes_total", Counter, "Bytes of the request bodies of a user or bucket"),
    ("usage_sent_bytes_total", Counter, "Bytes of the response bodies of a user or bucket"),
    (
        "usage_stored_bytes",
        Gauge,
        "Bytes that a user or bucket stores, as quotas count them, at the last sample",
    ),
    ("usage_stored_objects", Gauge, "Versions that a user or bucket stores, at the last sample"),
    ("usage_quota_ratio", Gauge, "Used part of the byte or object quota, whichever is fuller"),
    // # Bucket history: Label `node`. The leader of group 0 has these, at most 203 series. A deleted bucket is named
    // `sthree-ID`. While a metadata group does not answer, the sizes lack its part. See `docs/operations/history.md`.
    ("history_bytes", Gauge, "Bytes of the history of all buckets, without parity"),
    ("history_deleted_buckets", Gauge, "Deleted buckets that can be recovered"),
    ("history_waiting_buckets", Gauge, "Buckets with a request that waits for their history lock, up to 100"),
    ("history_bucket_bytes", Gauge, "Bytes of a bucket's history, by `name`, for the 100 largest"),
    (
        "history_limit_ratio",
        Gauge,
        "Used part of a history limit, by `name`, for the 100 fullest that have reached 0.8; an owner's \
         shared limit has the name of its largest bucket",
    ),
    // # Background jobs: Labels `node`, and `name`, the job. Each node reports its own part. See
    // `docs/operations/background.md`.
    ("job_backlog", Gauge, "Items that wait for a background job on this node, in the job's unit"),
    (
        "job_oldest_age_seconds",
        Gauge,
        "How long the job's oldest item has waited; 0 without a backlog. For `metadata-archive` and \
         `archive-heads`, the age of the archive",
    ),
    (
        "job_last_pass_age_seconds",
        Gauge,
        "Time since the job's last complete pass began; the node's uptime if it knows of none",
    ),
    ("job_done_total", Counter, "Items that the job has completed"),
    ("job_failures_total", Counter, "Steps of the job that failed or panicked"),
    ("job_paused", Gauge, "1 while an operator has paused the job"),
    ("job_stuck", Gauge, "1 if the job has only failed for 30 minutes, or a step hangs"),
    ("job_overdue", Gauge, "1 if the last complete pass of a weekly job began over 17.5 days ago"),
    // # S3: Label `node`, the address of the S3 port, as in `x-amz-id-2`. The node's RPC host takes the place of a
    // wildcard address.
    ("s3_requests_total", Counter, "S3 requests answered, by `operation` and `status`"),
    (
        "s3_request_seconds",
        Histogram,
        "Time from the headers of an S3 request to the end of its response, by `operation`",
    ),
    ("s3_request_bytes_total", Counter, "Bytes of S3 request bodies on the wire, by `operation`"),
    ("s3_response_bytes_total", Counter, "Bytes of S3 response bodies on the wire, by `operation`"),
    ("s3_connections", Gauge, "Open client connections"),
    ("s3_idle_connections_closed_total", Counter, "Idle connections closed to make room for new clients"),
    (
        "s3_health_requests_total",
        Counter,
        "Health checks, by `question` and `status`; no other metric counts them",
    ),
    (
        "s3_access_log_dropped_lines_total",
        Counter,
        "Access log lines dropped because the disk was too slow or failed",
    ),
    (
        "s3_certificate_expiry_timestamp_seconds",
        Gauge,
        "Expiry of the S3 port's certificate, in seconds since 1970",
    ),
    // # Event notifications: Labels `node` and `target`. A new leader may count losses again; `ashlar target list`
    // has the exact number. See `docs/operations/events.md`.
    ("events_delivered_total", Counter, "Event notifications that their `target` has acknowledged"),
    (
        "events_lost_total",
        Counter,
        "Event notifications dropped because the queue was full or the `target` was removed",
    ),
    // # Replication: Labels `node`, `group`, `bucket` and `destination`. The leader of each group reports its keys,
    // and a former leader NaN. Take the minimum of the recovery point, and the sum of the others. See
    // `docs/operations/replication.md`.
    (
        "replication_recovery_point_timestamp_seconds",
        Gauge,
        "The `destination` has all versions of the `bucket` from before this time; 0: unknown",
    ),
    ("replication_pending_versions", Gauge, "Versions of the `bucket` that wait for the `destination`"),
    ("replication_failed_versions", Gauge, "Pending versions whose last attempt failed"),
    // # Standby site: Label `node`. The leader of group 0 updates these every 30 s with what `ashlar site status`
    // shows. See `docs/operations/sites.md`.
    (
        "site_recovery_point_timestamp_seconds",
        Gauge,
        "The paired site has everything from before this time; 0: unknown",
    ),
    (
        "site_not_covered",
        Gauge,
        "Buckets, identities, providers and event targets that the paired site lacks",
    ),
    ("site_is_primary", Gauge, "1 on the primary site, 0 on the standby"),
    // # Objects: Label `node`, the node number. These cover the requests and background work that the node handled.
    ("lifecycle_expired_versions_total", Counter, "Object versions deleted by lifecycle rules"),
    ("lifecycle_aborted_uploads_total", Counter, "Multipart uploads aborted by lifecycle rules"),
    (
        "lifecycle_pass_seconds",
        Histogram,
        "Duration of one pass over the lifecycle rules of all buckets, including the work that was due",
    ),
    ("transfer_bytes_total", Counter, "Bytes rewritten, by `kind`: transition, restore or restripe"),
    (
        "transfer_failures_total",
        Counter,
        "Transitions and restores that failed and will be retried, by `kind`",
    ),
    ("datapath_put_bytes_total", Counter, "Bytes of objects committed"),
    ("datapath_get_bytes_total", Counter, "Bytes of objects returned to readers"),
    ("datapath_inline_puts_total", Counter, "Objects and parts stored inline in the metadata"),
    ("datapath_blob_puts_total", Counter, "Objects and parts written to drives as shards"),
    ("datapath_row_bytes", Gauge, "Memory held by writes in progress"),
    ("datapath_turns_waited_total", Counter, "Times that a request waited for memory"),
    (
        "datapath_discarded_read_bytes_total",
        Counter,
        "Bytes read again because there was no memory to buffer them for a stalled client",
    ),
    ("datapath_handoffs_total", Counter, "Shards written to a different drive than planned"),
    ("datapath_stragglers_total", Counter, "Slow shards that a write did not wait for"),
    ("datapath_short_commits_total", Counter, "Writes acknowledged with fewer than all shards"),
    ("datapath_filled_slots_total", Counter, "Shards skipped by a write and completed afterwards"),
    (
        "datapath_rebuilt_slots_total",
        Counter,
        "Shards rebuilt from the others of their chunk, for repair or after a write that omitted them",
    ),
    ("datapath_abandoned_writes_total", Counter, "Writes that ended without a commit"),
    ("rpc_payload_calls_total", Counter, "Shard reads and writes over payload connections"),
    ("rpc_payload_fallbacks_total", Counter, "Shard reads and writes that found no idle payload connection"),
    ("datapath_hedged_stripes_total", Counter, "Stripes read from extra drives because one drive was slow"),
    ("datapath_degraded_stripes_total", Counter, "Stripes reconstructed from parity for readers"),
    ("datapath_reconstructed_bytes_total", Counter, "Bytes reconstructed from parity for readers"),
    ("datapath_unreadable_stripes_total", Counter, "Stripes with too few readable shards"),
    (
        "datapath_corrupt_units_total",
        Counter,
        "Units that failed their checksum, on a drive or at the gateway",
    ),
    ("datapath_reported_slots_total", Counter, "Missing and corrupt shards that readers reported for repair"),
    (
        "datapath_suppressed_reports_total",
        Counter,
        "Reports of missing and corrupt shards dropped by the rate limit",
    ),
    ("datapath_garbage_rows_total", Counter, "Deleted objects processed by garbage collection"),
    ("datapath_garbage_shards_total", Counter, "Shards deleted by garbage collection"),
    // # The cluster: Label `node`. Each node reports the backlogs of the metadata groups that it leads, so sum over
    // the nodes to get the cluster's.
    (
        "node_repair_slots",
        Gauge,
        "Shards waiting for repair, by `reason`: missing, or crowded (too many of an object in one failure \
         domain)",
    ),
    ("node_garbage_rows", Gauge, "Deleted and replaced objects waiting for garbage collection"),
    (
        "node_background_share",
        Gauge,
        "Percentage of time that background work may use, given this node's client latency; 100 without \
         clients",
    ),
    (
        "node_repair_rate",
        Gauge,
        "Shards rebuilt or moved per second in the whole cluster, as this node sees it",
    ),
    ("node_work_unknown", Gauge, "1 while older data is still being scanned, so more may need repair"),
    (
        "node_certificate_expires_seconds",
        Gauge,
        "Expiry of the node-to-node certificate, in seconds since 1970",
    ),
    ("node_certificate_overdue", Gauge, "1 if renewal of the node-to-node certificate is overdue"),
    (
        "node_verdict",
        Gauge,
        "Cluster status as this node sees it: 0 SAFE, 1 NOT KNOWN YET, 2 LOOK or RESTORED, 3 DANGER; `ashlar \
         status` gives the reason",
    ),
    (
        "node_margin",
        Gauge,
        "Further failure domains whose loss all data is sure to survive; 0 while that is not known",
    ),
    ("node_drive_failed", Gauge, "1 if the `drive` has failed or is missing"),
    ("node_metadata_free_bytes", Gauge, "Free space on the device of the data directory"),
    // # Drives: Label `drive`, the drive's UUID. See `docs/operations/drives.md`.
    ("drive_live_bytes", Gauge, "Bytes of live shards"),
    ("drive_dead_bytes", Gauge, "Bytes of deleted data not yet reclaimed"),
    ("drive_used_bytes", Gauge, "Live and dead bytes together"),
    ("drive_free_bytes", Gauge, "Bytes available for new shards; 0 when the drive is full"),
    (
        "drive_compaction_debt_bytes",
        Gauge,
        "Live bytes in segments waiting for compaction; if it grows for hours, the drive is too full or \
         too slow",
    ),
    ("drive_corrupt_units_total", Counter, "Units and shard descriptions that failed verification (bit rot)"),
    ("drive_queue_jobs", Gauge, "Records waiting for the drive's commit thread"),
    ("drive_batch_records", Histogram, "Records committed by one flush; 1 means that no writes were batched"),
    (
        "drive_preflight_flush_seconds",
        Gauge,
        "Time of a durable write on the drive, as preflight last measured it before the node started",
    ),
    ("drive_batch_bytes", Histogram, "Size of a batch written to the drive's log"),
    ("drive_batch_seconds", Histogram, "Time from the start of a batch to its acknowledgements"),
    ("drive_log_write_seconds", Histogram, "Time to write a batch to the drive's log, without the flush"),
    (
        "drive_flush_seconds",
        Histogram,
        "Time to flush a batch; slow flushes are the first sign of device wear or a full cache",
    ),
    (
        "shard_write_seconds",
        Histogram,
        "Time from a shard's first unit to its durable commit, including the sender's pauses",
    ),
    ("shard_read_bytes_total", Counter, "Shard payload read and verified"),
    // # Metadata: Labels `node` and `group`, so one series per replica. See `docs/operations/metadata-groups.md`.
    ("metadata_proposal_seconds", Histogram, "Time from a proposal at the leader to its outcome"),
    ("metadata_read_seconds", Histogram, "Duration of linearizable reads"),
    ("metadata_leads", Gauge, "1 if the replica is the leader and hears from a majority of voters"),
    ("metadata_unsound", Gauge, "1 if the replica's condition is anything but sound"),
    (
        "metadata_lag_entries",
        Gauge,
        "On a leader, entries that its slowest member lacks; on others, entries committed but not applied",
    ),
    ("metadata_term", Gauge, "Current Raft term of the replica"),
    ("metadata_commit_index", Gauge, "Index of the replica's last committed log entry"),
    ("metadata_applied_index", Gauge, "Index of the replica's last applied log entry"),
    (
        "metadata_applied_entries_total",
        Counter,
        "Entries applied since the replica was opened, including those in installed snapshots",
    ),
    ("metadata_log_bytes", Gauge, "Bytes of the Raft log used by the group"),
    ("metadata_snapshot_age_seconds", Gauge, "Age of the group's last snapshot"),
    ("metadata_digest_mismatches_total", Counter, "Consistency checks of replicas that found a difference"),
    (
        "metadata_reinstalls_total",
        Counter,
        "Times that a replica's tables were replaced with those of another replica",
    ),
    (
        "metadata_clock_skew_seconds",
        Gauge,
        "How far a voter's clock is ahead of the median, as seen by a leader; by `node` and `voter` only",
    ),
    // # The Raft log: No labels, because all replicas of a node share it.
    ("raft_log_write_seconds", Histogram, "Time to write a batch to the Raft log, without the flush"),
    ("raft_log_flush_seconds", Histogram, "Time to flush a batch of the Raft log"),
    ("raft_log_batch_bytes", Histogram, "Size of a batch written to the Raft log"),
    (
        "raft_log_preflight_flush_seconds",
        Gauge,
        "Time of a durable write in the data directory, as preflight last measured it before the node \
         started",
    ),
    // # The process: No labels.
    ("process_cpu_microseconds_total", Counter, "CPU time of all threads of the process"),
    ("process_processors", Gauge, "Processors available to the process"),
    ("process_read_bytes_total", Counter, "Bytes read from devices, as counted by the kernel"),
    ("process_written_bytes_total", Counter, "Bytes written to devices, as counted by the kernel"),
    ("process_resident_bytes", Gauge, "Resident memory of the process"),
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
        for name in ["node", "jobs", "gateway", "member", "s3api", "datapath", "storage", "metadata", "rpc"] {
            sources(&workspace().join(name).join("src"), &mut files);
        }
        let read = |file: PathBuf| recorded(&fs::read_to_string(file).unwrap());
        let found: BTreeSet<String> = files.into_iter().flat_map(read).collect();
        assert_eq!(found, METRICS.iter().map(|(name, ..)| (*name).to_owned()).collect());
    }
}
