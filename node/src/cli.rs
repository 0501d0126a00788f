//! The command line: parses arguments, calls a node and prints the result.

#![deny(
    clippy::print_stderr,
    reason = "the macros of `std` panic on a closed pipe; `output` has those to use"
)]

#[macro_use]
mod output;

mod apply;
mod audit;
mod backup;
mod bench;
mod bucket;
mod check;
mod cluster;
mod connection;
mod container;
mod dev;
mod drive;
mod escape;
mod group;
mod habits;
mod help;
mod history;
mod idp;
mod import;
mod inventory;
mod jobs;
mod key;
mod lifecycle;
mod limits;
mod logging;
mod maintenance;
mod node_label;
mod object;
mod objects;
mod passphrase;
mod plan;
mod policy;
mod preflight;
mod ranges;
mod recovery_key;
mod remote;
mod replace_ca;
mod replication;
mod restore;
mod restore_drives;
mod restripe;
mod retire;
mod s3_uri;
mod server;
mod service_account;
mod service_manager;
mod shell;
mod site;
mod status;
mod table;
mod target;
mod top;
mod trace;
mod traffic;
mod upgrade;
mod usage;
mod user;
mod version;

use crate::{core_dumps, metrics_server};
use ashlar_member::cluster::settings::duration::parse_duration;
use ashlar_runtime::RealDisk;
use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};
use connection::Admin;
use futures_util::{TryFutureExt, future::LocalBoxFuture};
use logging::log;
use output::{print_json, print_text};
use std::{ffi::OsString, future::ready, process::ExitCode};
use tokio::signal::unix::{Signal, SignalKind, signal};

/// The widest that help gets, in columns.
const HELP_WIDTH_MAX: usize = 110;
/// The exit code for a command line that does not parse, as clap has it.
const USAGE_ERROR: u8 = 2;

