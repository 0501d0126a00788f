//! The settings of a bucket that are lists of rules: lifecycle, CORS and events.
//!
//! A change adds, replaces or removes one element, so rules that these forms cannot express stay as they are.

use super::{buckets::framed, lifecycle};
use crate::{
    client::{field, parse},
    format::{counted, name, size},
    params::link,
    problem::{Problem, Result},
    reply::{self, Reply},
    session::hash,
    view::{
        self,
        form::{self, Form, optional, required},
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

fn listed(rule: &Element, child: &str) -> Markup {
    html! { strong { (name(&Vec::from_iter(rule.children(child).map(Element::text)).join(", "))) } }
}

fn described(of: &str, rule: &Element) -> Markup {
    let filters = rule.children("Filter").flat_map(Element::elements).flat_map(Element::elements);
    html! {
        @match of {
            "lifecycle" => (lifecycle::described(rule)),
            "cors" => {
                "Pages from " (listed(rule, "AllowedOrigin")) " may send " (listed(rule, "AllowedMethod"))
                @if rule.child("AllowedHeader").is_some() { " with the headers " (listed(rule, "AllowedHeader")) }
                @if rule.child("ExposeHeader").is_some() { ", and read the headers " (listed(rule, "ExposeHeader")) } "."
            }
            _ => {
                "Send " (listed(rule, "Event")) " to "
                @for kind in ["Queue", "Topic", "CloudFunction"] { @if rule.child(kind).is_some() { (listed(rule, kind)) } }
                @for filter in filters { ", for the " (field(filter, "Name").to_lowercase()) " " strong { (name(field(filter, "Value"))) } } "."
            }
        }
    }
}

async fn fields(visit: &Visit) -> Vec<Markup> {
    match visit.get("of") {
        "lifecycle" => lifecycle::fields(&Default::default()),
        "cors" => vec![
            required("Origins", "origins", ""),
            required("Methods", "methods", "GET, HEAD"),
            optional("Request headers", "headers", "", "none"),
            optional("Exposed headers", "exposed", "", "none"),
        ],
        _ => vec![
            form::wide(match visit.client.admin(wire::ListTargetsRequest::default()).await {
                Ok(found) => form::choice(
                    "ARN of the target",
                    "arn",
                    found.targets.iter().map(|target| &target.arn),
                    "",
                ),
                Err(_) => required("ARN of the target", "arn", ""),
            }),
            form::wide(required("Events", "events", "s3:ObjectCreated:*, s3:ObjectRemoved:*")),
            optional("Key prefix", "prefix", "", "all keys"),
            optional("Key suffix", "suffix", "", "all keys"),
        ],
    }
}

fn new_rule(visit: &Visit) -> Result<Markup> {
    let words = |field| visit.get(field).split([',', ' ']).filter(|word| !word.is_empty());
    let filters: Vec<_> = ["prefix", "suffix"].into_iter().filter(|field| visit.has(field)).collect();
    Ok(match visit.get("of") {
        "lifecycle" => lifecycle::rule(&lifecycle::typed(visit)?),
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

/// `seen` is the hash of the rules that the page shows.
fn form(visit: &Visit, action: &str, button: &'static str, seen: &str) -> Result<Form> {
    let ([_, _, operation], of) = (kind(visit)?, visit.get("of"));
    let command = format!("{} --{of}-configuration file://rules.json", visit.s3api(operation));
    let form = Form::new(link(&visit.link(action, KEPT), &[("seen", seen)]), button, command);
    Ok(if of == "lifecycle" {
        form.about(
            "All enabled rules take effect with this change, including imported ones that were waiting.",
        )
    } else {
        form
    })
}

fn with_warning(form: Form) -> Form {
    form.with_preview()
        .about("The versions that a rule deletes are gone for good, unless the bucket keeps history.")
}

pub(super) async fn page(visit: &Visit) -> Result<Reply> {
    let ([title, ..], of) = (kind(visit)?, visit.get("of"));
    let document = visit.client.setting(visit.bucket(&format!("?{of}"))?).await?.into_body();
    let (rules, seen) = (rules(&document)?, hash(&document));
    let add = form(visit, "rule-add", "Add rule", &seen)?.primary();
    let add = if of == "lifecycle" { with_warning(add) } else { add }.fields(fields(visit).await);
    let rows = rules.iter().enumerate().map(|(index, rule)| {
        let action = |verb| link(&visit.link(verb, KEPT), &[("seen", &seen), ("index", &index.to_string())]);
        html! {
            td.long { (described(of, rule)) }
            td.buttons {
                (view::more(html! {
                    @if of == "lifecycle" { (form::asking(&action("rule-edit"), "Edit", "edit")) }
                    (form::asking(&action("rule-remove"), "Remove", "delete"))
                }))
            }
        }
    });
    let plan = Form::new(
        visit.link("rule-plan", KEPT),
        "Show what is due",
        format!("ashlar bucket lifecycle plan {}", visit.typed("bucket")),
    )
    .about("This reads the bucket, and changes nothing.");
    let empty = match of {
        "lifecycle" => {
            "There are no rules. Add one to delete old objects automatically, or to move them to a cheaper class."
        }
        "cors" => "There are no rules. Add one to let the pages of a website use this bucket.",
        _ => "There are no rules. Add one to send the changes of this bucket to an event target.",
    };
    let buttons = html! {
        @if of == "lifecycle" && !rules.is_empty() { (plan) }
        @if of == "notification" && !visit.session.hidden.contains(&"targets") { a.button href="targets" { "Event targets" } }
        (add)
    };
    framed(
        visit,
        title,
        &html! { (view::toolbar("", buttons)) (view::table("Rules", &["Rule", ""], empty, rows)) },
    )
}

fn ask(visit: &Visit, verb: &str, index: usize, rule: &Element) -> Result<Reply> {
    let (action, seen) = (format!("rule-{verb}?index={index}"), visit.get("seen"));
    Ok(reply::markup(if verb == "remove" {
        form(visit, &action, "Remove", seen)?
            .title("Remove this rule?")
            .showing(html! { p { (described(visit.get("of"), rule)) } })
            .dialog([])
    } else {
        let values = lifecycle::values(rule).ok_or_else(|| {
            Problem::invalid("This rule has parts that the form lacks. Change it with an S3 client.")
        })?;
        with_warning(form(visit, &action, "Save rule", seen)?)
            .title("Edit the rule")
            .dialog(lifecycle::fields(&values))
    }))
}

pub(super) async fn change(visit: &Visit, verb: &str) -> Result<Reply> {
    let ([_, root, _], of) = (kind(visit)?, visit.get("of"));
    let target = visit.bucket(&format!("?{of}"))?;
    let present = visit.client.setting(target.clone()).await?;
    let parsed = rules(present.body())?;
    let mut rules: Vec<_> = parsed.iter().map(as_xml).collect();
    match (verb, visit.number("index")?) {
        ("plan", _) => return plan(visit, String::new()).await,
        _ if hash(present.body()) != visit.get("seen") => {
            return Err(Problem::new(
                StatusCode::CONFLICT,
                "The rules have changed since this page was loaded. Reload it.",
            ));
        }
        ("add", _) => rules.push(new_rule(visit)?.0),
        (_, index) if index >= rules.len() => return Err(Problem::no_such("rule")),
        (_, index) if visit.has("ask") => return ask(visit, verb, index, &parsed[index]),
        ("edit", index) => rules[index] = new_rule(visit)?.0,
        ("remove", index) => drop(rules.remove(index)),
        _ => return Err(Problem::no_such("change")),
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
        all.colder += page.colder;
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
        @if all.colder > 0 { (view::notice("plain", &format!("They would move {} to another class.", counted(all.colder, "version")))) }
        @if !all.next.is_empty() {
            (view::notice("warn", "Only a part of the bucket was read. `ashlar bucket lifecycle plan` reads all of it."))
        }
        @if all.versions > 0 { (view::table("Examples", &["Example", "#Size"], "", rows)) }
    }))
}
