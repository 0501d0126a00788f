//! `ashlar bucket compare`.

use crate::cli::{Admin, connection::Client, print_json, retire::ask, s3_uri};
use ashlar_gateway::replication::compare::{
    CURRENT, DELETED_THERE, DIFFERS, MISSING, ONLY_THERE, PENDING, UNREADABLE,
};
use ashlar_member::size::show_size;
use ashlar_proto::admin as wire;
use clap::Args;
use serde::Serialize;
use std::{
    collections::BTreeMap,
    io::{IsTerminal, stderr},
};

/// Differences of each kind that are listed, and that one run repairs. All are counted.
const LISTED_MAX: u64 = 100_000;
/// So that a request with the longest keys stays below the limit of the S3 port.
const RESENT_AT_ONCE: usize = 40;

#[derive(Args)]
pub(in crate::cli) struct Compare {
    /// Bucket name, or s3://BUCKET.
    #[arg(value_parser = s3_uri::bucket)]
    bucket: String,
    /// The destination: REMOTE/BUCKET, or BUCKET for one of this cluster.
    #[arg(value_name = "REMOTE/BUCKET")]
    to: String,
    /// Also read every version of the destination, and compare its content.
    #[arg(long)]
    read: bool,
    /// Add versions and delete markers at the destination until clients read the same, after a confirmation.
    #[arg(long)]
    repair: bool,
    /// Also send versions that were replicated and have been deleted there since.
    #[arg(long, requires = "repair")]
    resend_deleted: bool,
    /// Do not ask for a confirmation.
    #[arg(long, requires = "repair")]
    yes: bool,
    #[command(flatten)]
    admin: Admin,
}

/// The JSON output.
#[derive(Default, Serialize)]
struct Report {
    same: u64,
    same_bytes: u64,
    read: u64,
    excluded: u64,
    /// By kind.
    counts: BTreeMap<String, u64>,
    differences: Vec<wire::Difference>,
    queued: u64,
    skipped: Vec<wire::Difference>,
}

impl Report {
    fn count(&self, kind: &str) -> u64 {
        self.counts.get(kind).copied().unwrap_or(0)
    }

    fn print(&self) {
        for (kind, title) in [
            (MISSING, "missing at the destination"),
            (DELETED_THERE, "replicated, and deleted there since"),
            (DIFFERS, "different at the destination"),
            (UNREADABLE, "unreadable at the destination"),
            (CURRENT, "keys under which clients read something else"),
            (PENDING, "pending"),
            (ONLY_THERE, "only at the destination"),
        ] {
            if self.count(kind) > 0 {
                println!("{}: {}", title, self.count(kind));
                self.differences.iter().filter(|found| found.kind == kind).for_each(print_difference);
            }
        }
        println!(
            "the same on both sides: {} versions, {}; {} compared by content",
            self.same,
            show_size(self.same_bytes),
            self.read
        );
        if self.excluded > 0 {
            println!("left out by the rules: {}", self.excluded);
        }
    }
}

fn print_difference(found: &wire::Difference) {
    println!(
        "  {}  {}{}{}",
        found.version,
        found.key,
        if found.detail.is_empty() { "" } else { ": " },
        found.detail
    );
}

impl Compare {
    pub(in crate::cli) async fn run(self) -> anyhow::Result<()> {
        let mut client =
            if self.repair { self.admin.open_to_change().await? } else { self.admin.open().await? };
        let mut report = self.compare(&mut client).await?;
        if !self.admin.json {
            report.print();
        }
        let repaired = if self.repair { self.repair(&mut client, &mut report).await } else { Ok(()) };
        if self.admin.json {
            print_json(&report)?;
        }
        repaired?;
        let left = report.counts.values().sum::<u64>() - report.count(ONLY_THERE) - report.queued;
        anyhow::ensure!(left == 0, "versions that the destination lacks or has differently: {left}");
        Ok(())
    }

    async fn compare(&self, client: &mut Client) -> anyhow::Result<Report> {
        let mut request = wire::CompareBucketRequest {
            bucket: self.bucket.clone(),
            to: self.to.clone(),
            after: String::new(),
            read: self.read,
        };
        let mut report = Report::default();
        for pages in 1_u64.. {
            let page = client.call(request.clone()).await?;
            (report.same, report.same_bytes) = (report.same + page.same, report.same_bytes + page.same_bytes);
            (report.read, report.excluded) = (report.read + page.read, report.excluded + page.excluded);
            for found in page.differences {
                let count = report.counts.entry(found.kind.clone()).or_default();
                *count += 1;
                report.differences.extend((*count <= LISTED_MAX).then_some(found));
            }
            if page.next.is_empty() {
                break;
            }
            if pages.is_multiple_of(if stderr().is_terminal() { 20 } else { 500 }) {
                eprintln!("{} versions are the same so far, up to {}", report.same, page.next);
            }
            request.after = page.next;
        }
        Ok(report)
    }

    async fn repair(&self, client: &mut Client, report: &mut Report) -> anyhow::Result<()> {
        let is_sent = |found: &&wire::Difference| {
            found.kind != ONLY_THERE && (self.resend_deleted || found.kind != DELETED_THERE)
        };
        let versions: Vec<_> = report.differences.iter().filter(is_sent).cloned().collect();
        if !self.resend_deleted && report.count(DELETED_THERE) > 0 {
            eprintln!("versions that were deleted there are sent only with --resend-deleted");
        }
        if versions.is_empty() {
            eprintln!("nothing was sent");
            return Ok(());
        }
        if !self.yes {
            ask(&format!("This adds up to {} versions and delete markers to {}.", versions.len(), self.to))?;
        }
        for versions in versions.chunks(RESENT_AT_ONCE) {
            let request = wire::RepairVersionsRequest {
                continues: report.queued > 0,
                bucket: self.bucket.clone(),
                to: self.to.clone(),
                versions: versions.to_vec(),
            };
            let reply = client.call(request).await?;
            report.queued += reply.queued;
            report.skipped.extend(reply.skipped);
        }
        if !self.admin.json {
            println!(
                "queued: {}; `ashlar bucket replication status {}` shows the progress",
                report.queued, self.bucket
            );
            if !report.skipped.is_empty() {
                println!("not repaired: {}", report.skipped.len());
                report.skipped.iter().for_each(print_difference);
            }
        }
        Ok(())
    }
}