/// Run and administer Ashlar, an S3-compatible object store for your own machines.
#[derive(Parser)]
#[command(name = "ashlar", version = env!("ASHLAR_VERSION"), max_term_width = HELP_WIDTH_MAX)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Run a local cluster in one process, without configuration or root.
    Dev(dev::Dev),
    /// Run one node of a cluster.
    Server(server::Server),
    /// Run the store of the container image.
    ///
    /// Runs the node of /etc/ashlar/node.toml if that exists. Otherwise it runs a single node on port 9000, with its
    /// data in /var/lib/ashlar, and reads ASHLAR_ACCESS_KEY, ASHLAR_SECRET_KEY and ASHLAR_BUCKET.
    #[command(hide = true)]
    Container(container::Container),
    /// Check whether this machine is suitable as a node.
    ///
    /// Exit code 0: it is suitable. 1: a check failed. 2: usage error.
    Preflight(preflight::Preflight),
    /// Estimate the size of a new cluster, or the effect of changes to the running one.
    ///
    /// With --nodes: usable capacity, memory, metadata disk and rebuild times, for objects of one size without old
    /// versions, and drives that are faster than the network. Without --nodes: margin, capacity, bytes moved and time
    /// for all given changes together. It changes nothing. Exit code 1 if the objects do not fit.
    Plan(plan::Plan),
    /// Create a cluster, join nodes to it and change its settings.
    #[command(subcommand)]
    Cluster(cluster::Cluster),
    /// Create and update settings, policies, groups, users, buckets and quotas from a file.
    ///
    /// Changes only what differs, and never deletes a bucket, user, key, group or policy.
    Apply(apply::Apply),
    /// Show cluster health, warnings, nodes, drives and capacity.
    Status(status::Status),
    /// Show the requests, errors, throughput and latency of the last hour, and when the drives will be full.
    Traffic(Admin),
    /// Show the busiest users, buckets, client addresses and operations, live.
    Top(top::Top),
    /// Print the requests of all nodes as they end.
    Trace(trace::Trace),
    /// Report stored bytes, requests and traffic by user and bucket, for a day or a month.
    Usage(usage::Usage),
    /// Show or set the quotas of a user, and the rate limits of a user or bucket.
    ///
    /// A limit that is not given stays as it is, and `none` removes one. Rates hold for the whole cluster.
    Limits(limits::Limits),
    /// Show where an object's shards are, or why a request was denied, failed or was slow.
    ///
    /// For an object: `ashlar explain BUCKET KEY`. For a request: `ashlar explain request ID`, with its x-amz-request-id.
    Explain(object::Explain),
    /// List objects that are unreadable or lack shards.
    Objects(objects::Objects),
    /// Check drives for orphan shards and show what uses their space.
    Check(check::Check),
    /// Show background jobs (repair, scrub, garbage collection), and pause, resume or start one.
    Jobs(jobs::Jobs),
    /// Announce planned downtime, so that it does not start a rebuild.
    #[command(subcommand)]
    Maintenance(maintenance::Maintenance),
    /// Inspect and recover metadata groups. For groups of users, see `ashlar user group`.
    #[command(subcommand)]
    Group(group::Group),
    /// Benchmark any S3 store: throughput, latency and bottlenecks.
    Bench(Box<bench::Bench>),
    /// Back up the cluster's metadata (not the object data), verify backups, and create the recovery key.
    #[command(subcommand)]
    Backup(backup::Backup),
    /// Restore metadata or a node's identity from the drives or a backup, and confirm a restore.
    #[command(subcommand)]
    Restore(restore::Restore),
    /// Guide a rolling upgrade and enable the new features.
    #[command(subcommand)]
    Upgrade(upgrade::Upgrade),
    /// Manage buckets, their quotas, history, snapshots and lifecycle rules.
    #[command(subcommand)]
    Bucket(bucket::Bucket),
    /// List what was deleted or overwritten in a bucket with history, when and by whom.
    Deleted(history::Deleted),
    /// Bring back deleted objects, or an overwritten one, from the bucket's history.
    ///
    /// Shows a preview and asks first. Without --change, keys that have an object stay as they are. Exit code 1 if there
    /// is nothing to restore, or a key fails.
    Undelete(history::Undelete),
    /// Destroy the history of a key, a prefix or a bucket, also in snapshots.
    ///
    /// Shows what that frees and asks first. Present objects and versions stay. It cannot be undone.
    Purge(history::Purge),
    /// Manage encryption keys. For S3 access keys, see `ashlar user`.
    #[command(subcommand)]
    Key(key::Key),
    /// Show or verify the audit log.
    #[command(subcommand)]
    Audit(audit::Audit),
    /// Manage users, their groups and their S3 access keys.
    #[command(subcommand)]
    User(user::User),
    /// Manage service accounts: extra keys of a user, with fewer rights or an expiry.
    #[command(subcommand)]
    ServiceAccount(service_account::ServiceAccount),
    /// Manage identity providers, for logins with OpenID Connect and LDAP.
    #[command(subcommand)]
    Idp(idp::Idp),
    /// Manage the targets of event notifications: webhooks, Kafka and NATS.
    #[command(subcommand)]
    Target(target::Target),
    /// Manage remotes: other S3 stores that buckets are replicated to or imported from.
    #[command(subcommand)]
    Remote(remote::Remote),
    /// Pair this cluster with a standby site, and fail over to it.
    #[command(subcommand)]
    Site(site::Site),
    /// Copy buckets from another S3 store, with versions and settings, and verify the result.
    ///
    /// The cluster does the copying, so it continues if this command is interrupted. Running it again copies only what
    /// has changed. Exit code 0: everything has arrived.
    Import(import::Import),
    /// Manage the access policies of users.
    ///
    /// A user without policies has full access to their own buckets and objects, and to nothing else.
    /// Attached policies replace that default.
    #[command(subcommand)]
    Policy(policy::Policy),
    /// List, label, drain and remove nodes.
    #[command(subcommand)]
    Node(retire::Node),
    /// List, add, replace, drain, remove, scrub and inspect drives.
    #[command(subcommand)]
    Drive(drive::Drive),
    /// Show the version and the highest supported feature level.
    Version(version::Version),
    /// Print a shell completion script.
    Completions(shell::Completions),
    /// Write the manual pages, for packaging.
    #[command(hide = true)]
    Man(shell::Man),
}

