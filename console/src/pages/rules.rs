//! The settings of a bucket that are lists of rules: lifecycle, CORS and events.
//!
//! A change adds or removes one element, so rules that these forms cannot express stay as they are.

use super::buckets::{framed, s3api};
use crate::{
    client::parse,
    format::{counted, name, size},
    params::link,
    problem::{Problem, Result},
    reply::{self, Reply},
    session::hash,
    view::{
        self, card,
        form::{Form, optional, required},
    },
    visit::Visit,
};
use ashlar_proto::admin as wire;
use ashlar_s3api::xml::Element;
use http::{Request, StatusCode};
use maud::{Markup, Render, html};
use std::time::Duration;

const KEPT: &[&str] = &["bucket", "of"];
const MINIMUM_SIZE: &str = "x-amz-transition-default-minimum-object-size";
const PLAN_TIME_MAX: Duration = Duration::from_secs(10);
const EXAMPLES_MAX: usize = 20;

/// The title, the root element, and the operation of the AWS CLI.
fn kind(visit: &Visit) -> Result<[&'static str; 3]> {
    match visit.get("of") {
        "lifecycle" => Ok(["Lifecycle", "LifecycleConfiguration", "put-bucket-lifecycle-configuration"]),
        "cors" => Ok(["CORS", "CORSConfiguration", "put-bucket-cors"]),
        "notification" => {
            Ok(["Events", "NotificationConfiguration", "put-bucket-notification-configuration"])
        }
        _ => Err(Problem::no_such("setting")),
    }
}

fn rules(document: &str) -> Result<Vec<Element>> {
    Ok(if document.is_empty() { Vec::new() } else { parse(document.as_bytes())?.elements().to_vec() })
}

fn as_xml(element: &Element) -> String {
    let content = match element.elements() {
        [] => element.text().render().0.replace('\r', "&#13;"),
        children => children.iter().map(as_xml).collect(),
    };
    format!("<{0}>{content}</{0}>", element.name())
}

fn described(element: &Element) -> Markup {
    html! {
        @for child in element.elements() { small { (child.name()) } " " (described(child)) " " }
        (name(element.text()))
    }
}

fn fields(of: &str) -> Vec<Markup> {
    let prefix = optional("Key prefix", "prefix", "", "all keys");
    match of {
        "lifecycle" => vec![
            prefix,
            optional("Delete objects after days", "days", "", "never"),
            optional("Delete older versions after days", "older", "", "never"),
            optional("Abort uploads after days", "uploads", "", "never"),
        ],
        "cors" => vec![
            required("Origins", "origins", ""),
            required("Methods", "methods", "GET, HEAD"),
            optional("Request headers", "headers", "", "none"),
            optional("Exposed headers", "exposed", "", "none"),
        ],
        _ => vec![
            required("ARN of the target", "arn", ""),
            required("Events", "events", "s3:ObjectCreated:*, s3:ObjectRemoved:*"),
            prefix,
            optional("Key suffix", "suffix", "", "all keys"),
        ],
    }
}

fn new_rule(visit: &Visit) -> Result<Markup> {
    let words = |field| visit.get(field).split([',', ' ']).filter(|word| !word.is_empty());
    let [days, older, uploads]: [u32; 3] =
        [visit.number("days")?, visit.number("older")?, visit.number("uploads")?];
    let filters: Vec<_> = ["prefix", "suffix"].into_iter().filter(|field| visit.has(field)).collect();
    Ok(match visit.get("of") {
        "lifecycle" => html! {
            Rule {
                Filter { Prefix { (visit.get("prefix")) } }
                Status { "Enabled" }
                @if visit.has("days") { Expiration { Days { (days) } } }
                @if visit.has("older") { NoncurrentVersionExpiration { NoncurrentDays { (older) } } }
                @if visit.has("uploads") { AbortIncompleteMultipartUpload { DaysAfterInitiation { (uploads) } } }
            }
        },
        "cors" => html! {
            CORSRule {
                @for origin in words("origins") { AllowedOrigin { (origin.trim_end_matches('/')) } }
                @for method in words("methods") { AllowedMethod { (method.to_uppercase()) } }
                @for header in words("headers") { AllowedHeader { (header) } }
                @for header in words("exposed") { ExposeHeader { (header) } }
            }
        },
        _ => html! {
            QueueConfiguration {
                Queue { (visit.typed("arn")) }
                @for event in words("events") { Event { (event) } }
                @if !filters.is_empty() {
                    Filter { S3Key { @for of in filters { FilterRule { Name { (of) } Value { (visit.get(of)) } } } } }
                }
            }
        },
    })
}

