//! Lists the objects that are unreadable or lack shards, now or without a node.

use crate::{bucket, member, refused, running::Running, verdict::Seen};
use ashlar_catalog::{
    Ask, ask,
    query::Holder,
    state::{DamagedVersion, DamagedVersions},
};
use ashlar_datapath::{CountedChunk, query_error};
use ashlar_gateway::position::name_of;
use ashlar_member::{
    census::{Affected, Census, Cursor, Page, Position, Wanted},
    ranges::ScanLease,
};
use ashlar_proto::admin as wire;
use ashlar_types::{
    BucketId, Feature, GroupId, ListEntry, ObjectError, ShardOwner, VersionQuery, history::BucketRef,
    service::BucketInfo,
};
use std::{collections::BTreeMap, fmt::Display, time::Duration};
use tonic::Status;

const DEADLINE: Duration = Duration::from_secs(10);
const VERSIONS_AT_ONCE: u32 = 100;

pub(crate) async fn damaged(
    running: &Running,
    request: wire::DamagedObjectsRequest,
) -> Result<wire::DamagedObjectsReply, Status> {
    let only = match request.bucket.as_str() {
        "" => None,
        name => Some(find_bucket(running, name).await?),
    };
    let wanted = if request.degraded { Wanted::Degraded } else { Wanted::Unreadable };
    let census =
        Census { member: running, absent: running.health.absent_drives(&running.map.borrow()), wanted };
    let (lease, after) = resume(running, &request.after, only.as_ref().map(|only| only.group)).await?;
    let groups = match &only {
        Some(only) => running
            .ranges_of(only)
            .members()
            .await
            .map_err(|error| refused(&only.name, &query_error(error)))?,
        None => Vec::new(),
    };
    let first = groups.first().copied().map(Position::first);
    let Some((from, mut page)) = page(running, &census, after.or(first)).await? else {
        return Ok(Default::default());
    };
    page.found.retain(|found| only.as_ref().is_none_or(|only| only.id == found.chunk.bucket));
    let old_copy_chunks = page.found.extract_if(.., |found| found.is_old_copy()).count() as u64;
    let DamagedVersions { versions: mut small, is_truncated, .. } = unreadable_inline(running, from).await?;
    small.retain(|_, version| only.as_ref().is_none_or(|only| only.id == version.bucket));
    let names = bucket_names(running, !page.found.is_empty() || !small.is_empty()).await?;
    let (mut objects, mut hidden) = (Vec::new(), Vec::new());
    let number = |count: usize| u32::try_from(count).unwrap_or(u32::MAX);
    let voters = running.map.borrow().groups.get(&from.group).map_or(0, |group| group.voters.len());
    for DamagedVersion { bucket, key, id, is_hidden } in small.into_values() {
        let Some(name) = names.get(&bucket) else { continue };
        let list = if is_hidden { &mut hidden } else { &mut objects };
        list.push(wire::DamagedObject {
            bucket: name.to_string(),
            key: key.to_string(),
            version_id: id.to_string(),
            readable: false,
            available_shards: 0,
            needed_shards: 1,
            total_shards: number(voters),
        });
    }
    for Affected { chunk, present, holder, .. } in &page.found {
        let Some(name) = names.get(&chunk.bucket) else { continue };
        // Scripts delete the listed objects, and a hidden version can have the id of a live one.
        let list = if matches!(holder, Some(Holder::Hidden(_))) { &mut hidden } else { &mut objects };
        list.push(wire::DamagedObject {
            bucket: name.to_string(),
            key: chunk.key.to_string(),
            version_id: match holder {
                Some(Holder::Version(id) | Holder::Hidden(id) | Holder::RestoredCopy(id)) => id.to_string(),
                Some(Holder::Upload | Holder::OldCopy) => String::new(),
                None => version_id(running, from.group, chunk)
                    .await
                    .map_err(|error| not_checked(from.group, &error))?,
            },
            readable: *present >= chunk.needed,
            available_shards: number(*present),
            needed_shards: number(chunk.needed),
            total_shards: number(chunk.slots),
        });
    }
    let later = groups.into_iter().find(|group| *group > from.group).map(Position::first);
    let next = page.next.filter(|next| only.is_none() || next.group == from.group).or(later);
    let incomplete = next.is_none() && !running.router.end_scan(lease).await;
    Ok(wire::DamagedObjectsReply {
        objects,
        hidden,
        next: cursor(next, lease),
        incomplete,
        old_copy_chunks,
        more_small_objects: is_truncated,
    })
}

