//! `ashlar server`.

mod validate;

use super::{Hangup, Signals, print_text, service_manager::ServiceManager, status::size};
use crate::{
    compose::{
        node::{Node, check},
        shared::Shared,
    },
    huge_pages, ready,
};
use anyhow::{Context, bail};
use ashlar_member::{budgets::Budgets, cluster::identity::Identity, config::Config};
use ashlar_preflight::system::System;
use ashlar_runtime::Env;
use clap::Args;
use std::{path::PathBuf, sync::Arc};

#[derive(Args)]
pub(super) struct Server {
    /// Read the node's configuration from this file.
    #[arg(long, value_name = "FILE")]
    config: PathBuf,
    /// Check whether the node would start with this configuration, and exit with 0 if so. Shows the thread
    /// counts and limits that it would use. Changes nothing.
    #[arg(long)]
    check: bool,
    /// Write this file when the node is listening.
    #[arg(long, value_name = "FILE")]
    ready_file: Option<PathBuf>,
}

impl Server {
    pub(super) fn with_config(config: PathBuf) -> Self {
        Self { config, check: false, ready_file: None }
    }

    pub(super) async fn run(self) -> anyhow::Result<()> {
        let config = Config::load(&self.config)?;
        let env = Env::real();
        let memory = System::real().memory().usable_bytes();
        let warnings = config.sizing.warnings(config.memory_limit, config.drives.len(), memory);
        validate::directories(&config, &env)?;
        validate::ports(&config)?;
        if self.check {
            let is_member = check(&config, &env)?.is_some();
            let of_drives = validate::storage(&config, &env, is_member)?;
            let unchecked = validate::files(&config, &env)?;
            println!("{} is valid", self.config.display());
            print_text(&sizes(&config))?;
            for warning in warnings.into_iter().chain(of_drives).chain(unchecked) {
                eprintln!("warning: {warning}");
            }
            return Ok(());
        }
        for warning in warnings {
            tracing::warn!(warning, "the configuration does not fit this machine");
        }
        huge_pages::fit_to(config.memory_limit);
        let manager = ServiceManager::of_process(&env);
        manager.starting().await;
        let budgets = Budgets::of(config.memory_limit).with_tables(config.sizing.tables(config.memory_limit));
        let node = Node::start(config, env.clone(), budgets).await?;
        node.watch_process();
        let signals = Signals::take(Hangup::Reload)?;
        if let Some(path) = &self.ready_file {
            ready::write(&*env.disk, path, std::slice::from_ref(&node), None)
                .with_context(|| format!("cannot write {}", path.display()))?;
        }
        tracing::info!(
            s3 = %node.addresses().s3,
            rpc = %node.addresses().rpc,
            admin = %node.addresses().admin.display(),
            "node is up"
        );
        if node.running().is_none() {
            tracing::warn!(
                "this node belongs to no cluster: run `ashlar cluster init` or `ashlar cluster join` with --admin {}",
                node.addresses().admin.display()
            );
        }
        let shared = Arc::downgrade(node.shared());
        let living = manager.watch(move || shared.upgrade().as_deref().map_or("stopping".into(), in_a_line));
        manager.ready(&in_a_line(node.shared())).await;
        let reload = async || {
            manager.reloading().await;
            node.reload();
            manager.ready(&in_a_line(node.shared())).await;
        };
        let superseded = tokio::select! {
            () = signals.until_stop(reload) => None,
            reason = node.superseded() => Some(reason),
        };
        tracing::info!("stopping");
        manager.stopping().await;
        node.shutdown().await;
        drop(living);
        match superseded {
            Some(reason) => bail!(reason),
            None => Ok(()),
        }
    }
}

/// The report of `--check`: the limits and thread counts that the node would use, by configuration key.
fn sizes(config: &Config) -> String {
    let machine = [
        ("memory_limit".to_owned(), size(config.memory_limit)),
        ("open file limit".to_owned(), config.sizing.machine.open_files.to_string()),
        ("payload connections".to_owned(), config.sizing.payload_connections.to_string()),
    ];
    let tuning = config.sizing.values().map(|(key, value)| (format!("tuning.{key}"), value.to_string()));
    machine.into_iter().chain(tuning).map(|(key, value)| format!("  {key:<27}{value}\n")).collect()
}

/// What `systemctl status` shows of the node.
fn in_a_line(node: &Shared) -> String {
    match node.running.get() {
        Some(running) => {
            let Identity { cluster, node: number, .. } = &running.identity;
            format!("node {number} of cluster {cluster}, S3 on {}", node.addresses.s3)
        }
        None => "belongs to no cluster: run `ashlar cluster init` or `ashlar cluster join`".into(),
    }
}
