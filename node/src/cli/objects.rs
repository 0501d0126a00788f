//! `ashlar objects`: lists unreadable and degraded objects.

use super::{Admin, print_json};
use ashlar_proto::admin as wire;
use ashlar_runtime::{Clock, RealClock};
use clap::{ArgGroup, Args};
use serde_json::json;
use std::{collections::BTreeMap, time::Duration};

/// Interval between progress lines.
const PROGRESS: Duration = Duration::from_secs(5);
const KEYS_MOVED: &str = "keys may have moved between metadata groups meanwhile; run the command again";
const MORE_SMALL_OBJECTS: &str = "the search for damaged small objects, or for their copies in the metadata archive, has not \
                                  ended; run the command again. The search pauses at 4,096 objects of any buckets \
                                  in a metadata group, until they are repaired, deleted or purged";

#[derive(Args)]
#[command(group(ArgGroup::new("which").required(true)))]
pub(super) struct Objects {
    /// Only objects of this bucket.
    bucket: Option<String>,
    /// List the objects that have too few shards to be read now.
    #[arg(long, group = "which")]
    unreadable: bool,
    /// List the objects that lack any shard, unreadable ones included.
    #[arg(long, group = "which")]
    degraded: bool,
    /// Stop after this many objects.
    #[arg(long, value_name = "COUNT", default_value_t = 100_000)]
    limit: usize,
    #[command(flatten)]
    admin: Admin,
}

impl Objects {
    pub(super) async fn run(self) -> anyhow::Result<()> {
        let Self { bucket, degraded, limit, admin, unreadable: _ } = self;
        let bucket = bucket.as_deref().unwrap_or_default().trim_start_matches("s3://").trim_end_matches('/');
        let mut request =
            wire::DamagedObjectsRequest { bucket: bucket.into(), degraded, after: String::new() };
        let (clock, mut found) = (RealClock::new(), BTreeMap::new());
        let (mut shown, mut old_copy_chunks) = (clock.monotonic(), 0);
        let restore = admin.ask(wire::StatusRequest {}).await.ok().and_then(|status| status.verdict?.restore);
        let gap = restore.and_then(|report| gap(&report, bucket));
        let mut more_small_objects = false;
        let keys_moved = loop {
            let page = admin.ask(request.clone()).await?;
            let hidden = page.hidden.into_iter().map(|object| (true, object));
            for (is_hidden, object) in page.objects.into_iter().map(|object| (false, object)).chain(hidden) {
                // An object is as damaged as its worst chunk.
                let name = (is_hidden, object.bucket.clone(), object.key.clone(), object.version_id.clone());
                let known = found.entry(name).or_insert_with(|| object.clone());
                if object.available_shards < known.available_shards {
                    *known = object;
                }
            }
            old_copy_chunks += page.old_copy_chunks;
            more_small_objects |= page.more_small_objects;
            request.after = page.next;
            if request.after.is_empty() || found.len() > limit {
                break page.incomplete;
            }
            if clock.monotonic() >= shown + PROGRESS {
                eprintln!("still checking; {} objects found so far", found.len());
                shown = clock.monotonic();
            }
        };
        let more = found.len() > limit;
        let visible = found.keys().take(limit).filter(|(is_hidden, ..)| !is_hidden).count();
        let all: Vec<wire::DamagedObject> = found.into_values().take(limit).collect();
        let (objects, hidden) = all.split_at(visible);
        let causes = [
            gap.as_deref(),
            keys_moved.then_some(KEYS_MOVED),
            more_small_objects.then_some(MORE_SMALL_OBJECTS),
        ];
        let incomplete = causes.iter().any(Option::is_some);
        let warn = || {
            for cause in causes.iter().flatten() {
                eprintln!("warning: objects can be missing from this list, because {cause}");
            }
        };
        if admin.json {
            warn();
            return print_json(&json!({
                "objects": objects, "hidden": hidden,
                "more": more, "incomplete": incomplete, "old_copy_chunks": old_copy_chunks
            }));
        }
        print(objects, hidden);
        if hidden.iter().any(|object| !object.readable) {
            eprintln!(
                "note: (hidden) versions are only in a bucket's history, so do not delete their keys. They go when they \
                 expire, or with all history of the key by `ashlar purge s3://BUCKET/KEY --exact`"
            );
        }
        let state = if degraded { "degraded" } else { "unreadable" };
        if old_copy_chunks > 0 {
            eprintln!(
                "note: {state} chunks of old copies: {old_copy_chunks}. Only \
                 metadata backups from before a re-striping or transition need them"
            );
        }
        warn();
        if more {
            eprintln!("there are more; raise --limit, or name a bucket");
        } else if all.is_empty() && !incomplete {
            println!(
                "no object is known to be {state}; `ashlar drive verify` finds damaged shards that no read has met yet, \
                 and `ashlar backup metadata` reads all small objects"
            );
        }
        Ok(())
    }
}

/// Why a restore makes the list of a bucket incomplete. An empty name stands for all buckets.
fn gap(report: &wire::RestoreReport, bucket: &str) -> Option<String> {
    match report.buckets_with_lost_ranges.iter().find(|lost| bucket.is_empty() || *lost == bucket) {
        Some(lost) => Some(format!("a range of keys is lost; see `ashlar bucket info {lost}`")),
        None => (!report.groups_left.is_empty()).then(|| "the restore is still being checked".to_owned()),
    }
}

fn print(objects: &[wire::DamagedObject], hidden: &[wire::DamagedObject]) {
    let visible = objects.iter().map(|object| {
        (object, if object.version_id.is_empty() { "(upload)" } else { object.version_id.as_str() })
    });
    // An S3 delete with the id of a hidden version could remove a live one.
    let rows = Vec::from_iter(visible.chain(hidden.iter().map(|object| (object, "(hidden)"))));
    let width = rows.iter().map(|(_, version)| version.len()).max().unwrap_or(0).max("VERSION".len());
    if !rows.is_empty() {
        println!("STATE       SHARDS  NEEDED  {:<width$}  OBJECT", "VERSION");
    }
    for (object, version) in rows {
        let state = if object.readable { "degraded" } else { "unreadable" };
        let shards = format!("{}/{}", object.available_shards, object.total_shards);
        println!(
            "{state:<11} {shards:<7} {:<7} {:<width$}  {}/{}",
            object.needed_shards, version, object.bucket, object.key
        );
    }
}
