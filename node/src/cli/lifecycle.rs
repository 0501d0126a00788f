//! `ashlar bucket lifecycle`: previews and activates a bucket's lifecycle rules.

use super::{Admin, print_changed, print_json, s3_uri, service_account::read_text, status::size};
use ashlar_proto::admin as wire;
use clap::{Args, Subcommand};
use std::path::PathBuf;

/// Versions between two progress lines.
const PROGRESS_EVERY: u64 = 1_000_000;
const EXAMPLES: usize = 10;

#[derive(Subcommand)]
pub(super) enum Lifecycle {
    /// Show what the rules would delete now. Deletes nothing.
    Plan(Plan),
    /// Activate rules that were imported, or that an older build stored but did not apply.
    Start(Start),
}

#[derive(Args)]
pub(super) struct Plan {
    /// Bucket name, or s3://BUCKET.
    #[arg(value_parser = s3_uri::bucket)]
    bucket: String,
    /// Preview the rules in this file instead of the bucket's. Takes XML, or the JSON of `aws s3api
    /// put-bucket-lifecycle-configuration`.
    #[arg(long, value_name = "FILE")]
    rules: Option<PathBuf>,
    #[command(flatten)]
    admin: Admin,
}

#[derive(Args)]
pub(super) struct Start {
    /// Bucket name, or s3://BUCKET.
    #[arg(value_parser = s3_uri::bucket)]
    bucket: String,
    #[command(flatten)]
    admin: Admin,
}

impl Lifecycle {
    pub(super) async fn run(self) -> anyhow::Result<()> {
        match self {
            Self::Plan(plan) => plan.run().await,
            Self::Start(Start { bucket, admin }) => {
                admin.change(wire::LifecycleStartRequest { bucket: bucket.clone() }).await?;
                print_changed(&admin)
            }
        }
    }
}

impl Plan {
    async fn run(self) -> anyhow::Result<()> {
        let Self { bucket, rules, admin } = self;
        let is_tried = rules.is_some();
        let rules = rules.map(|path| read_text(&path)).transpose()?.unwrap_or_default();
        let mut all = wire::LifecyclePlanReply::default();
        loop {
            let request = wire::LifecyclePlanRequest {
                bucket: bucket.clone(),
                after: all.next.clone(),
                rules: rules.clone(),
            };
            let page = admin.ask(request).await?;
            let before = all.looked_at;
            all = wire::LifecyclePlanReply {
                looked_at: all.looked_at + page.looked_at,
                versions: all.versions + page.versions,
                bytes: all.bytes + page.bytes,
                colder: all.colder + page.colder,
                examples: all.examples.into_iter().chain(page.examples).take(EXAMPLES).collect(),
                ..page
            };
            if all.next.is_empty() {
                break;
            }
            if all.looked_at / PROGRESS_EVERY > before / PROGRESS_EVERY {
                eprintln!("checked {} versions", all.looked_at);
            }
        }
        if admin.json {
            return print_json(&all);
        }
        print(&bucket, is_tried, &all);
        Ok(())
    }
}

fn print(bucket: &str, is_tried: bool, plan: &wire::LifecyclePlanReply) {
    let wire::LifecyclePlanReply { looked_at, versions, bytes, .. } = plan;
    println!("would be deleted now  {versions} of {looked_at} versions, {}", size(*bytes));
    for wire::ExpiredVersion { key, version, bytes, rule } in &plan.examples {
        let version = if version == "null" { String::new() } else { format!(" version {version}") };
        println!("  {key}{version}, {}, by rule {rule}", size(*bytes));
    }
    if *versions > plan.examples.len() as u64 {
        println!("  ...");
    }
    if plan.colder > 0 {
        println!("would transition now  {} versions", plan.colder);
    }
    if let Some(read) = plan.read_versions {
        println!(
            "The bucket is being indexed for the new rules: {read} of {looked_at} versions. They apply \
             when that is done."
        );
    } else if is_tried {
        println!(
            "This was only a preview. To apply the rules, use `aws s3api \
             put-bucket-lifecycle-configuration`."
        );
    } else if plan.in_force {
        println!("The rules are active and run every day after midnight UTC.");
    } else {
        println!(
            "The rules are not active: they were imported, or an older build stored them and may have dropped parts."
        );
        println!("Review them, then run `ashlar bucket lifecycle start {bucket}` or upload them again.");
    }
}
