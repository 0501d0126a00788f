//! `ashlar cluster`: init, join, bootstrap, token, settings, set, restripe.

use super::{
    Admin, connection::is_not_found, parse_duration, print_json, print_warnings, restripe::Restripe, s3_uri,
};
use ashlar_member::cluster::{
    group_count,
    settings::FAILURE_DOMAIN,
    upkeep::{AUDIT_BUCKET, NO_BUCKET},
};
use ashlar_proto::admin as wire;
use ashlar_types::Feature;
use clap::{Args, Subcommand};
use std::time::Duration;

#[derive(Subcommand)]
pub(super) enum Cluster {
    /// Create a cluster on this node, and print the root access key and a join token.
    Init(Init),
    /// Join this node to an existing cluster.
    Join(Join),
    /// Choose the erasure coding profile and the metadata groups, and start accepting data.
    Bootstrap(Bootstrap),
    /// Create a single-use join token.
    Token(Token),
    /// List the cluster settings with their values, defaults and meanings.
    Settings(Settings),
    /// Change a setting for the whole cluster.
    Set(Set),
    /// Re-encode existing objects with another erasure coding profile, or show the progress of that.
    Restripe(Restripe),
    /// Replace the certificate authority (CA) of the nodes, to lock out a stolen node or a leaked backup.
    #[command(subcommand)]
    ReplaceCa(super::replace_ca::ReplaceCa),
}

#[derive(Args)]
pub(super) struct Init {
    #[command(flatten)]
    admin: Admin,
    /// Use this access key for root. Default: generated.
    #[arg(long, default_value = "", hide_default_value = true)]
    access_key: String,
    /// Use this secret key for root. Default: generated.
    #[arg(long, default_value = "", hide_default_value = true)]
    secret_key: String,
}

#[derive(Args)]
pub(super) struct Join {
    #[command(flatten)]
    admin: Admin,
    /// Contact the cluster at this RPC address of any member.
    #[arg(long, value_name = "HOST:PORT")]
    peer: String,
    /// Use this join token from `cluster init` or `cluster token`. Pass `-` to read it from standard input,
    /// which keeps it out of the process list.
    #[arg(long)]
    token: String,
}

#[derive(Args)]
pub(super) struct Bootstrap {
    #[command(flatten)]
    admin: Admin,
    /// Use this erasure coding profile, for example 4+2. Default: the widest that survives the loss of a
    /// failure domain.
    #[arg(long, value_name = "K+M", default_value = "", hide_default_value = true)]
    profile: String,
    /// Spread shards and voters over nodes, racks or zones. Default: the widest that the nodes' labels allow.
    #[arg(long, value_name = "node|rack|zone", default_value = "", hide_default_value = true)]
    failure_domain: String,
    /// Create this many metadata groups in addition to the system group. Default: 8, or two per node from nine nodes on.
    #[arg(long, default_value_t = 0, hide_default_value = true)]
    groups: u32,
    /// Keep deleted data this long for reads in progress. Default: 1h.
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    read_grace: Option<Duration>,
    /// Stay at feature level 1 until `ashlar upgrade finalize`, so that nodes can be downgraded.
    #[arg(long)]
    no_finalize: bool,
}

#[derive(Args)]
pub(super) struct Token {
    #[command(flatten)]
    admin: Admin,
}

#[derive(Args)]
pub(super) struct Settings {
    #[command(flatten)]
    admin: Admin,
}

#[derive(Args)]
pub(super) struct Set {
    /// Name of the setting, as `ashlar cluster settings` lists it, for example read-grace or class.GLACIER.
    key: String,
    /// New value. A duration needs a unit, for example 30s, 90min, 1.5h or 1d. A storage class takes 8+2, or
    /// 8+2 on LABEL.
    #[arg(num_args = 1.., required = true)]
    value: Vec<String>,
    /// Accept a value that is otherwise refused as unsafe.
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    admin: Admin,
}

impl Cluster {
    pub(super) async fn run(self) -> anyhow::Result<()> {
        match self {
            Self::Init(command) => command.run().await,
            Self::Join(command) => command.run().await,
            Self::Bootstrap(command) => command.run().await,
            Self::Token(command) => command.run().await,
            Self::Settings(command) => command.run().await,
            Self::Set(command) => command.run().await,
            Self::Restripe(command) => command.run().await,
            Self::ReplaceCa(command) => command.run().await,
        }
    }
}

impl Init {
    async fn run(self) -> anyhow::Result<()> {
        let request = wire::InitRequest { access_key: self.access_key, secret_key: self.secret_key };
        let reply = self.admin.change(request).await?;
        if self.admin.json {
            return print_json(&reply);
        }
        println!("cluster     {}", reply.cluster);
        println!("access key  {}", reply.access_key);
        println!("secret key  {}    (shown once)", reply.secret_key);
        println!("join token  {}    (valid once; more with `ashlar cluster token`)", reply.join_token);
        println!(
            "\nNext: start the other nodes and run `ashlar cluster join --peer HOST:PORT --token T` on each,"
        );
        println!(
            "then `ashlar cluster bootstrap` on any. Each takes `--admin DATA_DIR/admin.sock` of its node."
        );
        Ok(())
    }
}

