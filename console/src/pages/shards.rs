//! The shards of an object, and how many losses it survives.

use super::{buckets::framed, listing::crumbs};
use crate::{
    format::{counted, size},
    problem::Result,
    reply::{self, Reply},
    view,
    visit::Visit,
};
use ashlar_proto::admin as wire;
use maud::html;

const DRAWN_CHUNKS_MAX: usize = 8;

pub(super) async fn page(visit: &Visit) -> Result<Reply> {
    let [bucket, key, version] = ["bucket", "key", "version"].map(|name| visit.get(name).to_owned());
    let found = visit.client.admin(wire::ExplainRequest { bucket, key, version }).await?;
    let mut chunks: Vec<_> = found.chunks.iter().enumerate().collect();
    chunks.sort_by_key(|(_, chunk)| chunk.margin);
    let content = html! {
        @if chunks.is_empty() { p { "This object is small, so it is stored in the replicas of metadata group " (found.group) "." } }
        @else if found.margin < 0 { p.notice.bad { "Too few shards are available to read this object." } }
        @else if found.margin == 0 { p.notice.warn { "The loss of one more " (found.domain) " can make it unreadable." } }
        @else { p { "This object survives the loss of " (counted(found.margin, &found.domain)) "." } }
        @for (index, chunk) in chunks.iter().take(DRAWN_CHUNKS_MAX) {
            small { "Chunk " (index + 1) " of " (chunks.len()) ": " (size(chunk.len)) ", " (chunk.k) "+" (chunk.m) }
            div.tiles {
                @for slot in &chunk.slots {
                    a.tile.(view::tone(&slot.state)) href={ "drive?drive=" (slot.drive) } {
                        span { strong { @if slot.slot < chunk.k { "Data" } @else { "Parity" } } " " (slot.state) }
                        small { "Node " (slot.node) ", drive " (slot.drive) }
                    }
                }
            }
        }
        @if chunks.len() > DRAWN_CHUNKS_MAX { p { "These are the weakest chunks. " code { "ashlar explain" } " lists all." } }
    };
    if visit.is_scripted {
        Ok(reply::markup(content))
    } else {
        framed(visit, "Objects", &html! { (crumbs(visit, visit.get("key"))) (content) })
    }
}