pub(crate) async fn needing_node(
    running: &Running,
    request: wire::NeedsNodeRequest,
) -> Result<wire::NeedsNodeReply, Status> {
    let (node, map) = (member(running, request.node)?, running.map.borrow().clone());
    let mut absent = running.health.absent_drives(&map);
    absent.extend(map.drives.iter().filter(|(_, drive)| drive.node == node).map(|(id, _)| *id));
    let census = Census { member: running, absent, wanted: Wanted::Unreadable };
    let (lease, after) = resume(running, &request.after, None).await?;
    let Some((_, page)) = page(running, &census, after).await? else {
        return Ok(Default::default());
    };
    let incomplete = page.next.is_none() && !running.router.end_scan(lease).await;
    let names = bucket_names(running, !page.found.is_empty()).await?;
    // An object that is lost already does not need the node.
    let needing = page.found.iter().filter(|found| found.present + found.absent.len() >= found.chunk.needed);
    let name = |Affected { chunk, .. }: &Affected| {
        Some(wire::ObjectName { bucket: names.get(&chunk.bucket)?.to_string(), key: chunk.key.to_string() })
    };
    let mut objects: Vec<_> = needing.filter(|found| !found.is_old_copy()).filter_map(name).collect();
    objects.dedup();
    Ok(wire::NeedsNodeReply {
        objects,
        chunks: page.checked as u64,
        next: cursor(page.next, lease),
        incomplete,
    })
}

/// The small objects that neither a working voter nor the archive has. The first page of their group lists them.
async fn unreadable_inline(running: &Running, from: Position) -> Result<DamagedVersions, Status> {
    let group = from.group;
    if from != Position::first(group) || !running.has(Feature::SeparateValues) {
        return Ok(DamagedVersions::default());
    }
    let nodes = Seen::by(running).all_damaged_voters(group);
    let found = running.metadata_node.damaged_on_all(group, &nodes).await;
    let mut found = found
        .map_err(|node| not_checked(group, &format!("node {node} did not list its damaged small objects")))?;
    if running.archive_window().is_some() {
        // Operators delete what is listed, so an object that the archive may still repair is not.
        let unsearched = found.versions.extract_if(.., |row, _| !found.not_in_archive.contains(row));
        found.is_truncated |= unsearched.count() > 0;
    }
    Ok(found)
}

/// Begins a scan, or continues it at a position. `home`: of the only bucket that is wanted.
async fn resume(
    running: &Running,
    after: &str,
    home: Option<GroupId>,
) -> Result<(ScanLease, Option<Position>), Status> {
    if after.is_empty() {
        return Ok((running.router.begin_scan(home).await, None));
    }
    let Cursor { position, lease } = Cursor::parse(after)
        .ok_or_else(|| Status::invalid_argument("`after` is not the `next` of the previous page"))?;
    Ok((running.router.continue_scan(lease).await, Some(position)))
}

fn cursor(next: Option<Position>, lease: ScanLease) -> String {
    next.map(|position| Cursor { position, lease }.to_text()).unwrap_or_default()
}

/// `None`: the cluster has no groups of buckets yet.
async fn page(
    running: &Running,
    census: &Census<'_>,
    from: Option<Position>,
) -> Result<Option<(Position, Page)>, Status> {
    let from = from.or_else(|| Position::after(&running.map.borrow(), GroupId::SYSTEM));
    let Some(from) = from else { return Ok(None) };
    Ok(Some((from, census.page(from).await.map_err(|error| not_checked(from.group, &error))?)))
}

/// By its name, or as `sthree-ID` also a deleted one.
pub(crate) async fn find_bucket(running: &Running, text: &str) -> Result<BucketInfo, Status> {
    let given = BucketRef::parse(text).map_or_else(|| bucket(text).map(BucketRef::Name), Ok)?;
    running.gateway.buckets.find(&given).await.map(|row| row.info).map_err(|error| {
        let text = format!("bucket {given}: {error}");
        if matches!(error, ObjectError::NoSuchBucket) {
            Status::not_found(text)
        } else {
            Status::unavailable(text)
        }
    })
}

fn not_checked(group: GroupId, error: &dyn Display) -> Status {
    Status::unavailable(format!("cannot check metadata group {group}: {error}; see `ashlar status`"))
}

async fn bucket_names(running: &Running, are_needed: bool) -> Result<BTreeMap<BucketId, BucketRef>, Status> {
    let rows = if are_needed { running.system_query(ask::BucketRows).await? } else { Vec::new() };
    Ok(rows.into_iter().map(|row| (row.info.id, name_of(&row))).collect())
}

/// Below feature level 6. Empty for a part, and for a version that was deleted meanwhile.
async fn version_id(running: &Running, group: GroupId, chunk: &CountedChunk) -> Result<String, ObjectError> {
    let ShardOwner::Version(uid) = chunk.owner else { return Ok(String::new()) };
    let mut query = VersionQuery {
        prefix: chunk.key.to_string(),
        max_entries: VERSIONS_AT_ONCE,
        ..VersionQuery::default()
    };
    loop {
        let question = ask::Versions { bucket: chunk.bucket, query: query.clone() };
        let page = running.metadata.ask(group, question, DEADLINE).await.map_err(query_error)?;
        for entry in page.entries {
            if let ListEntry::Object(version) = entry
                && version.uid == uid
            {
                return Ok(version.version_id.to_string());
            }
        }
        match page.next.filter(|(key, _)| *key == query.prefix) {
            Some(next) => (query.key_after, query.version_after) = next,
            None => return Ok(String::new()),
        }
    }
}
