//! `ashlar undelete`, `ashlar bucket rollback` and `ashlar purge`: the preview, the confirmation and the start.

use super::{
    count,
    follow::{self, total},
    print_delayed,
};
use crate::cli::{Admin, escape, print_json, print_text, print_warnings, retire::ask, s3_uri, status::size};
use anyhow::Context;
use ashlar_proto::admin::{self as wire, Call, HistoryJobReply, HistoryPreview};
use clap::Args;

#[derive(Args)]
pub(in crate::cli) struct Undelete {
    /// Only objects deleted since then: yesterday, 2h, 2027-01-04, "2027-01-04 14:30", RFC 3339 or a snapshot. Times
    /// without an offset are in UTC.
    #[arg(long, value_name = "TIME")]
    since: Option<String>,
    /// Restore the version that this change of `ashlar deleted` removed, even if the key has an object now.
    #[arg(long, value_name = "ID", conflicts_with_all = ["since", "prefix"])]
    change: Option<String>,
    #[command(flatten)]
    job: Job,
}

#[derive(Args)]
pub(in crate::cli) struct Rollback {
    /// A snapshot, or a time: yesterday, 2h, 2027-01-04, "2027-01-04 14:30" or RFC 3339. Times without an offset are in UTC.
    #[arg(long, value_name = "TIME|SNAPSHOT")]
    to: String,
    #[command(flatten)]
    job: Job,
}

#[derive(Args)]
pub(in crate::cli) struct Purge {
    #[command(flatten)]
    job: Job,
}

#[derive(Args)]
struct Job {
    /// A whole bucket, s3://BUCKET/PREFIX/ with a slash at the end, or s3://BUCKET/KEY for one key.
    #[arg(value_name = "S3_URI")]
    uri: String,
    /// Treat the path as a prefix, although it does not end with a slash.
    #[arg(long)]
    prefix: bool,
    /// Treat the path as one key, although it ends with a slash.
    #[arg(long, conflicts_with = "prefix")]
    exact: bool,
    /// Only show the preview.
    #[arg(long)]
    dry_run: bool,
    /// Do not ask for confirmation.
    #[arg(long, short)]
    yes: bool,
    /// Return once the job has started. `ashlar bucket history BUCKET --wait` follows it.
    #[arg(long)]
    no_wait: bool,
    #[command(flatten)]
    admin: Admin,
}

/// The fields that the three requests share.
struct Fields {
    bucket: String,
    key: Option<String>,
    prefix: Option<String>,
    dry_run: bool,
    after: String,
    /// From the first page of the preview, so that a time such as `2h` does not move.
    moment: Option<String>,
}

impl Undelete {
    pub(in crate::cli) async fn run(mut self) -> anyhow::Result<()> {
        self.job.exact |= self.change.is_some() && s3_uri::split(&self.job.uri).1.is_some();
        let request = |Fields { bucket, key, prefix, dry_run, after, moment }| {
            let (since, change) = (moment.or(self.since.clone()), self.change.clone());
            wire::UndeleteRequest { bucket, key, prefix, dry_run, after, since, change }
        };
        let describe = |place: &str, preview: &HistoryPreview| {
            let since =
                preview.moment.as_ref().map(|since| format!(" deleted since {since}")).unwrap_or_default();
            let effect = match preview.replace {
                0 => format!("restores {}{since}", count(preview.restore, "object")),
                _ => "replaces its present object".into(),
            };
            format!("An undelete of {place} {effect}, and copies {}.", size(preview.bytes))
        };
        self.job.run(request, describe).await
    }
}

impl Rollback {
    pub(in crate::cli) async fn run(self) -> anyhow::Result<()> {
        let request = |Fields { bucket, key, prefix, dry_run, after, moment }| wire::RollBackRequest {
            bucket,
            key,
            prefix,
            dry_run,
            after,
            to: moment.unwrap_or(self.to.clone()),
        };
        let describe = |place: &str, preview: &HistoryPreview| {
            let (to, restored, size) =
                (preview.moment(), count(preview.restore, "object"), size(preview.bytes));
            let HistoryPreview { replace, remove, .. } = preview;
            format!(
                "A rollback of {place} to {to} restores {restored}, replaces {replace} and deletes {remove}. It copies {size}."
            )
        };
        self.job.run(request, describe).await
    }
}

