//! The command line: parses, calls the node over its admin socket, prints.

#![allow(clippy::print_stdout, clippy::print_stderr, reason = "this is the one place that talks to people")]

/// As that of the standard library, but it escapes control characters in its arguments, line breaks included, and
/// does not panic where a reader such as `head` has seen enough. Text of several lines goes to `print_text`.
macro_rules! println {
    () => {
        $crate::cli::print_line("", format_args!(""))
    };
    ($format:literal $($arguments:tt)*) => {
        $crate::cli::print_line($format, format_args!($format $($arguments)*))
    };
}

/// As that of the standard library, but it escapes control characters. Line breaks stay: errors can have several lines.
macro_rules! eprintln {
    () => {
        std::eprintln!()
    };
    ($($text:tt)*) => {
        std::eprintln!("{}", $crate::cli::escape::lines(&format!($($text)*)))
    };
}

mod audit;
mod backup;
mod bench;
mod bucket;
mod check;
mod cluster;
mod connection;
mod dev;
mod drive;
mod escape;
mod group;
mod inventory;
mod key;
mod lifecycle;
mod logging;
mod maintenance;
mod object;
mod passphrase;
mod policy;
mod preflight;
mod retire;
mod s3_uri;
mod server;
mod service_manager;
mod shell;
mod status;
mod upgrade;
mod user;
mod version;

use crate::metrics_server;
use ashlar_member::cluster::settings::duration::parse_duration;
use ashlar_runtime::RealDisk;
use clap::{Parser, Subcommand};
use connection::Admin;
use logging::log;
use std::{fmt, io, process::ExitCode};
use tokio::signal::unix::{Signal, SignalKind, signal};

/// S3-compatible object store for clusters of machines that you own.
#[derive(Parser)]
#[command(name = "ashlar", version = env!("ASHLAR_VERSION"))]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// A cluster in one process on this machine: no configuration, no root.
    Dev(dev::Dev),
    /// One node of a cluster.
    Server(server::Server),
    /// Whether this machine is fit to be a node, and what to do. Exit code 0: it is, 1: something failed, 2: wrong use.
    Preflight(preflight::Preflight),
    /// Make a cluster, let nodes join, settle it.
    #[command(subcommand)]
    Cluster(cluster::Cluster),
    /// Whether data is safe and writes work, and what to do; then nodes, drives, groups, profiles, capacity.
    Status(status::Status),
    /// Where an object's shards are, and how many losses it survives.
    Explain(object::Explain),
    /// Whether drives have what metadata names, and nothing else; what takes their space.
    Check(check::Check),
    /// Nodes that are away on purpose: nothing is moved because of them.
    #[command(subcommand)]
    Maintenance(maintenance::Maintenance),
    /// Metadata groups: who leads and votes, and how their replicas are.
    #[command(subcommand)]
    Group(group::Group),
    /// Load any S3 store as programs do: rates, latencies, and what limits it.
    Bench(Box<bench::Bench>),
    /// Copy what the cluster knows of its objects; the objects themselves are on several drives each.
    #[command(subcommand)]
    Backup(backup::Backup),
    /// Put it back, on a node that is stopped.
    #[command(subcommand)]
    Restore(backup::Restore),
    /// Node by node to a newer build, then let the cluster use what is new in it.
    #[command(subcommand)]
    Upgrade(upgrade::Upgrade),
    /// What buckets hold, and their quotas.
    #[command(subcommand)]
    Bucket(bucket::Bucket),
    /// Keys with which the store encrypts objects.
    #[command(subcommand)]
    Key(key::Key),
    /// Who changed users, policies, buckets and the cluster.
    #[command(subcommand)]
    Audit(audit::Audit),
    /// Identities that may sign requests.
    #[command(subcommand)]
    User(user::User),
    /// What users may do.
    #[command(subcommand)]
    Policy(policy::Policy),
    /// Empty a node, or give up one that is gone.
    #[command(subcommand)]
    Node(retire::Node),
    /// Empty a drive, give up one that is gone, or look into its directory.
    #[command(subcommand)]
    Drive(drive::Drive),
    /// Show the build of this program and the highest feature level that it understands.
    Version(version::Version),
    /// A script for your shell that completes commands and flags.
    Completions(shell::Completions),
    /// Manual pages, for packages.
    #[command(hide = true)]
    Man(shell::Man),
}

