//! `ashlar bucket split` and `ashlar bucket merge`.

use super::{Admin, connection::is_refusal, print_json, print_warnings, s3_uri};
use ashlar_proto::admin as wire;
use ashlar_runtime::{Clock, RealClock};
use clap::Args;
use std::time::Duration;

const POLL: Duration = Duration::from_millis(500);

#[derive(Args)]
#[command(group = clap::ArgGroup::new("layout").required(true))]
pub(super) struct Split {
    /// Split into this many ranges with about the same number of versions, each in a group of its own.
    #[arg(long, value_name = "N", group = "layout")]
    into: Option<u32>,
    /// Begin a range at this key or prefix. Repeat it for more ranges. Replaces the present ranges.
    #[arg(long, value_name = "KEY", group = "layout")]
    at: Vec<String>,
    /// Cancel the rest of a split or merge. Keys that have moved stay where they are.
    #[arg(long, group = "layout")]
    stop: bool,
    #[command(flatten)]
    common: Merge,
}

#[derive(Args)]
pub(super) struct Merge {
    /// Bucket name, or s3://BUCKET.
    #[arg(value_parser = s3_uri::bucket)]
    bucket: String,
    /// Return only when all keys have moved, and show the progress meanwhile. Fails if another command cancels the moves.
    #[arg(long)]
    wait: bool,
    #[command(flatten)]
    admin: Admin,
}

impl Split {
    pub(super) async fn run(self) -> anyhow::Result<()> {
        let Self { into, at, stop, common } = self;
        let uri = format!("s3://{}/", common.bucket);
        let at = at.iter().map(|key| key.strip_prefix(&uri).unwrap_or(key).to_owned()).collect();
        let unchanged = if stop { "no keys are moving" } else { "the bucket already has these ranges" };
        common
            .change(
                wire::SplitBucketRequest { at, into: into.unwrap_or(0), stop, ..Default::default() },
                unchanged,
            )
            .await
    }
}

impl Merge {
    pub(super) async fn run(self) -> anyhow::Result<()> {
        self.change(wire::SplitBucketRequest { merge: true, ..Default::default() }, "the bucket is not split")
            .await
    }

    async fn change(self, request: wire::SplitBucketRequest, unchanged: &str) -> anyhow::Result<()> {
        let at = request.at.clone();
        let mut reply =
            self.admin.change(wire::SplitBucketRequest { bucket: self.bucket.clone(), ..request }).await?;
        if !reply.changed {
            eprintln!("nothing changed: {unchanged}");
        }
        if self.wait {
            let end = self.follow(reply.cancelled_plans).await?;
            reply = wire::BucketRangesReply { changed: reply.changed, warnings: reply.warnings, ..end };
            let lacks_a_range = at.iter().any(|key| reply.ranges.iter().all(|range| range.start != *key));
            // A key that stays ends a range of its own.
            let has_an_island =
                !at.is_empty() && reply.ranges.iter().any(|range| range.start.ends_with('\0'));
            if lacks_a_range
                || has_an_island
                || request.merge && reply.ranges.iter().any(|range| range.group != Some(reply.home_group))
            {
                reply.warnings.push(
                    "some keys have too many versions or parts to move, and stay in their groups".into(),
                );
            }
            if reply.ranges.len() < request.into as usize {
                reply.warnings.push(
                    "there are fewer ranges than requested, because the versions of one key stay together"
                        .into(),
                );
            }
        }
        print_warnings(&reply.warnings);
        if self.admin.json {
            return print_json(&reply);
        }
        print(&reply);
        if reply.moves_left > 0 {
            println!(
                "The keys move in the background. `ashlar bucket info {}` shows the progress.",
                self.bucket
            );
        }
        Ok(())
    }

    async fn follow(&self, cancelled_plans: u64) -> anyhow::Result<wire::BucketRangesReply> {
        let (clock, mut shown) = (RealClock::new(), String::new());
        loop {
            let text = match self.admin.ask(wire::BucketRangesRequest { bucket: self.bucket.clone() }).await {
                Ok(reply) if reply.cancelled_plans != cancelled_plans => anyhow::bail!(
                    "another command has cancelled or replaced these moves; see `ashlar bucket info {}`",
                    self.bucket
                ),
                Ok(reply) if reply.moves_left == 0 => return Ok(reply),
                Ok(reply) => progress(&reply),
                Err(error) if is_refusal(&error) => return Err(error),
                // The node may be restarting; the work continues without it.
                Err(error) => format!("no answer, retrying: {error:#}"),
            };
            if text != shown {
                eprintln!("{text}");
                shown = text;
            }
            clock.sleep(POLL).await;
        }
    }
}

fn progress(reply: &wire::BucketRangesReply) -> String {
    let waiting =
        if reply.waiting.is_empty() { String::new() } else { format!("; waiting: {}", reply.waiting) };
    let next = reply.moves.first().map(|next| format!("; group {} gets {}", next.group, extent(next)));
    let next = next.unwrap_or_default();
    format!("versions moved: {}, ranges to fill: {}{next}{waiting}", reply.versions_moved, reply.moves_left)
}

fn extent(planned: &wire::BucketMove) -> String {
    match (planned.versions, &planned.end) {
        (Some(versions), _) => format!("the next {versions} versions"),
        (None, Some(end)) => format!("the keys up to {:?}", end.trim_end_matches('\0')),
        (None, None) => "the remaining keys".to_owned(),
    }
}

pub(super) fn print(reply: &wire::BucketRangesReply) {
    println!(
        "ranges               {}{}",
        reply.ranges.len(),
        if reply.manual { ", set by command" } else { "" }
    );
    for range in &reply.ranges {
        let start = match range.start.strip_suffix('\0') {
            Some(key) => format!("after {key:?}"),
            None if range.start.is_empty() => "from the first key".to_owned(),
            None => format!("from {:?}", range.start),
        };
        let owner = range.group.map_or("LOST".to_owned(), |group| format!("group {group}"));
        println!("  {owner:<18} {start}");
    }
    let versions = Vec::from_iter(reply.groups.iter().map(|wire::BucketGroup { group, versions }| {
        versions.map_or(format!("group {group} does not respond"), |versions| {
            format!("{versions} in group {group}")
        })
    }));
    if !versions.is_empty() {
        println!("versions             {}", versions.join(", "));
    }
    if reply.moves_left > 0 {
        println!("moving               {}", progress(reply));
    }
    for planned in reply.moves.iter().skip(1) {
        println!("  then group {:<7} {}", planned.group, extent(planned));
    }
}