impl Purge {
    pub(in crate::cli) async fn run(self) -> anyhow::Result<()> {
        let request = |Fields { bucket, key, prefix, dry_run, after, .. }| wire::PurgeHistoryRequest {
            bucket,
            key,
            prefix,
            dry_run,
            after,
        };
        let describe = |place: &str, preview: &HistoryPreview| {
            format!(
                "A purge of {place} destroys {}, and frees {}.",
                count(preview.remove, "change"),
                size(preview.bytes)
            )
        };
        self.job.run(request, describe).await
    }
}

impl Job {
    async fn run<C: Call<Reply = HistoryJobReply>>(
        &self,
        request: impl Fn(Fields) -> C,
        describe: fn(&str, &HistoryPreview) -> String,
    ) -> anyhow::Result<()> {
        let (admin, bucket) = (&self.admin, s3_uri::split(&self.uri).0);
        let mut client = if self.dry_run { admin.open().await? } else { admin.open_to_change().await? };
        let (mut preview, mut progress) = (HistoryPreview::default(), follow::Ticker::new());
        loop {
            let page = client.call(request(self.fields(&preview))).await?.preview;
            preview = sum(preview, page.context("the node sent no preview")?);
            // Exact counts of a large bucket take long, and with --yes nobody decides by them.
            if preview.next.is_empty() || (self.yes && !self.dry_run && total(&preview) > 0) {
                break;
            }
            progress.show(&format!("counting: {} so far", total(&preview)));
        }
        print_warnings(&preview.warnings);
        if total(&preview) == 0 {
            let reason = format!("there is nothing to do for {}", self.place());
            return follow::nothing_to_do(admin, Some(preview), &reason);
        }
        let partly = if preview.next.is_empty() { "" } else { " Only the first keys were counted." };
        let text = examples(&preview) + &describe(&self.place(), &preview) + partly;
        if self.dry_run {
            eprintln!("dry run: nothing was changed");
            let reply = HistoryJobReply { preview: Some(preview), ..Default::default() };
            return if admin.json { print_json(&reply) } else { print_text(&(text + "\n")) };
        }
        if self.yes {
            eprintln!("{text}");
        } else {
            ask(&text)?;
        }
        let reply = client
            .call(request(Fields { dry_run: false, after: String::new(), ..self.fields(&preview) }))
            .await?;
        let preview = Some(preview);
        let Some(job) = reply.job else {
            reply.delayed.iter().for_each(|request| print_delayed(bucket, request));
            return if admin.json { print_json(&HistoryJobReply { preview, ..reply }) } else { Ok(()) };
        };
        eprintln!(
            "the job runs in the cluster: `ashlar bucket history {bucket} --wait` follows it, `--cancel-job` stops it"
        );
        match self.no_wait {
            true => follow::report(admin, bucket, preview, &job),
            false => follow::until_end(admin, bucket, preview, job).await,
        }
    }

    /// The request for the next page of the preview.
    fn fields(&self, preview: &HistoryPreview) -> Fields {
        let (bucket, path) = s3_uri::split(&self.uri);
        let path = Some(path.unwrap_or_default().to_owned());
        let (key, prefix) = if self.is_prefix() { (None, path) } else { (path, None) };
        Fields {
            bucket: bucket.into(),
            key,
            prefix,
            dry_run: true,
            after: preview.next.clone(),
            moment: preview.moment.clone(),
        }
    }

    fn is_prefix(&self) -> bool {
        self.prefix || (!self.exact && s3_uri::split(&self.uri).1.is_none_or(|path| path.ends_with('/')))
    }

    fn place(&self) -> String {
        match s3_uri::split(&self.uri) {
            (bucket, None) => format!("the whole bucket {bucket}"),
            (bucket, Some(path)) => {
                format!("the {} {path:?} in {bucket}", if self.is_prefix() { "prefix" } else { "key" })
            }
        }
    }
}

fn sum(earlier: HistoryPreview, page: HistoryPreview) -> HistoryPreview {
    HistoryPreview {
        restore: earlier.restore + page.restore,
        replace: earlier.replace + page.replace,
        remove: earlier.remove + page.remove,
        bytes: earlier.bytes.saturating_add(page.bytes),
        examples: if earlier.examples.is_empty() { page.examples } else { earlier.examples },
        ..page
    }
}

fn examples(preview: &HistoryPreview) -> String {
    let more = total(preview).saturating_sub(preview.examples.len() as u64);
    let lines = preview
        .examples
        .iter()
        .map(|example| format!("  {:8} {}\n", example.note, escape::line(&example.key)));
    lines.chain((more > 0).then(|| format!("  and {more} more\n"))).collect()
}
