//! Policies: their editor, attaching them, and why a request is allowed.

use super::access::{framed, lockout_warning, own_policies};
use crate::{
    format::{name, sentence, word},
    params::link,
    problem::{Problem, Result},
    reply::{self, Reply},
    view::{
        self, badge, card,
        form::{self, Form, typed},
    },
    visit::Visit,
};
use ashlar_proto::admin as wire;
use ashlar_s3api::policy::{Policy, PolicyOf, minio};
use maud::{Markup, html};

const EXAMPLE: &str = r#"{
  "Version": "2012-10-17",
  "Statement": [
    {
      "Effect": "Allow",
      "Action": ["s3:ListBucket", "s3:GetObject"],
      "Resource": ["arn:aws:s3:::example", "arn:aws:s3:::example/*"]
    }
  ]
}"#;

pub(super) async fn names(visit: &Visit) -> Result<Vec<String>> {
    let found = visit.client.admin(wire::ListPoliciesRequest::default()).await?;
    Ok(found.policies.into_iter().chain(found.built_in).map(|policy| policy.name).collect())
}

/// `holder` is "user" or "group", and its name. `warning` is shown before a policy is detached.
pub(super) fn attached(
    holder: (&str, &str),
    policies: &[String],
    offered: &Result<Vec<String>>,
    warning: &Markup,
) -> Markup {
    let flag = format!("--{} {}", holder.0, word(holder.1));
    let detach = |policy: &str| {
        Form::new(
            link("policy-detach", &[holder, ("policy", policy)]),
            "Detach",
            format!("ashlar policy detach {} {flag}", word(policy)),
        )
        .about(format!("Detach the policy {policy}?"))
        .showing(warning)
    };
    let rows =
        policies.iter().map(|policy| html! { td.long { (opener(policy)) } td.buttons { (detach(policy)) } });
    let attach = Form::new(
        link("policy-attach", &[holder]),
        "Attach",
        html! { "ashlar policy attach " (typed("policy")) " " (flag) },
    );
    let attach = offered.clone().map(|names| attach.fields([form::choice("Policy", "policy", names, "")]));
    let table = view::table(
        "Attached policies",
        &["Policy", ""],
        match holder {
            ("user", ashlar_types::identity::ROOT_USER) => "Root has all rights, and needs no policy.",
            _ => "No policy is attached. Attach one to give rights.",
        },
        rows,
    );
    view::card_with("Policies", view::or_problem(attach), table)
}

fn opener(policy: &str) -> Markup {
    html! { a href=(link("policies", &[("policy", policy)])) { (name(policy)) } }
}

pub(super) async fn page(visit: &Visit) -> Result<Reply> {
    let found = visit.client.admin(wire::ListPoliciesRequest::default()).await?;
    let own = own_policies(visit).await;
    let warning = |policy: &str| lockout_warning(visit, own.iter().any(|own| own == policy));
    let delete = |policy: &str| {
        Form::new(
            link("policy-delete", &[("policy", policy)]),
            "Delete",
            format!("ashlar policy delete {}", word(policy)),
        )
        .about(format!("Delete the policy {policy}? That is permanent."))
        .showing(warning(policy))
        .permanent(true)
    };
    let stored = found
        .policies
        .iter()
        .map(|of| html! { td.long { (opener(&of.name)) } td.buttons { (delete(&of.name)) } });
    let built_in = found
        .built_in
        .iter()
        .map(|of| html! { td { (opener(&of.name)) } td.buttons { (badge("built in")) } });
    let open = found.policies.iter().chain(&found.built_in).find(|policy| policy.name == visit.get("policy"));
    let (title, opened, text) =
        open.map_or(("New policy", "", EXAMPLE), |policy| ("Edit policy", &policy.name, &policy.document));
    let save = Form::new(
        link("policy-put", &[("opened", opened)]),
        "Save policy",
        html! { "ashlar policy put " (typed("policy")) " policy.json" },
    );
    let fields = [
        form::required("Policy name", "policy", opened),
        form::editor("Policy as JSON", text, Some("policy-check")),
    ];
    if open.is_some() {
        return framed(visit, "Policies", &card(title, save.showing(warning(opened)).inline(fields)));
    }
    let create = save.title(title).opener("Create policy", "").primary().fields(fields);
    let content = html! {
        (view::toolbar(html! { p { "A policy takes effect when it is attached to a user or a group." } }, create))
        (view::table("Policies", &["Name", ""], "There are no policies.", stored.chain(built_in)))
    };
    framed(visit, "Policies", &content)
}

