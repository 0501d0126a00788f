//! `ashlar import`.

mod identities;
mod report;

use super::{
    Admin,
    connection::{is_denied, is_not_found, is_refusal},
    print_updated,
    retire::ask,
    s3_uri,
};
use anyhow::{Context, ensure};
use ashlar_proto::admin as wire;
use ashlar_runtime::{Clock, RealClock};
use clap::{Args, Subcommand};
use report::{Report, Ticker};
use std::{collections::BTreeSet, time::Duration};

const POLL: Duration = Duration::from_millis(100);
/// The node that the command talks to may be away for so long.
const ABSENCE_MAX: Duration = Duration::from_secs(120);

#[derive(Args)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
pub(super) struct Import {
    #[command(subcommand)]
    other: Option<Other>,
    /// All buckets of a remote, or one of them. `ashlar remote add` registers a remote.
    #[arg(value_name = "REMOTE[/BUCKET]", required = true)]
    source: Option<String>,
    /// Import one bucket under this name.
    #[arg(long, value_name = "BUCKET", value_parser = s3_uri::bucket)]
    to: Option<String>,
    /// The owner of the buckets. Default: root.
    #[arg(long, value_name = "USER")]
    owner: Option<String>,
    /// Show counts, bytes and everything that cannot be imported, and change nothing.
    #[arg(long)]
    dry_run: bool,
    /// Delete imported versions and settings that have vanished at the source, and lift locks that were lifted there.
    #[arg(long)]
    delete: bool,
    /// Also read every version on both sides, and compare the content.
    #[arg(long, conflicts_with = "dry_run")]
    read: bool,
    /// Do not look for changed tags and locks of versions that are here. Has no effect for MinIO, which lists them.
    #[arg(long)]
    quick: bool,
    /// Import no bucket settings except versioning and object lock itself.
    #[arg(long)]
    no_settings: bool,
    /// Return once the import has started.
    #[arg(long, conflicts_with = "dry_run")]
    no_wait: bool,
    #[command(flatten)]
    admin: Admin,
}

#[derive(Subcommand)]
enum Other {
    /// Create the users, groups, policies and service accounts of MinIO, with their secret keys.
    ///
    /// It replaces nothing that exists. Exit code 1 if something failed or had to be disabled, or if a key that
    /// MinIO has revoked is still valid here.
    Identities(identities::Identities),
    /// Show the progress or the report of the last run. Exit code 0: it has ended, and everything has arrived.
    Status {
        /// Bucket name here. Default: all imports.
        #[arg(value_parser = s3_uri::bucket)]
        bucket: Option<String>,
        /// Wait until it has ended.
        #[arg(long)]
        wait: bool,
        #[command(flatten)]
        admin: Admin,
    },
    /// Stop a running import. What it has copied stays, and a later run continues with the rest.
    Cancel {
        /// Bucket name here.
        #[arg(value_parser = s3_uri::bucket)]
        bucket: String,
        #[command(flatten)]
        admin: Admin,
    },
    /// Delete the report, and stop recording which keys clients delete. Run it after the switch-over.
    Finish {
        /// Bucket name here.
        #[arg(value_parser = s3_uri::bucket)]
        bucket: String,
        /// Do not ask for a confirmation.
        #[arg(long)]
        yes: bool,
        #[command(flatten)]
        admin: Admin,
    },
}

impl Import {
    pub(super) async fn run(mut self) -> anyhow::Result<()> {
        if let Some(other) = self.other.take() {
            return other.run().await;
        }
        let (requests, admin) = (self.requests().await?, &self.admin);
        let mut client = if self.dry_run { admin.open().await? } else { admin.open_to_change().await? };
        let (mut report, mut started, is_one) =
            (Report::new(admin.json, self.dry_run), Vec::new(), requests.len() == 1);
        let whole = self
            .source
            .as_deref()
            .map(|source| source.trim_end_matches('/'))
            .filter(|source| !source.contains('/'));
        let listed: BTreeSet<_> = requests.iter().map(|request| request.bucket.clone()).collect();
        for request in requests {
            let from = format!("{}/{}", request.remote, request.bucket);
            let begun = match self.dry_run {
                true => preview(admin, request.clone()).await.map(|state| report.add(state)),
                false => client.call(request.clone()).await.map(|state| started.push(state)),
            };
            match begun {
                Err(error) if is_refusal(&error) && !is_one => {
                    report.add(wire::ImportState {
                        bucket: request.bucket,
                        from,
                        state: "stopped".to_owned(),
                        error: error.to_string(),
                        ..Default::default()
                    });
                }
                begun => begun.with_context(|| format!("cannot import {from}"))?,
            }
        }
        if let Some(remote) = whole {
            let imports = client.call(wire::ImportStatusRequest::default()).await?.imports;
            let is_gone = |from: &str| {
                from.split_once('/').is_some_and(|(of, bucket)| of == remote && !listed.contains(bucket))
            };
            imports
                .into_iter()
                .filter(|state| is_gone(&state.from))
                .for_each(|state| report.add_vanished(state.bucket));
        }
        if self.no_wait {
            return report.end_with_started(started);
        }
        for state in started {
            report.add(follow(admin, &state.bucket, true).await?);
        }
        report.end()
    }

