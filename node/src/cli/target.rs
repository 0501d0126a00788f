//! `ashlar target`: the targets of event notifications.

use super::{Admin, print_changed, print_json, print_taken, print_warnings, service_account::read_text};
use ashlar_gateway::events::config::{KAFKA, NATS, WEBHOOK};
use ashlar_member::{
    cluster::settings::duration::show_duration, size::show_size, text_file::read_certificates,
};
use ashlar_proto::admin as wire;
use clap::{ArgGroup, Args, Subcommand};
use std::{path::PathBuf, time::Duration};

#[derive(Subcommand)]
pub(super) enum Target {
    /// Register a webhook, a Kafka topic or a NATS JetStream subject. Buckets refer to it by the ARN that is printed.
    #[command(visible_alias = "create")]
    Add(Box<Add>),
    /// List all targets with their waiting and lost events, without secrets.
    #[command(visible_alias = "ls")]
    List(Admin),
    /// Send a test event. Exit code 1 if the target does not accept it.
    Test {
        /// Target name.
        name: String,
        #[command(flatten)]
        admin: Admin,
    },
    /// Discard an event that the target always refuses, so that later ones are delivered. It counts as lost.
    Skip {
        /// Target name.
        name: String,
        /// The event's id, from a line `oldest` of `ashlar target list`.
        id: String,
        #[command(flatten)]
        admin: Admin,
    },
    /// Remove a target that no bucket uses.
    #[command(visible_aliases = ["rm", "delete"])]
    Remove {
        /// Target name.
        name: String,
        /// Remove it even if buckets use it or events wait. These and all further events for it are lost.
        #[arg(long)]
        force: bool,
        /// Succeed even if the target does not exist.
        #[arg(long)]
        if_exists: bool,
        #[command(flatten)]
        admin: Admin,
    },
}

#[derive(Args)]
#[command(group(ArgGroup::new("kind").required(true)))]
pub(super) struct Add {
    /// Target name, which becomes a part of its ARN.
    name: String,
    /// POST each event to this URL.
    #[arg(long, value_name = "URL", group = "kind")]
    webhook: Option<String>,
    /// Produce to these Kafka brokers, separated by commas.
    #[arg(long, value_name = "HOST:PORT", group = "kind", requires = "topic")]
    kafka: Option<String>,
    /// Publish to these NATS servers, separated by commas.
    #[arg(long, value_name = "HOST:PORT", group = "kind", requires = "topic")]
    nats: Option<String>,
    /// The Kafka topic, or the subject of a JetStream stream. It must exist.
    #[arg(long, visible_alias = "subject", value_name = "TOPIC_OR_SUBJECT", conflicts_with = "webhook")]
    topic: Option<String>,
    /// The format of events.
    #[arg(long, default_value = "aws", value_parser = ["aws", "minio"], ignore_case = true)]
    dialect: String,
    /// Log in as this user.
    #[arg(long, requires = "secret_file")]
    user: Option<String>,
    /// Read the user's password from this file; without --user, a token.
    #[arg(long, value_name = "FILE", visible_aliases = ["token-file", "password-file"])]
    secret_file: Option<PathBuf>,
    /// The SASL mechanism of Kafka. Default: plain.
    #[arg(long, value_parser = ["plain", "scram-sha-256", "scram-sha-512"], ignore_case = true)]
    #[arg(requires = "user", conflicts_with_all = ["webhook", "nats"])]
    sasl: Option<String>,
    /// Reach Kafka or NATS over TLS.
    #[arg(long, conflicts_with = "webhook")]
    tls: bool,
    /// Trust these certificates (PEM or DER), of a CA or of the server itself, instead of the system's.
    #[arg(long, value_name = "FILE")]
    ca_file: Option<PathBuf>,
    /// Forbid calls of the webhook through Object Lambda, which are otherwise open to every user.
    #[arg(long, conflicts_with_all = ["kafka", "nats"])]
    events_only: bool,
    /// Replace all settings of an existing target. Its waiting events go to the new address.
    #[arg(long)]
    replace: bool,
    #[command(flatten)]
    admin: Admin,
}