/// Runs the command that the process was called with.
pub fn main() -> ExitCode {
    let cli = Cli::parse_from(connection::flags_behind(std::env::args_os()));
    let runtime = match tokio::runtime::Builder::new_multi_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => {
            eprintln!("ashlar: cannot start threads: {error}");
            return ExitCode::FAILURE;
        }
    };
    match runtime.block_on(run(cli.command)) {
        Ok(code) => code,
        Err(error) => {
            eprintln!("ashlar: {error:#}");
            ExitCode::FAILURE
        }
    }
}

async fn run(command: Command) -> anyhow::Result<ExitCode> {
    match command {
        Command::Dev(dev) => {
            log(tracing::Level::WARN);
            metrics_server::install();
            raise_open_file_limit();
            dev.run().await
        }
        Command::Server(server) => {
            log(tracing::Level::INFO);
            metrics_server::install();
            raise_open_file_limit();
            server.run().await
        }
        Command::Preflight(preflight) => return preflight.run().await,
        Command::Cluster(cluster) => cluster.run().await,
        Command::Status(status) => return status.run().await,
        Command::Upgrade(upgrade) => return upgrade.run().await,
        Command::Explain(explain) => explain.run().await,
        Command::Check(check) => return check.run().await,
        Command::Maintenance(maintenance) => maintenance.run().await,
        Command::Group(group) => group.run().await,
        Command::Bench(bench) => {
            raise_open_file_limit();
            Box::pin(bench.run()).await
        }
        Command::Backup(backup) => backup.run().await,
        Command::Restore(restore) => {
            log(tracing::Level::WARN);
            restore.run().await
        }
        Command::Node(node) => node.run().await,
        Command::Bucket(bucket) => bucket.run().await,
        Command::Key(key) => key.run().await,
        Command::Audit(audit) => audit.run(),
        Command::User(user) => user.run().await,
        Command::Policy(policy) => policy.run().await,
        Command::Version(version) => version.run(),
        Command::Completions(completions) => completions.run(),
        Command::Man(man) => man.run(),
        Command::Drive(drive) => {
            log(tracing::Level::WARN);
            raise_open_file_limit();
            return drive.run().await;
        }
    }?;
    Ok(ExitCode::SUCCESS)
}

/// A drive keeps files open for its segments: as many as a process has by default serve small drives only.
fn raise_open_file_limit() {
    match RealDisk::raise_open_file_limit() {
        Ok(files) => tracing::debug!(files, "files may be open"),
        Err(error) => tracing::warn!(%error, "the limit of open files stays as it is"),
    }
}

/// What SIGHUP means.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Hangup {
    Reload,
    /// The terminal went away.
    Stop,
}

/// Signals are taken from when this is made, so before anybody is told that the process is ready.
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

/// A change was made, and there is nothing to tell of it: a program that asked for JSON gets an empty object.
fn print_changed(admin: &Admin) -> anyhow::Result<()> {
    if admin.json { print_json(&ashlar_proto::admin::Changed {}) } else { Ok(()) }
}

/// The same for a removal. With `if_exists` it is no error that there was nothing to remove.
fn print_removed<T>(admin: &Admin, result: anyhow::Result<T>, if_exists: bool) -> anyhow::Result<()> {
    match result {
        Err(error) if if_exists && connection::is_not_found(&error) => eprintln!("nothing changed: {error}"),
        result => drop(result?),
    }
    print_changed(admin)
}

/// Prints a document or a table.
fn print_text(text: &str) -> anyhow::Result<()> {
    print_bytes(escape::lines(text).as_bytes())
}

fn print_json<T: serde::Serialize>(value: &T) -> anyhow::Result<()> {
    let text = escape::json(&serde_json::to_string_pretty(value)?) + "\n";
    print_bytes(text.as_bytes())
}

fn print_bytes(bytes: &[u8]) -> anyhow::Result<()> {
    match io::Write::write_all(&mut io::stdout(), bytes) {
        // `| head` has seen enough.
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(()),
        written => Ok(written?),
    }
}

/// A full disk is no reason to go on: what was to be printed would be lost without a word.
fn print_line(format: &str, line: fmt::Arguments<'_>) {
    let line = escape::formatted(format, &line.to_string());
    if let Err(error) = print_bytes(format!("{line}\n").as_bytes()) {
        eprintln!("ashlar: cannot print: {error}");
        std::process::exit(1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::CommandFactory;

    #[test]
    fn the_command_line_is_well_formed() {
        Cli::command().debug_assert();
    }

    #[test]
    fn a_user_id_is_given_exactly_once() {
        let parses = |line: &str| Cli::try_parse_from(line.split(' ')).is_ok();
        assert!(parses("ashlar user create alice") && parses("ashlar user add --id alice"));
        assert!(!parses("ashlar user create") && !parses("ashlar user create alice --id bob"));
    }
}
