//! Replication targets. One is a remote, and a bucket's permission to replicate to one of that remote's buckets.

use super::{
    calls::{Calls, Failure},
    request::{Reply, Request, plain},
};
use crate::remotes::{ALLOW_ATTEMPTS, bucket_name, destination};
use ashlar_proto::admin as wire;
use ashlar_s3api::{administration::MinioReply, replication::document};
use http::StatusCode;
use serde::Deserialize;
use serde_json::{Map, Value, json};
use tonic::Code;

/// Begins the names of the remotes that these routes add, and remove with their last target.
const PREFIX: &str = "mc-";

#[derive(Default, Deserialize)]
#[serde(default)]
struct Target {
    endpoint: String,
    secure: bool,
    credentials: Option<Credentials>,
    targetbucket: String,
    region: String,
    bandwidthlimit: u64,
    path: String,
    #[serde(rename = "replicationSync")]
    is_synchronous: bool,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Credentials {
    access_key: String,
    secret_key: String,
}

/// `to` is `REMOTE/BUCKET` or `BUCKET`.
fn arn(to: &str) -> String {
    destination(to).map(|to| document::arn(&to)).unwrap_or_default()
}

async fn all(calls: &Calls) -> Result<Vec<wire::Remote>, Failure> {
    Ok(calls.call(wire::ListRemotesRequest::default()).await?.remotes)
}

async fn states(calls: &Calls, bucket: String) -> Result<wire::ReplicationStatusReply, Failure> {
    calls.call(wire::ReplicationStatusRequest { bucket }).await.map_err(Failure::of_bucket)
}

/// The same for the same URL and key, so that a script can run again, and an exported rule can be imported.
fn new_name(endpoint: &str, url: &str, access_key: &str) -> String {
    let digest = ring::digest::digest(&ring::digest::SHA256, format!("{url} {access_key}").as_bytes());
    let host = endpoint.replace(|sign: char| !sign.is_ascii_alphanumeric() && sign != '.', "-");
    digest.as_ref()[..4].iter().fold(format!("{PREFIX}{host:.48}-"), |name, byte| format!("{name}{byte:02x}"))
}

pub(super) async fn add(request: &mut Request) -> Reply {
    request.check::<wire::PutRemoteRequest>()?;
    request.check::<wire::AllowRemoteRequest>()?;
    let (bucket, target): (_, Target) = (request.required("bucket")?, request.unsealed().await?);
    if target.is_synchronous {
        let why = "Replication is always asynchronous here: leave out --sync.";
        return Err(Failure::new(StatusCode::NOT_IMPLEMENTED, "NotImplemented", why));
    }
    bucket_name(&target.targetbucket).map_err(Failure::OfMethod)?;
    request
        .call_if_allowed(wire::BucketStatsRequest { bucket: bucket.clone() })
        .await
        .map_err(Failure::of_bucket)?;
    let Credentials { access_key, secret_key: secret } = target.credentials.unwrap_or_default();
    let url = format!("http{}://{}", if target.secure { "s" } else { "" }, target.endpoint);
    // A remote that the operator has added may have a CA, which MinIO's clients cannot give.
    let known = all(request)
        .await?
        .into_iter()
        .find(|it| it.url.trim_end_matches('/') == url && it.access_key == access_key);
    let mut remote = known.unwrap_or_else(|| wire::Remote {
        name: new_name(&target.endpoint, &url, &access_key),
        url,
        access_key,
        virtual_hosted: target.path == "off",
        ..Default::default()
    });
    // Without a kind the remote is asked, so a wrong secret never replaces a working one.
    let kind = std::mem::take(&mut remote.kind);
    let is_ours = remote.name.starts_with(PREFIX) || kind.is_empty();
    let is_other = |it: &wire::AllowedBucket| it.bucket != bucket || it.to != target.targetbucket;
    if target.bandwidthlimit > 0 && target.bandwidthlimit != remote.bandwidth {
        if !is_ours || remote.allowed.iter().any(is_other) {
            return Err(Failure::invalid(format!(
                "A bandwidth limit covers the whole remote {}: set it with `ashlar remote add --replace`.",
                remote.name
            )));
        }
        remote.bandwidth = target.bandwidthlimit;
    }
    if !target.region.is_empty() {
        remote.region = target.region;
    }
    let to = format!("{}/{}", remote.name, target.targetbucket);
    // The rule comes later, and may need them. An operator's choice stays.
    let deletes = remote.allowed.iter().all(|it| it.deletes || is_other(it));
    if is_ours {
        let put =
            wire::PutRemoteRequest { remote: Some(remote), secret, replace: true, ..Default::default() };
        for left in (0..ALLOW_ATTEMPTS).rev() {
            match request.call(put.clone()).await {
                // Another bucket was allowed meanwhile.
                Err(Failure::OfMethod(status)) if status.code() == Code::Aborted && left > 0 => {}
                Err(failure) => return Err(failure),
                Ok(_) => break,
            }
        }
    }
    let allow = wire::AllowRemoteRequest { bucket, to: to.clone(), revoke: false, deletes };
    request.call(allow).await.map_err(Failure::of_bucket)?;
    plain(&arn(&to).into())
}

pub(super) async fn list(request: &Request) -> Reply {
    let (remotes, bucket) = (all(request).await?, request.optional("bucket").unwrap_or_default());
    let status = request.call_if_allowed(wire::ReplicationStatusRequest { bucket: bucket.to_owned() }).await;
    let states = status.map_err(Failure::of_bucket)?.unwrap_or_default().destinations;
    let pairs = remotes.iter().flat_map(|remote| remote.allowed.iter().map(move |allowed| (remote, allowed)));
    let targets = pairs.filter(|(_, allowed)| bucket.is_empty() || allowed.bucket == bucket).map(
        |(remote, allowed)| {
            let (scheme, endpoint) = remote.url.trim_end_matches('/').split_once("://").unwrap_or_default();
            let to = format!("{}/{}", remote.name, allowed.to);
            let state = states.iter().find(|state| state.bucket == allowed.bucket && state.to == to);
            json!({
                "sourcebucket": allowed.bucket,
                "targetbucket": allowed.to,
                "endpoint": endpoint,
                "secure": scheme == "https",
                "credentials": { "accessKey": remote.access_key },
                "region": remote.region,
                "bandwidthlimit": remote.bandwidth,
                "path": if remote.virtual_hosted { "off" } else { "auto" },
                "api": "s3v4",
                "type": "replication",
                "arn": arn(&to),
                "isOnline": state.is_some_and(|state| state.error.is_empty()),
            })
        },
    );
    plain(&targets.collect())
}

pub(super) async fn remove(request: &Request) -> Reply {
    request.check::<wire::AllowRemoteRequest>()?;
    let (bucket, wanted, remotes) =
        (request.required("bucket")?, request.required("arn")?, all(request).await?);
    let found = remotes.iter().find_map(|remote| {
        let allowed = remote.allowed.iter().filter(|allowed| allowed.bucket == bucket);
        let to =
            allowed.map(|allowed| format!("{}/{}", remote.name, allowed.to)).find(|to| arn(to) == wanted)?;
        Some((remote, to))
    });
    let (remote, to) = found.ok_or_else(|| {
        Failure::new(
            StatusCode::NOT_FOUND,
            "XMinioAdminRemoteTargetNotFoundError",
            "The remote target does not exist",
        )
    })?;
    let revoke = wire::AllowRemoteRequest { bucket, to, revoke: true, deletes: false };
    if request.has_rule_for(&revoke).await.map_err(Failure::of_bucket)? {
        let why = "A replication rule of the bucket still uses this target";
        return Err(Failure::new(StatusCode::BAD_REQUEST, "XMinioAdminRemoteRemoveDisallowed", why));
    }
    request.call(revoke).await?;
    if remote.name.starts_with(PREFIX) && remote.allowed.len() == 1 {
        // The target is gone in any case. The method refuses to remove a remote that has found another use.
        drop(request.call(wire::DeleteRemoteRequest { name: remote.name.clone(), force: false }).await);
    }
    Ok(MinioReply::NoContent)
}

fn progress(states: &[wire::ReplicationState]) -> Value {
    let sum = |count: fn(&wire::ReplicationState) -> u64| states.iter().map(count).sum::<u64>();
    let (pending, pending_bytes) =
        (sum(|it| it.pending.max(it.is_listing_existing.into())), sum(|it| it.pending_bytes));
    // Failed versions are retried until they arrive, so those that fail now are the only count.
    let failed = json!({ "count": sum(|it| it.failed + it.skipped) });
    json!({
        "replicationCount": sum(|it| it.sent),
        "completedReplicationSize": sum(|it| it.sent_bytes),
        "pendingReplicationCount": pending,
        "pendingReplicationSize": pending_bytes,
        "failedReplicationCount": failed["count"],
        "failed": { "lastMinute": failed, "lastHour": failed, "totals": failed },
        "queued": { "curr": { "count": pending, "bytes": pending_bytes } },
    })
}

/// `mc replicate status`.
pub(super) async fn metrics(request: &Request) -> Reply {
    let status = states(request, request.required("bucket")?).await?;
    let mut totals = progress(&status.destinations);
    let by_target =
        status.destinations.iter().map(|state| (arn(&state.to), progress(std::slice::from_ref(state))));
    totals["Stats"] = by_target.collect::<Map<_, _>>().into();
    plain(&if request.optional("replication-metrics").is_some() {
        json!({ "currStats": totals })
    } else {
        totals
    })
}
