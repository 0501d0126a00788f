//! The state of the cluster, the sizes of buckets, and their quotas.

use super::{
    calls::{Calls, Failure},
    request::{DONE, Reply, Request, plain, time},
};
use ashlar_proto::admin as wire;
use http::StatusCode;
use serde::Deserialize;
use serde_json::{Map, Value, json};

/// Fails unless every bucket was counted: clients would show a missing one as empty.
async fn all_stats(calls: &Calls) -> Result<Vec<wire::BucketStatsReply>, Failure> {
    let (mut all, mut after) = (Vec::new(), None);
    loop {
        let page = calls.call(wire::ListBucketStatsRequest { after, limit: None }).await?;
        for bucket in page.buckets {
            all.push(bucket.stats.ok_or_else(|| {
                let why = format!("The metadata group of bucket {} does not answer.", bucket.name);
                Failure::new(StatusCode::SERVICE_UNAVAILABLE, "ServiceUnavailable", why)
            })?);
        }
        if page.next.is_empty() {
            return Ok(all);
        }
        after = Some(page.next);
    }
}

/// Bytes, objects, versions and delete markers.
fn sums(buckets: &[wire::BucketStatsReply]) -> [u64; 4] {
    let sum = |count: fn(&wire::BucketStatsReply) -> u64| buckets.iter().map(count).sum();
    [
        sum(|it| it.bytes),
        sum(|it| it.objects),
        sum(|it| it.objects + it.noncurrent_versions),
        sum(|it| it.delete_markers),
    ]
}

fn server(status: &wire::StatusReply, node: &wire::Node) -> Value {
    let drives = status.drives.iter().filter(|drive| drive.node == node.id && drive.condition != "out");
    let drives = drives.map(|drive| {
        json!({
            "endpoint": drive.path,
            "path": drive.path,
            "uuid": drive.uuid,
            "state": if is_online(drive) { "ok" } else { "offline" },
            "totalspace": drive.capacity_bytes,
            "usedspace": drive.used_bytes,
            "availspace": drive.capacity_bytes.saturating_sub(drive.used_bytes),
            // There are no pools, and `mc` would calculate their capacity by MinIO's layout.
            "pool_index": -1,
            "set_index": -1,
            "disk_index": -1,
        })
    });
    let state = |node: &wire::Node| if node.up { "online" } else { "offline" };
    // Only the node that answers knows whom it reaches.
    let network = (node.id == status.node).then(|| {
        members(status).map(|other| (address(other).to_owned(), state(other).into())).collect::<Map<_, _>>()
    });
    json!({ "state": state(node), "endpoint": address(node), "version": "Ashlar", "network": network, "drives": Vec::from_iter(drives) })
}

/// `HOST:PORT`.
pub(super) fn address(node: &wire::Node) -> &str {
    node.s3.rsplit("://").next().unwrap_or_default()
}

fn is_online(drive: &wire::Drive) -> bool {
    matches!(drive.condition.as_str(), "ok" | "full")
}

fn members(status: &wire::StatusReply) -> impl Iterator<Item = &wire::Node> {
    status.nodes.iter().filter(|node| node.state != "out")
}

pub(super) async fn info(request: &Request) -> Reply {
    let status = request.call(wire::StatusRequest::default()).await?;
    let drives = status.drives.iter().filter(|drive| drive.condition != "out");
    let online = drives.clone().filter(|drive| is_online(drive)).count();
    let standard = status.profiles.iter().find(|profile| profile.standard);
    let parity = standard.and_then(|profile| profile.name.split(['+', ' ']).nth(1)?.parse::<u8>().ok());
    let reads = status.verdict.as_ref().is_some_and(|verdict| verdict.serves_reads);
    let mut reply = json!({
        "mode": if status.phase != "ready" { "initializing" } else if reads { "online" } else { "offline" },
        "deploymentID": status.cluster,
        "backend": {
            "backendType": "Erasure",
            "onlineDisks": online,
            "offlineDisks": drives.count() - online,
            "standardSCParity": parity.unwrap_or(0),
            "totalSets": [],
            "totalDrivesPerSet": [],
        },
        "servers": Vec::from_iter(members(&status).map(|node| server(&status, node))),
    });
    // The state of the nodes matters most when buckets cannot be counted.
    let buckets = if reads { all_stats(request).await.ok() } else { None };
    if let Some(buckets) = buckets {
        let [bytes, objects, versions, markers] = sums(&buckets);
        reply["usage"] = json!({ "size": bytes });
        let counts = [
            ("buckets", buckets.len() as u64),
            ("objects", objects),
            ("versions", versions),
            ("deletemarkers", markers),
        ];
        counts.into_iter().for_each(|(name, count)| reply[name] = json!({ "count": count }));
    } else {
        reply["usage"] =
            json!({ "error": "The buckets were not counted; `ashlar bucket list` gives the reason." });
    }
    plain(&reply)
}

pub(super) async fn usage(request: &Request) -> Reply {
    let buckets = all_stats(request).await?;
    let by_name = buckets.iter().map(|bucket| {
        let [bytes, objects, versions, markers] = sums(std::slice::from_ref(bucket));
        let row = json!({ "size": bytes, "objectsCount": objects, "versionsCount": versions, "deleteMarkersCount": markers });
        (bucket.bucket.clone(), row)
    });
    let [bytes, objects, versions, markers] = sums(&buckets);
    let mut reply = json!({
        "lastUpdate": time(request.now().0),
        "objectsTotalSize": bytes,
        "objectsCount": objects,
        "versionsCount": versions,
        "deleteMarkersCount": markers,
        "bucketsCount": buckets.len(),
        "bucketsUsageInfo": by_name.collect::<Map<_, _>>(),
    });
    if let Some(status) = request.call_if_allowed(wire::StatusRequest::default()).await? {
        reply["capacity"] = status.capacity_bytes.into();
        reply["usedCapacity"] = status.used_bytes.into();
        reply["freeCapacity"] = status.capacity_bytes.saturating_sub(status.used_bytes).into();
    }
    plain(&reply)
}

pub(super) async fn quota(request: &Request) -> Reply {
    let stats = request.call(wire::BucketStatsRequest { bucket: request.required("bucket")? }).await;
    plain(&match stats.map_err(Failure::of_bucket)?.quota_bytes {
        Some(bytes) => json!({ "quota": bytes, "size": bytes, "quotatype": "hard" }),
        None => json!({ "quota": 0, "size": 0 }),
    })
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Quota {
    size: u64,
    /// The older name of `size`.
    quota: u64,
}

/// A quota on objects, which MinIO lacks, stays.
pub(super) async fn set_quota(request: &Request) -> Reply {
    request.check::<wire::ChangeBucketQuotaRequest>()?;
    let Quota { size, quota } = request.json()?;
    let bytes = Some(wire::QuotaLimit { limit: [size, quota].into_iter().find(|bytes| *bytes > 0) });
    let change = wire::ChangeBucketQuotaRequest { bucket: request.required("bucket")?, bytes, objects: None };
    request.call(change).await.map_err(Failure::of_bucket)?;
    DONE
}
