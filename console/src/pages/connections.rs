//! The cluster's counterparts: remotes, event targets and the second site.

use crate::{
    format::{name, number, sentence, size, time, word},
    params::link,
    problem::{Problem, Result},
    reply::Reply,
    view::{
        self, card, figure,
        form::{self, Form, flag, typed},
    },
    visit::Visit,
};
use ashlar_proto::admin as wire;
use maud::{Markup, html};

const TABS: [(&str, &str); 3] =
    [("Remotes", "remotes"), ("Event targets", "targets"), ("Second site", "site")];

fn framed(visit: &Visit, tab: &str, content: &Markup) -> Result<Reply> {
    view::section(visit, ("Connections", &TABS), tab, content)
}

/// `kind` is `remote` or `target`.
fn actions(kind: &str, name: &str) -> Markup {
    let form = |verb: &str, button| {
        Form::new(
            link(&format!("{kind}-{verb}"), &[("name", name)]),
            button,
            format!("ashlar {kind} {verb} {}", word(name)),
        )
    };
    let test =
        if kind == "target" { "Send a test event to it." } else { "Connect to it, and check its keys." };
    let remove =
        format!("Remove {name} with its secret? That is permanent. It is refused while buckets use it.");
    html! {
        td.buttons {
            (view::more(html! { (form("test", "Test").about(test)) (form("remove", "Remove").about(remove).permanent(true)) }))
        }
    }
}

fn certificates() -> Markup {
    form::lines("CA certificates in PEM format", "ca", "", "those of the system")
}

pub(super) async fn remotes(visit: &Visit) -> Result<Reply> {
    let found = visit.client.admin(wire::ListRemotesRequest::default()).await?;
    let rows = found.remotes.iter().map(|remote| {
        html! {
            td.long { strong { (name(&remote.name)) } br; small { (name(&remote.url)) } }
            td { (remote.kind) }
            td.extra { code { (name(&remote.access_key)) } }
            (actions("remote", &remote.name))
        }
    });
    let command = html! {
        "ashlar remote add " (typed("name")) " " (typed("url")) " --access-key " (typed("key")) " --secret-file secret.txt"
        (flag("--region", "region")) (flag("--virtual-hosted", "hosted")) (form::when("ca", " --ca-file ca.pem"))
    };
    let further = [
        form::optional("Region", "region", "", "us-east-1"),
        form::tick("Name the bucket in the host, not in the path", "hosted"),
        certificates(),
    ];
    let add = Form::new("remote-add", "Add remote", command).primary().fields([
        form::required("Name", "name", ""),
        form::required("URL", "url", ""),
        form::required("Access key", "key", ""),
        form::secret("Secret key", "secret"),
        form::further("More options", false, further),
    ]);
    let empty = "There are no remotes. Add one, and then choose it on the Replication tab of a bucket.";
    let content = html! {
        (view::toolbar(html! { p { "Other S3 stores, to replicate to or import from." } }, add))
        (view::table("Remotes", &["Remote", "Kind", "~Access key", ""], empty, rows))
    };
    framed(visit, "Remotes", &content)
}

pub(super) async fn change_remote(visit: &Visit, verb: &str) -> Result<Reply> {
    let (client, name) = (&visit.client, visit.typed("name"));
    match verb {
        "add" => {
            let [url, access_key, region, ca, secret] =
                ["url", "key", "region", "ca", "secret"].map(|field| visit.typed(field));
            let remote = wire::Remote {
                name,
                url,
                access_key,
                region,
                ca,
                virtual_hosted: visit.has("hosted"),
                ..Default::default()
            };
            let added = client
                .admin(wire::PutRemoteRequest { remote: Some(remote), secret, ..Default::default() })
                .await?;
            visit.done_with("remotes", "The remote was added.", &added.warnings)
        }
        "test" => {
            let tested = client.admin(wire::TestRemoteRequest { name }).await?;
            visit.done_with("remotes", "The remote answers, and accepts the keys.", &tested.warnings)
        }
        "remove" => {
            let removed = client.admin(wire::DeleteRemoteRequest { name, force: false }).await?;
            visit.updated("remotes", "The remote was removed.", removed)
        }
        _ => Err(Problem::no_such("change")),
    }
}

