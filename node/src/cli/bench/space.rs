//! The free space of the store that `ashlar bench` loads, and the messages about it.

use crate::cli::connection::Url;
use ashlar_bench::{LoadBytes, NoRoom, Sizing, Space};
use ashlar_member::{endpoint::Endpoint, size::show_size};
use ashlar_outbound::Outbound;
use ashlar_proto::admin::{Call, StatusReply, StatusRequest};
use ashlar_runtime::{Clock, Env, RealClock};
use ashlar_s3api::auth::sign::{SigV4Signer, SignedPayload};
use bytes::Bytes;
use http::StatusCode;
use std::{path::Path, time::Duration};

const ANSWER_LIMIT: Duration = Duration::from_secs(10);
const BUNDLE_VARIABLE: &str = "AWS_CA_BUNDLE";

/// Free space for objects, as the first endpoint reports it. S3 has no such call, so this is `None` for other
/// stores, for older builds, and for users without `admin:Status`.
pub(super) async fn free(urls: &[Url], signer: &SigV4Signer) -> Option<u64> {
    let bundle = std::env::var_os(BUNDLE_VARIABLE).filter(|value| !value.is_empty());
    let endpoint = Endpoint::new(
        &Outbound::direct(&Env::real()),
        &urls.first()?.text,
        bundle.as_deref().map(Path::new),
        BUNDLE_VARIABLE,
    )
    .ok()?;
    let document = Bytes::from(serde_json::to_vec(&StatusRequest {}).ok()?);
    let payload = SignedPayload::of(&document);
    let path = format!("/-/admin/{}", StatusRequest::METHOD);
    let mut request = endpoint.post_json(&path).body(document).ok()?;
    signer.sign(&mut request, RealClock::new().wall(), &payload).ok()?;
    let answer =
        endpoint.ask(request, ANSWER_LIMIT).await.ok().filter(|answer| answer.status() == StatusCode::OK)?;
    serde_json::from_slice::<StatusReply>(answer.body()).ok()?.free_bytes
}

/// How much a load is going to write.
pub(super) fn announcement(space: Space, sizing: Sizing) -> String {
    let Sizing { objects, objects_bytes, load } = sizing;
    let prepared =
        (objects > 0).then(|| format!("{} first ({objects} objects to read)", show_size(objects_bytes)));
    let load = match load {
        LoadBytes::Nothing => None,
        LoadBytes::AtMost(bytes) => Some(format!("up to {} under load", show_size(bytes))),
        LoadBytes::Unlimited => {
            Some("as much as the store accepts under load (see --write-limit)".to_owned())
        }
    };
    let writes: Vec<String> = prepared.into_iter().chain(load).collect();
    format!("writes {}; {}", writes.join(", then "), free_space(space))
}

pub(super) fn refusal(space: Space, no_room: NoRoom) -> String {
    format!(
        "nothing was written: the load needs about {} and may write {}; {}. Lower --size or --objects, or set \
         --write-limit",
        show_size(no_room.needed),
        show_size(no_room.allowed),
        free_space(space)
    )
}

fn free_space(space: Space) -> String {
    match space.free {
        Some(free) => format!("{} are free", show_size(free)),
        None => "the store does not report its free space".to_owned(),
    }
}