fn check(visit: &Visit) -> Result<Reply> {
    if visit.typed("document").is_empty() {
        return Ok(reply::markup(html! {}));
    }
    let of = if visit.has("bucket") { PolicyOf::Bucket(visit.get("bucket")) } else { PolicyOf::User };
    let (document, mut warnings) = minio::normalise(visit.get("document").to_owned(), of);
    warnings.extend(Policy::review(&document, of).map_err(Problem::invalid)?.1);
    Ok(reply::markup(html! {
        @if warnings.is_empty() { (view::notice("good", "The document is valid.")) }
        @for warning in &warnings { (view::notice("warn", warning)) }
    }))
}

pub(super) fn question(visit: &Visit) -> Result<Reply> {
    let command = html! {
        "ashlar policy explain --user " (typed("user")) " " (typed("operation"))
        (form::flag("", "resource")) (form::flag("--source-ip", "address"))
    };
    let fields = [
        form::required("User name", "user", visit.get("user")),
        form::required("Action", "operation", "s3:GetObject"),
        form::optional("Resource", "resource", visit.get("resource"), "bucket/key"),
        form::optional("Client address", "address", "", "unknown"),
    ];
    framed(
        visit,
        "Why is this allowed?",
        &card("A request", Form::new("policy-explain", "Explain", command).inline(fields)),
    )
}

async fn explain(visit: &Visit) -> Result<Reply> {
    let [user, action, resource, source_ip] =
        ["user", "operation", "resource", "address"].map(|field| visit.typed(field));
    let found = visit
        .client
        .admin(wire::ExplainPolicyRequest { user, action, resource, source_ip, ..Default::default() })
        .await?;
    let rows = found.statements.iter().map(|statement| html! {
        td.long { (name(&statement.policy)) }
        td { (statement.statement) " " (name(&statement.sid)) }
        td { (statement.effect) }
        td.long {
            @if !statement.open_conditions.is_empty() { "depends on " (name(&statement.open_conditions.join(", "))) }
            @else if statement.applies { "yes" } @else { "no" }
        }
    });
    Ok(reply::markup(html! {
        p.notice.(view::tone(&found.decision)) { strong { (sentence(&found.decision)) ": " } (found.reason) }
        (view::table("Statements", &["Policy", "Statement", "Effect", "Applies"], "No statement matches.", rows))
    }))
}

pub(super) async fn change(visit: &Visit, verb: &str) -> Result<Reply> {
    let (client, policy, user) = (&visit.client, visit.typed("policy"), visit.get("user").to_owned());
    match verb {
        "check" => check(visit),
        "explain" => explain(visit).await,
        "put" if policy != visit.get("opened") && names(visit).await?.contains(&policy) => {
            Err(Problem::invalid("A policy of this name exists. Open it to change it."))
        }
        "put" => {
            let warnings = client
                .admin(wire::Policy { name: policy, document: visit.typed("document") })
                .await?
                .warnings;
            visit.updated("policies", "The policy was saved.", wire::Updated { changed: true, warnings })
        }
        "delete" => {
            client.admin(wire::DeletePolicyRequest { name: policy }).await?;
            visit.done("policies", "The policy was deleted.")
        }
        "attach" | "detach" if visit.has("group") => {
            let updated = client
                .admin(wire::SetGroupPolicyRequest {
                    group: visit.typed("group"),
                    policy,
                    remove: verb == "detach",
                })
                .await?;
            visit.updated(&visit.link("groups", &["group"]), &format!("The policy was {verb}ed."), updated)
        }
        "attach" => {
            let changed = !client.admin(wire::AttachPolicyRequest { user, policy }).await?.already;
            visit.updated(
                &visit.link("user", &["user"]),
                "The policy was attached.",
                wire::Updated { changed, warnings: Vec::new() },
            )
        }
        "detach" => {
            let warnings = client.admin(wire::DetachPolicyRequest { user, policy }).await?.warnings;
            visit.updated(
                &visit.link("user", &["user"]),
                "The policy was detached.",
                wire::Updated { changed: true, warnings },
            )
        }
        _ => Err(Problem::no_such("change")),
    }
}