pub(super) async fn targets(visit: &Visit) -> Result<Reply> {
    let found = visit.client.admin(wire::ListTargetsRequest::default()).await?;
    let rows = found.targets.iter().map(|target| html! {
        td.long {
            strong { (name(&target.name)) } br; small { (target.kind) " " (name(&target.address)) " " (name(&target.topic)) }
            (view::warnings(&target.warnings))
        }
        td.number.extra { (number(target.buckets)) }
        td.number { (number(target.waiting)) }
        td.number.extra { (number(target.lost)) }
        (actions("target", &target.name))
    });
    let command = html! {
        "ashlar target add " (typed("name")) " --" (typed("kind")) " " (typed("address"))
        (flag("--topic", "topic")) (flag("--user", "user")) (flag("--tls", "tls")) (flag("--dialect", "dialect"))
        (form::when("secret", " --secret-file secret.txt")) (form::when("ca", " --ca-file ca.pem"))
    };
    let further = [
        form::optional("User", "user", "", "none"),
        form::secret("Password, or a token without a user", "secret"),
        form::choice("Format of events", "dialect", ["aws", "minio"], "aws"),
        form::tick("Use TLS for Kafka or NATS", "tls"),
        certificates(),
    ];
    let add = Form::new("target-add", "Add target", command).primary().fields([
        form::required("Name", "name", ""),
        form::choice("Kind", "kind", ["webhook", "kafka", "nats"], "webhook"),
        form::required("URL, or servers", "address", ""),
        form::optional("Topic or subject", "topic", "", "for Kafka and NATS"),
        form::further("More options", false, further),
    ]);
    let empty = "There are no targets. Add one, and then add a rule on the Events tab of a bucket.";
    let content = html! {
        (view::toolbar(html! { p { "Webhooks and brokers that receive the events of buckets." } }, add))
        (view::warnings(&found.warnings))
        (view::table("Event targets", &["Target", "#~Buckets", "#Waiting", "#~Lost", ""], empty, rows))
    };
    framed(visit, "Event targets", &content)
}

pub(super) async fn change_target(visit: &Visit, verb: &str) -> Result<Reply> {
    let (client, name) = (&visit.client, visit.typed("name"));
    match verb {
        "add" => {
            let [kind, address, topic, user, dialect, ca] =
                ["kind", "address", "topic", "user", "dialect", "ca"].map(|field| visit.typed(field));
            let target = wire::Target {
                name,
                kind,
                address,
                topic,
                user,
                dialect,
                ca,
                tls: visit.has("tls"),
                ..Default::default()
            };
            let request = wire::PutTargetRequest {
                target: Some(target),
                secret: visit.get("secret").to_owned(),
                replace: false,
            };
            visit.done_with("targets", "The target was added.", &client.admin(request).await?.warnings)
        }
        "test" => {
            let tested = client.admin(wire::TestTargetRequest { name }).await?;
            visit.done_with("targets", "The target has accepted a test event.", &tested.warnings)
        }
        "remove" => {
            let removed = client.admin(wire::DeleteTargetRequest { name, force: false }).await?;
            visit.updated("targets", "The target was removed.", removed)
        }
        _ => Err(Problem::no_such("change")),
    }
}

fn pair(site: &wire::SiteStatusReply) -> Markup {
    let list = |title, items: &[String]| {
        html! {
            @if !items.is_empty() { (card(title, html! { ul { @for item in items { li { (name(item)) } } } })) }
        }
    };
    let is_well = site.error.is_empty() && site.recovery_point_ms.is_some() && site.not_covered.is_empty();
    let point = site.recovery_point_ms.map_or_else(|| html! { "Not known" }, time);
    html! {
        p.notice.(if is_well { "plain" } else { "warn" }) { strong { (sentence(&site.verdict)) } }
        @if !site.error.is_empty() { p.notice.bad { (sentence(&site.error)) } }
        div.figures {
            (figure("This site", if site.is_primary { "Primary" } else { "Standby" }, html! { "paired with " (name(&site.remote)) }))
            (figure("Recovery point", point, "the other site has all that is older and covered"))
            (figure("Pending versions", number(site.pending_versions), size(site.pending_bytes)))
        }
        (list("Not covered", &site.not_covered))
        (list("Changes that the standby has not copied yet", &site.pending_changes))
        (list("Changes that were discarded", &site.discarded_changes))
    }
}

pub(super) async fn site(visit: &Visit) -> Result<Reply> {
    let content = match visit.client.admin(wire::SiteStatusRequest {}).await {
        Ok(site) => pair(&site),
        Err(problem) if problem.status.is_client_error() && !problem.is_denied() => {
            html! { p.empty { (sentence(&problem.message)) } }
        }
        Err(problem) => return Err(problem),
    };
    framed(visit, "Second site", &view::live("site", content))
}