pub(super) async fn page(visit: &Visit) -> Result<Reply> {
    let ([title, _, operation], of) = (kind(visit)?, visit.get("of"));
    let document = visit.client.setting(visit.bucket(&format!("?{of}"))?).await?.into_body();
    let (rules, seen) = (rules(&document)?, hash(&document));
    let command = format!("{} --{of}-configuration file://rules.json", s3api(visit, operation));
    let form = |action: &str, button| {
        Form::new(link(&visit.link(action, KEPT), &[("seen", &seen)]), button, &command)
    };
    let (mut add, mut effect) = (form("rule-add", "Add rule"), "");
    if of == "lifecycle" {
        effect = "All enabled rules then take effect, including imported ones that were waiting.";
        add = add.with_preview().confirm(format!(
            "Add this rule? {effect} Deleted versions cannot be restored unless the bucket keeps history."
        ));
    }
    let rows = rules.iter().enumerate().map(|(index, rule)| html! {
        td.long { dl { @for part in rule.elements() { dt { (part.name()) } dd { (described(part)) } } } }
        td { (form(&format!("rule-remove?index={index}"), "Remove").small(format!("Remove this rule? {effect}"))) }
    });
    let plan = Form::new(
        visit.link("rule-plan", KEPT),
        "Show what is due",
        format!("ashlar bucket lifecycle plan {}", visit.typed("bucket")),
    );
    let content = html! {
        (view::table("Rules", &["Rule", ""], "There are no rules.", rows))
        @if of == "lifecycle" && !rules.is_empty() { (plan) }
        @if of == "notification" { (view::notice("plain", "`ashlar target list` shows the targets and their ARNs.")) }
        (card("New rule", add.fields(fields(of))))
    };
    framed(visit, title, &content)
}

pub(super) async fn change(visit: &Visit, verb: &str) -> Result<Reply> {
    let ([_, root, _], of) = (kind(visit)?, visit.get("of"));
    let target = visit.bucket(&format!("?{of}"))?;
    let present = visit.client.setting(target.clone()).await?;
    let mut rules: Vec<_> = rules(present.body())?.iter().map(as_xml).collect();
    match (verb, visit.number("index")?) {
        ("plan", _) => return plan(visit, String::new()).await,
        _ if hash(present.body()) != visit.get("seen") => {
            return Err(Problem::new(
                StatusCode::CONFLICT,
                "The rules have changed since this page was loaded. Reload it.",
            ));
        }
        ("add", _) => rules.push(new_rule(visit)?.0),
        ("remove", index) if index < rules.len() => drop(rules.remove(index)),
        _ => return Err(Problem::no_such("rule")),
    }
    let document = format!("<{root}>{}</{root}>", rules.concat());
    if visit.has("preview") {
        return plan(visit, document).await;
    } else if rules.is_empty() && of != "notification" {
        visit.client.delete(target).await?;
    } else {
        let request = present
            .headers()
            .get(MINIMUM_SIZE)
            .into_iter()
            .fold(Request::put(target), |request, value| request.header(MINIMUM_SIZE, value));
        visit.client.send(request, document).await?;
    }
    visit.done(&visit.link("rules", KEPT), "The rules were saved.")
}

async fn plan(visit: &Visit, rules: String) -> Result<Reply> {
    let (mut all, end) =
        (wire::LifecyclePlanReply::default(), visit.client.clock.monotonic() + PLAN_TIME_MAX);
    loop {
        let page = visit
            .client
            .admin(wire::LifecyclePlanRequest {
                bucket: visit.typed("bucket"),
                after: all.next,
                rules: rules.clone(),
            })
            .await?;
        all.looked_at += page.looked_at;
        all.versions += page.versions;
        all.bytes += page.bytes;
        all.examples.extend(page.examples);
        all.examples.truncate(EXAMPLES_MAX);
        all.next = page.next;
        if all.next.is_empty() || visit.client.clock.monotonic() > end {
            break;
        }
    }
    let summary = format!(
        "The rules would now delete {} of {}, with {}.",
        all.versions,
        counted(all.looked_at, "version"),
        size(all.bytes)
    );
    let rows =
        all.examples.iter().map(|due| html! { td.long { (name(&due.key)) } td.number { (size(due.bytes)) } });
    Ok(reply::markup(html! {
        (view::notice(if all.versions > 0 { "warn" } else { "plain" }, &summary))
        @if !all.next.is_empty() {
            (view::notice("warn", "Only a part of the bucket was read. `ashlar bucket lifecycle plan` reads all of it."))
        }
        @if all.versions > 0 { (view::table("Examples", &["Example", "#Size"], "", rows)) }
    }))
}
