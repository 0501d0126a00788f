//! The destinations of a bucket's replication, and their state.

use super::buckets::framed;
use crate::{
    format::{name, number, size, time},
    problem::Result,
    reply::Reply,
    view::{
        self, card, figure,
        form::{self, Form, typed},
        or_problem,
    },
    visit::Visit,
};
use ashlar_proto::admin as wire;
use maud::{Markup, html};

fn destination(state: &wire::ReplicationState) -> Markup {
    html! {
        @if let Some(point) = state.recovery_point_ms {
            p {
                "The destination has everything written "
                @if let Some(since) = state.since_ms { "after " (time(since)) " and " }
                "before " strong { (time(point)) } "."
            }
            @if !state.verified { p { "The destination has not verified this." } }
            @for what in &state.left_out { p { "Left out: " (what) "." } }
            @if state.skipped > 0 { p { "Left out: " (number(state.skipped)) " skipped versions." } }
        } @else { p { "There is no recovery point yet." } }
        div.figures {
            (figure("Pending", number(state.pending), size(state.pending_bytes)))
            (figure("Sent", number(state.sent), size(state.sent_bytes)))
            (figure("Failed", number(state.failed), "retried automatically"))
        }
        @if !state.error.is_empty() { (view::notice("bad", &state.error)) }
        @for failure in state.failures.iter().chain(&state.skipped_versions) { p.notice.bad { (name(&failure.key)) ": " (failure.detail) } }
    }
}

pub(super) async fn page(visit: &Visit) -> Result<Reply> {
    let is_set = !visit.client.parsed_setting(visit.bucket("?replication")?).await?.elements().is_empty();
    let (bucket, action) = (visit.typed("bucket"), visit.link("set-replication", &["bucket"]));
    let add =
        Form::new(&action, "Replicate", html! { "ashlar bucket replicate " (bucket) " --to " (typed("to")) })
            .primary()
            .about("All present and future objects of this bucket are copied to the destination.")
            .showing(html! { p { "A remote is another S3 store. " a href="remotes" { "Show the remotes" } } })
            .fields([form::wide(form::required("REMOTE/BUCKET, or a bucket of this cluster", "to", ""))]);
    let remove = Form::new(
        format!("{action}&remove=on"),
        "Stop replication",
        format!("ashlar bucket replication remove {bucket}"),
    )
    .about("Stop replicating? The destinations keep what they have.");
    let mut states =
        view::empty("This bucket is not replicated. Choose Replicate to keep a second copy elsewhere.");
    if is_set {
        let found = visit.client.admin(wire::ReplicationStatusRequest { bucket }).await.map(|found| {
            html! {
                (view::missing(&found.warnings))
                @for state in &found.destinations { (card(&format!("To {}", state.to), destination(state))) }
            }
        });
        states = view::live("replication", or_problem(found));
    }
    framed(
        visit,
        "Replication",
        &html! { (view::toolbar("", html! { @if is_set { (remove) } (add) })) (states) },
    )
}

pub(super) async fn change(visit: &Visit) -> Result<Reply> {
    let (client, bucket) = (&visit.client, visit.typed("bucket"));
    let updated = match visit.has("remove") {
        true => client.admin(wire::RemoveReplicationRequest { bucket, force: false }).await?,
        false => {
            client
                .admin(wire::ReplicateBucketRequest { deletes: None, bucket, to: visit.typed("to") })
                .await?
        }
    };
    visit.updated(&visit.link("replication", &["bucket"]), "The setting was saved.", updated)
}