    async fn requests(&self) -> anyhow::Result<Vec<wire::StartImportRequest>> {
        let source = self.source.as_deref().unwrap_or_default().trim_end_matches('/');
        ensure!(
            !source.contains("://"),
            "write REMOTE or REMOTE/BUCKET, not a URL; `ashlar remote add` registers a remote"
        );
        let (remote, buckets) = match source.split_once('/') {
            Some((remote, bucket)) => {
                ensure!(!bucket.contains('/'), "only whole buckets can be imported: write REMOTE/BUCKET");
                (remote, vec![bucket.to_owned()])
            }
            None => {
                ensure!(self.to.is_none(), "--to needs one bucket: write REMOTE/BUCKET");
                (
                    source,
                    self.admin
                        .ask(wire::ListRemoteBucketsRequest { name: source.to_owned(), ..Default::default() })
                        .await?
                        .buckets,
                )
            }
        };
        ensure!(!buckets.is_empty(), "the remote lists no bucket for its keys; name one as REMOTE/BUCKET");
        let request = |bucket| wire::StartImportRequest {
            remote: remote.to_owned(),
            bucket,
            to: self.to.clone().unwrap_or_default(),
            owner: self.owner.clone().unwrap_or_default(),
            delete: self.delete,
            read: self.read,
            quick: self.quick,
            no_settings: self.no_settings,
        };
        Ok(buckets.into_iter().map(request).collect())
    }
}

impl Other {
    async fn run(self) -> anyhow::Result<()> {
        let (bucket, finish, admin) = match self {
            Self::Status { bucket, wait, admin } => {
                let imports = admin
                    .ask(wire::ImportStatusRequest {
                        bucket: bucket.unwrap_or_default(),
                        exceptions_from: None,
                    })
                    .await?
                    .imports;
                ensure!(!imports.is_empty(), "there is no import; `ashlar import REMOTE` starts one");
                let mut report = Report::new(admin.json, false);
                for state in imports {
                    report.add(follow(&admin, &state.bucket, wait).await?);
                }
                return report.end();
            }
            Self::Identities(identities) => return identities.run().await,
            Self::Cancel { bucket, admin } => (bucket, false, admin),
            Self::Finish { bucket, yes, admin } => {
                if !yes {
                    let state = status(&admin, &bucket, None).await?;
                    let warning = if state.complete { "" } else { "Not everything has arrived. " };
                    ask(&format!(
                        "{warning}After this, another import into {bucket} leaves all existing keys alone, and copies deleted ones again."
                    ))?;
                }
                (bucket, true, admin)
            }
        };
        print_updated(
            &admin,
            &admin.change(wire::StopImportRequest { bucket: bucket.clone(), finish }).await?,
            "",
        )?;
        if !admin.json {
            println!("the import into {} is {}", bucket, if finish { "finished" } else { "cancelled" });
        }
        Ok(())
    }
}

async fn status(
    admin: &Admin,
    bucket: &str,
    exceptions_from: Option<u64>,
) -> anyhow::Result<wire::ImportState> {
    let mut reply =
        admin.ask(wire::ImportStatusRequest { bucket: bucket.to_owned(), exceptions_from }).await?;
    reply.imports.pop().context("the node's reply is empty")
}

/// The state with all its exceptions.
async fn follow(admin: &Admin, bucket: &str, waits: bool) -> anyhow::Result<wire::ImportState> {
    let (clock, mut ticker) = (RealClock::new(), Ticker::new());
    let mut answered = clock.monotonic();
    let mut state = loop {
        match status(admin, bucket, None).await {
            Ok(state) if !waits || state.state != "running" => break state,
            Ok(state) => {
                answered = clock.monotonic();
                ticker.show(&state);
            }
            Err(error) if !waits || is_not_found(&error) || is_denied(&error) => return Err(error),
            Err(error) if clock.monotonic() > answered + ABSENCE_MAX => {
                return Err(error.context(
                    "the import continues in the cluster; `ashlar import status --wait` follows it",
                ));
            }
            Err(error) => ticker.say(|| format!("{bucket}: cannot read the progress; retrying: {error:#}")),
        }
        clock.sleep(POLL).await;
    };
    while (state.exceptions.len() as u64) < state.counts.values().sum() {
        let page = status(admin, bucket, Some(state.exceptions.len() as u64)).await?;
        ensure!(page.run == state.run, "the import was started again meanwhile");
        if page.exceptions.is_empty() {
            break;
        }
        state.exceptions.extend(page.exceptions);
    }
    Ok(state)
}

async fn preview(admin: &Admin, import: wire::StartImportRequest) -> anyhow::Result<wire::ImportState> {
    let (mut ticker, mut exceptions, mut after) = (Ticker::new(), Vec::new(), String::new());
    loop {
        let page = admin.ask(wire::PlanImportRequest { import: Some(import.clone()), after }).await?;
        let mut state = page.import.unwrap_or_default();
        exceptions.append(&mut state.exceptions);
        if page.next.is_empty() {
            return Ok(wire::ImportState { exceptions, ..state });
        }
        ticker.show(&state);
        after = page.next;
    }
}