/// Runs the command given in the process's arguments.
pub fn main() -> ExitCode {
    // Before any secret is read. Every command may hold one, if only the access key in its environment.
    if let Err(error) = core_dumps::forbid_unless_enabled() {
        eprintln!("ashlar: {error:#}");
        return ExitCode::FAILURE;
    }
    let line = connection::flags_behind(std::env::args_os());
    let cli = match command().try_get_matches_from(&line).and_then(|matches| Cli::from_arg_matches(&matches))
    {
        Ok(cli) => cli,
        Err(error) => return usage_error(&line, &error),
    };
    let runtime = match tokio::runtime::Builder::new_multi_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => {
            eprintln!("ashlar: cannot start threads: {error}");
            return ExitCode::FAILURE;
        }
    };
    match runtime.block_on(async { run(cli.command).await }) {
        Ok(code) if code == ExitCode::SUCCESS && output::is_lost() => ExitCode::FAILURE,
        Ok(code) => code,
        Err(error) => {
            eprintln!("ashlar: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn command() -> clap::Command {
    help::with_headings(Cli::command(), HELP_WIDTH_MAX)
}

/// Reports a line that did not parse. Clap counts `--help` and `--version` among those.
fn usage_error(line: &[OsString], error: &clap::Error) -> ExitCode {
    let Some(hint) = habits::hint(line.get(1..).unwrap_or_default(), error) else { error.exit() };
    // The hint replaces clap's guesses, which follow the first paragraph.
    let message = error.to_string();
    eprintln!("{}\n\nhint: {hint}", message.split("\n\n").next().unwrap_or_default());
    ExitCode::from(USAGE_ERROR)
}

/// Each command is boxed. One future for all would be recompiled whole when any of them changes.
fn run(command: Command) -> Running {
    match command {
        Command::Dev(dev) => {
            log(tracing::Level::WARN);
            metrics_server::install();
            raise_open_file_limit();
            succeeding(dev.run())
        }
        Command::Server(server) => {
            log(tracing::Level::INFO);
            metrics_server::install();
            raise_open_file_limit();
            succeeding(server.run())
        }
        Command::Container(container) => container.run(),
        Command::Preflight(preflight) => Box::pin(preflight.run()),
        Command::Plan(plan) => succeeding(plan.run()),
        Command::Cluster(cluster) => succeeding(cluster.run()),
        Command::Apply(apply) => succeeding(apply.run()),
        Command::Status(status) => Box::pin(status.run()),
        Command::Upgrade(upgrade) => Box::pin(upgrade.run()),
        Command::Explain(explain) => succeeding(explain.run()),
        Command::Objects(objects) => succeeding(objects.run()),
        Command::Check(check) => Box::pin(check.run()),
        Command::Jobs(jobs) => succeeding(jobs.run()),
        Command::Maintenance(maintenance) => succeeding(maintenance.run()),
        Command::Group(group) => succeeding(group.run()),
        Command::Bench(bench) => {
            raise_open_file_limit();
            succeeding(bench.run())
        }
        Command::Backup(backup) => succeeding(backup.run()),
        Command::Restore(restore) => {
            log(tracing::Level::WARN);
            succeeding(restore.run())
        }
        Command::Node(node) => succeeding(node.run()),
        Command::Bucket(bucket) => succeeding(bucket.run()),
        Command::Deleted(deleted) => succeeding(deleted.run()),
        Command::Undelete(undelete) => succeeding(undelete.run()),
        Command::Purge(purge) => succeeding(purge.run()),
        Command::Key(key) => succeeding(key.run()),
        Command::Audit(audit) => succeeding(audit.run()),
        Command::User(user) => succeeding(user.run()),
        Command::ServiceAccount(account) => succeeding(account.run()),
        Command::Target(target) => succeeding(target.run()),
        Command::Site(site) => succeeding(site.run()),
        Command::Remote(remote) => succeeding(remote.run()),
        Command::Import(import) => succeeding(import.run()),
        Command::Traffic(admin) => succeeding(traffic::run(admin)),
        Command::Top(top) => succeeding(top.run()),
        Command::Trace(trace) => succeeding(trace.run()),
        Command::Usage(usage) => succeeding(usage.run()),
        Command::Limits(limits) => succeeding(limits.run()),
        Command::Idp(idp) => succeeding(idp.run()),
        Command::Policy(policy) => succeeding(policy.run()),
        Command::Version(version) => succeeding(ready(version.run())),
        Command::Completions(completions) => succeeding(ready(completions.run())),
        Command::Man(man) => succeeding(ready(man.run())),
        Command::Drive(drive) => {
            log(tracing::Level::WARN);
            raise_open_file_limit();
            Box::pin(drive.run())
        }
    }
}

type Running = LocalBoxFuture<'static, anyhow::Result<ExitCode>>;

/// For a command that exits with 0 unless it fails.
fn succeeding(command: impl Future<Output = anyhow::Result<()>> + 'static) -> Running {
    let command: LocalBoxFuture<'static, _> = Box::pin(command);
    Box::pin(command.map_ok(|()| ExitCode::SUCCESS))
}

/// Client connections and open segment files are sized by the hard limit.
fn raise_open_file_limit() {
    match RealDisk::raise_open_file_limit() {
        Ok(files) => tracing::debug!(files, "raised the open file limit"),
        Err(error) => tracing::warn!(%error, "cannot raise the open file limit; keeping the current one"),
    }
}

/// What SIGHUP means.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Hangup {
    Reload,
    /// The terminal was closed.
    Stop,
}

/// Handles signals from its creation on. Create it before announcing that the process is ready.
struct Signals {
    interrupt: Signal,
    terminate: Signal,
    hangup: Signal,
    on_hangup: Hangup,
}

impl Signals {
    fn take(on_hangup: Hangup) -> std::io::Result<Self> {
        Ok(Self {
            interrupt: signal(SignalKind::interrupt())?,
            terminate: signal(SignalKind::terminate())?,
            hangup: signal(SignalKind::hangup())?,
            on_hangup,
        })
    }

    /// Ends on SIGINT or SIGTERM.
    async fn until_stop(mut self, reload: impl AsyncFn()) {
        loop {
            tokio::select! {
                _ = self.interrupt.recv() => return,
                _ = self.terminate.recv() => return,
                _ = self.hangup.recv() => match self.on_hangup {
                    Hangup::Reload => reload().await,
                    Hangup::Stop => return,
                },
            }
        }
    }
}

/// Reports a change that has no result: with `--json`, as an empty object.
fn print_changed(admin: &Admin) -> anyhow::Result<()> {
    if admin.json { print_json(&ashlar_proto::admin::Changed::default()) } else { Ok(()) }
}

/// Reports a removal. With `if_exists`, it is not an error that there was nothing to remove.
fn print_removed(
    admin: &Admin,
    result: anyhow::Result<ashlar_proto::admin::Changed>,
    if_exists: bool,
) -> anyhow::Result<()> {
    let changed = match result {
        Err(error) if if_exists && connection::is_not_found(&error) => {
            eprintln!("nothing changed: {error}");
            Default::default()
        }
        result => result?,
    };
    print_warnings(&changed.warnings);
    if admin.json { print_json(&changed) } else { Ok(()) }
}

/// Reports a change that may have been in force already; `already` says so.
fn print_updated(admin: &Admin, updated: &ashlar_proto::admin::Updated, already: &str) -> anyhow::Result<()> {
    print_warnings(&updated.warnings);
    if !updated.changed {
        eprintln!("nothing changed: {already}");
    }
    if admin.json { print_json(updated) } else { Ok(()) }
}

/// Reports the removal of something that may not have been there, which is an error without `if_exists`.
fn print_taken(
    admin: &Admin,
    result: anyhow::Result<ashlar_proto::admin::Updated>,
    if_exists: bool,
    absent: &str,
) -> anyhow::Result<()> {
    let updated = match result {
        Err(error) if if_exists && connection::is_not_found(&error) => Default::default(),
        result => result?,
    };
    anyhow::ensure!(updated.changed || if_exists, "{absent}");
    print_updated(admin, &updated, absent)
}

fn print_warnings(warnings: &[String]) {
    for warning in warnings {
        eprintln!("warning: {}", warning.replace('\n', " "));
    }
}

/// A list of names in one line.
fn joined(names: &[String]) -> String {
    if names.is_empty() { "none".to_owned() } else { names.join(", ") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_line_is_well_formed() {
        Cli::command().debug_assert();
    }

    /// Collects the commands and arguments under `command` that lack a description.
    fn undescribed(command: &clap::Command, path: &str, found: &mut Vec<String>) {
        if command.get_about().is_none() {
            found.push(path.to_owned());
        }
        let arguments = command.get_arguments().filter(|argument| argument.get_help().is_none());
        found.extend(arguments.map(|argument| format!("{path} <{}>", argument.get_id())));
        for child in command.get_subcommands() {
            undescribed(child, &format!("{path} {}", child.get_name()), found);
        }
    }

    #[test]
    fn every_command_and_argument_has_a_description() {
        let mut found = Vec::new();
        undescribed(&Cli::command(), "ashlar", &mut found);
        assert!(found.is_empty(), "{found:#?}");
    }

    #[test]
    fn help_wraps_at_the_terminal_width() {
        let error =
            Cli::command().term_width(60).try_get_matches_from(["ashlar", "status", "--help"]).unwrap_err();
        let help = error.to_string();
        assert!(help.contains("--watch") && help.lines().all(|line| line.chars().count() <= 60), "{help}");
    }

    #[test]
    fn a_user_id_is_given_exactly_once() {
        let parses = |line: &str| Cli::try_parse_from(line.split(' ')).is_ok();
        assert!(parses("ashlar user create alice") && parses("ashlar user add --id alice"));
        assert!(!parses("ashlar user create") && !parses("ashlar user create alice --id bob"));
    }

    #[test]
    fn a_user_is_an_argument_or_an_option_but_not_both() {
        let parses = |line: String| Cli::try_parse_from(line.split(' ')).is_ok();
        for start in
            ["user key add", "user group add g", "user group remove g", "policy attach p", "policy detach p"]
        {
            for (rest, is_valid) in
                [(" alice", true), (" --user alice", true), ("", false), (" alice --user bob", false)]
            {
                assert_eq!(parses(format!("ashlar {start}{rest}")), is_valid, "{start}{rest}");
            }
        }
        assert!(parses("ashlar policy attach p --group g".into()));
        assert!(!parses("ashlar policy attach p alice --group g".into()));
    }

    #[test]
    fn status_accepts_the_short_form_of_watch() {
        let matches = command().try_get_matches_from(["ashlar", "status", "-w"]).unwrap();
        assert!(matches.subcommand_matches("status").unwrap().get_flag("watch"));
    }
}