impl Target {
    pub(super) async fn run(self) -> anyhow::Result<()> {
        match self {
            Self::Add(add) => add.run().await,
            Self::List(admin) => {
                let reply = admin.ask(wire::ListTargetsRequest::default()).await?;
                print_warnings(&reply.warnings);
                if admin.json {
                    return print_json(&reply);
                }
                if reply.targets.is_empty() {
                    eprintln!("there are no targets; `ashlar target add` registers one");
                }
                reply.targets.iter().for_each(print_target);
                Ok(())
            }
            Self::Test { name, admin } => {
                admin.ask(wire::TestTargetRequest { name }).await?;
                if !admin.json {
                    println!("the target accepted a test event");
                }
                print_changed(&admin)
            }
            Self::Skip { name, id, admin } => {
                admin.change(wire::SkipEventRequest { target: name, id }).await?;
                if !admin.json {
                    println!("the event is skipped, and counts as lost");
                }
                print_changed(&admin)
            }
            Self::Remove { name, force, if_exists, admin } => print_taken(
                &admin,
                admin.change(wire::DeleteTargetRequest { name, force }).await,
                if_exists,
                "no such target",
            ),
        }
    }
}

impl Add {
    async fn run(self) -> anyhow::Result<()> {
        let Self {
            name,
            webhook,
            kafka,
            nats,
            topic,
            dialect,
            user,
            secret_file,
            sasl,
            tls,
            events_only,
            ca_file,
            replace,
            admin,
        } = self;
        let mut kinds = [(WEBHOOK, webhook), (KAFKA, kafka), (NATS, nats)].into_iter();
        let (kind, address) =
            kinds.find_map(|(kind, address)| Some((kind.to_owned(), address?))).unwrap_or_default();
        let read = |file: Option<PathBuf>| file.map_or_else(|| Ok(String::new()), |file| read_text(&file));
        let (topic, user, sasl) =
            (topic.unwrap_or_default(), user.unwrap_or_default(), sasl.unwrap_or_default());
        let target = wire::Target {
            name,
            kind,
            address,
            topic,
            dialect,
            user,
            sasl,
            tls,
            events_only,
            ca: ca_file.as_deref().map(read_certificates).transpose()?.unwrap_or_default(),
            ..Default::default()
        };
        let secret = read(secret_file)?.trim_end_matches(['\r', '\n']).to_owned();
        let stored = admin.change(wire::PutTargetRequest { target: Some(target), secret, replace }).await?;
        print_warnings(&stored.warnings);
        anyhow::ensure!(
            stored.events_only == events_only,
            "this node runs an older build, and stored the target without --events-only: remove it, or add it again after the upgrade"
        );
        if admin.json {
            return print_json(&stored);
        }
        println!("{}", stored.arn);
        Ok(())
    }
}

fn print_target(target: &wire::Target) {
    let line = |name: &str, value: &str| {
        if !value.is_empty() {
            println!("  {name:<8} {value}");
        }
    };
    println!("{}", target.name);
    line("ARN", &target.arn);
    if target.kind == WEBHOOK {
        line(
            "used for",
            if target.events_only { "events only" } else { "events, and Object Lambda of every user" },
        );
    }
    line(&target.kind, &format!("{}{}", target.address, if target.tls { ", over TLS" } else { "" }));
    line(if target.kind == NATS { "subject" } else { "topic" }, &target.topic);
    line("user", &target.user);
    line("dialect", &target.dialect);
    line("buckets", &target.buckets.to_string());
    line("waiting", &format!("{} ({})", target.waiting, show_size(target.waiting_bytes)));
    for wire::WaitingEvent { id, name, bucket, key, age_ms } in &target.oldest {
        let age = show_duration(Duration::from_secs(age_ms / 1000));
        let object =
            if key.is_empty() { String::new() } else { format!(" of {bucket}/{}", key.escape_debug()) };
        line("oldest", &format!("{id}  {name}{object}, {age} ago"));
    }
    line("lost", &target.lost.to_string());
}