impl Join {
    async fn run(self) -> anyhow::Result<()> {
        let token = if self.token == "-" { std::io::read_to_string(std::io::stdin())? } else { self.token };
        let request = wire::JoinRequest { peer: self.peer, token: token.trim().to_owned() };
        let reply = self.admin.change(request).await?;
        if self.admin.json {
            return print_json(&reply);
        }
        println!("joined cluster {} as node {}", reply.cluster, reply.node);
        if let Ok(status) = self.admin.ask(wire::StatusRequest {}).await {
            print_warnings(new_domain(&status, reply.node).as_slice());
        }
        Ok(())
    }
}

/// The warning for a node that is the first in its rack or zone: a mistyped label makes one count as two.
fn new_domain(status: &wire::StatusReply, joined: u32) -> Option<String> {
    let level = status.verdict.as_ref()?.domain.as_str();
    let label = |node: &wire::Node| match level {
        "rack" => Some(node.rack.clone()),
        "zone" => Some(node.zone.clone()),
        _ => None,
    };
    let own = label(status.nodes.iter().find(|node| node.id == joined)?)?;
    status.nodes.iter().all(|node| node.id == joined || label(node).as_ref() != Some(&own)).then(|| {
        format!("this node is the first in {level} {own:?}; if that is mistyped, run `ashlar node label {joined} {level}=NAME`")
    })
}

impl Bootstrap {
    async fn run(self) -> anyhow::Result<()> {
        let read_grace_ms = self.read_grace.map(|grace| u64::try_from(grace.as_millis()).unwrap_or(u64::MAX));
        let request = wire::BootstrapRequest {
            profile: self.profile,
            groups: self.groups,
            read_grace_ms,
            no_finalize: self.no_finalize,
            failure_domain: self.failure_domain,
        };
        let reply = self.admin.change(request).await?;
        if self.admin.json {
            return print_json(&reply);
        }
        println!("profile           {} over {}s", reply.profile, reply.domain);
        println!("placement groups  {}", reply.placement_groups);
        println!("metadata groups   {}, voters in each: {}", reply.groups, reply.voters);
        for warning in &reply.warnings {
            println!("warning: {warning}");
        }
        if !Feature::Repair.is_enabled_at(reply.feature_level) {
            println!("\nNext: run `ashlar upgrade finalize`. Repair, encryption and object lock need it.");
        }
        Ok(())
    }
}

impl Settings {
    async fn run(self) -> anyhow::Result<()> {
        let reply = self.admin.ask(wire::SettingsRequest {}).await?;
        if self.admin.json {
            return print_json(&reply);
        }
        let width = reply.settings.iter().map(|setting| setting.key.len()).max().unwrap_or_default();
        println!("{:<width$} VALUE      DEFAULT    MEANING", "SETTING");
        for setting in &reply.settings {
            let wire::Setting { key, value, default, meaning, .. } = setting;
            println!("{key:<width$} {value:<10} {default:<10} {meaning}");
        }
        Ok(())
    }
}

impl Set {
    async fn run(self) -> anyhow::Result<()> {
        // `2 hours` without quotes comes as two words.
        let mut value = self.value.join(" ");
        if self.key == AUDIT_BUCKET {
            value = s3_uri::bucket(&value).map_err(anyhow::Error::msg)?;
        }
        let request = wire::SetSettingRequest { key: self.key, value, force: self.force };
        let reply = self.admin.change(request).await?;
        if reply.key == AUDIT_BUCKET
            && reply.value != NO_BUCKET
            && let Err(error) = self.admin.ask(wire::BucketStatsRequest { bucket: reply.value.clone() }).await
            && is_not_found(&error)
        {
            print_warnings(&[format!(
                "bucket {} does not exist, so nothing is copied until you create it",
                reply.value
            )]);
        }
        if self.admin.json {
            return print_json(&reply);
        }
        println!("{} is now {}", reply.key, reply.value);
        if reply.key == FAILURE_DOMAIN {
            println!("Shards and voters move as needed; `ashlar status` shows the progress and the margin.");
        }
        if reply.key == group_count::SETTING
            && let Ok(count) = reply.value.parse()
            && let Ok(groups) = self.admin.ask(wire::GroupsRequest {}).await
        {
            println!("{}", group_change(count, &groups));
        }
        print_warnings(&reply.warnings);
        Ok(())
    }
}

/// The message that describes the effect of a new number of metadata groups.
fn group_change(count: usize, groups: &wire::GroupsReply) -> String {
    let present = groups.loads.len();
    if count > present {
        format!(
            "The cluster has {present}. The job `metadata-groups` adds the rest, which cannot be removed again; see \
             `ashlar group list` and `ashlar jobs`."
        )
    } else if groups.new_groups.is_empty() {
        format!("The cluster has {present}; no more will be added.")
    } else {
        format!("The cluster has {present}; the groups that were starting are cancelled.")
    }
}

impl Token {
    async fn run(self) -> anyhow::Result<()> {
        let reply = self.admin.change(wire::TokenRequest {}).await?;
        if self.admin.json {
            return print_json(&reply);
        }
        println!("{}", reply.join_token);
        Ok(())
    }
}
