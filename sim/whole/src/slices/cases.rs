//! What clients and operators must see across a move.

use super::{
    World,
    client::{Client, DEADLINE, STRIPED, key},
    ensure,
};
use crate::{buckets::DAY, machine::Failure, objects};
use ashlar_catalog::{command::PartitionCommand, replication::ReplicationCommand};
use ashlar_runtime::ClockExt;
use ashlar_types::{
    GroupId, ObjectError,
    replication::{Destination, Rule, Rules},
    service::Quota,
};
use futures_util::future::try_join;
use std::time::Duration;

/// Longer than the read grace and a garbage collection.
const COLLECTED: Duration = Duration::from_secs(15);

/// Nodes read and write with the routes from before a move.
pub(super) fn stale_routes(world: &mut World) -> Result<(), Failure> {
    let check = |world: &mut World, machine, value: u8, violation| {
        world.on(machine, async move |client| {
            ensure(client.get("k").await.is_ok_and(|bytes| bytes == vec![value; STRIPED]), violation)
        })
    };
    world.on(0, async |client| Ok(client.put("k", &vec![0; STRIPED]).await?))?;
    for (value, reader, writer) in [(1, 1, 2), (2, 2, 1)] {
        world.on(0, async move |client| client.move_keys("", value.into()).await)?;
        check(world, reader, value - 1, "a read misses a moved key")?;
        world.on(writer, async move |client| Ok(client.put("k", &vec![value; STRIPED]).await?))?;
        check(world, 0, value, "a write is lost")?;
        world.cluster.run_for(COLLECTED)?;
        check(world, 0, value, "the shards of a redirected write are deleted")?;
    }
    world.on(0, async |client| client.move_keys("", 0).await)?;
    world.cluster.run_for(COLLECTED)?;
    check(world, 0, 2, "the shards of a moved object are deleted")
}

pub(super) async fn listing(client: Client) -> Result<(), Failure> {
    for (name, bytes) in [("z", "1"), ("z", "22"), ("z", "333"), ("a", "")] {
        client.put(name, bytes.as_bytes()).await?;
    }
    client.move_keys("m", 1).await?;
    ensure(client.versions().await?.len() == 4, "a listing misses keys")?;
    client.put("z", b"4444").await?;
    client.put("z", b"55555").await?;
    let sizes = Vec::from_iter(client.versions().await?.iter().map(|version| version.size));
    ensure(sizes == [0, 5, 4, 3, 2, 1], "versions are lost or out of order")
}

pub(super) async fn quota(client: Client) -> Result<(), Failure> {
    let quota = Quota { bytes: None, objects: Some(7) };
    let set = client.propose(PartitionCommand::SetQuota { bucket: client.bucket.id, quota }).await?;
    ensure(set.is_ok(), "the command is refused")?;
    let mut written = 0;
    for group in 1..=5 {
        client.move_keys("m", group).await?;
        for name in ["a", "z"] {
            written += usize::from(client.put(name, b"x").await.is_ok());
        }
    }
    ensure(written == 7, "the quota is not exact")
}

/// An object is moved and overwritten during a download that has not read ahead to its end.
pub(super) async fn slow_download(client: Client) -> Result<(), Failure> {
    let bytes = vec![1; 2 << 20];
    client.put("k", &bytes).await?;
    let body = objects::open(&client.node, &client.bucket, key("k")).await?;
    client.move_keys("", 1).await?;
    client.put("k", b"new").await?;
    client.node.env.clock.sleep(COLLECTED).await;
    ensure(objects::read(body).await.is_ok_and(|read| read == bytes), "a download breaks off")
}

pub(super) async fn delete_bucket(client: Client) -> Result<(), Failure> {
    let delete = || client.node.gateway.buckets.delete(&client.bucket);
    client.put("k", b"x").await?;
    client.move_keys("", 1).await?;
    ensure(matches!(delete().await, Err(ObjectError::BucketNotEmpty)), "a bucket is deleted with an object")?;
    ensure(client.propose(client.deletion(&["k"])).await?.is_ok(), "the command is refused")?;
    Ok(delete().await?)
}

/// Each request has a key that stays and one that moves.
pub(super) async fn delete_objects(client: Client) -> Result<(), Failure> {
    for group in 1..=3 {
        let deletes = async {
            for _ in 0..20 {
                ensure(
                    client.propose(client.deletion(&["a", "z"])).await?.is_ok(),
                    "the command is refused",
                )?;
            }
            Ok(())
        };
        try_join(client.move_keys("m", group), deletes).await?;
    }
    ensure(client.versions().await?.len() == 3 * 20 * 2, "delete markers are missing or repeated")
}

/// The versions become due while they move between groups whose passes are at different points.
pub(super) async fn lifecycle(client: Client) -> Result<(), Failure> {
    let (clock, mut number) = (&client.node.env.clock, 0);
    let end = clock.monotonic() + DAY * 3;
    while clock.monotonic() < end {
        number += 1;
        client.put(&number.to_string(), b"expires").await?;
        client.move_keys("", number).await?;
        client.sleep(700).await;
    }
    let end = clock.monotonic() + DAY * 6;
    while !client.versions().await?.is_empty() {
        ensure(clock.monotonic() < end, "expired versions remain")?;
        client.sleep(1000).await;
    }
    Ok(())
}

/// Nothing can be replicated, because the remote does not exist.
pub(super) async fn recovery_point(client: Client) -> Result<(), Failure> {
    let to = Destination { remote: Some("absent".into()), bucket: client.bucket.name.clone() };
    let rule = Rule { existing: false, replica_changes: false, ..Rule::everything(to) };
    let command =
        ReplicationCommand::Configure(Some((Rules { rules: vec![rule], ..Rules::default() }, String::new())));
    let set = client.propose(PartitionCommand::Replication { bucket: client.bucket.id, command }).await?;
    ensure(set.is_ok(), "the command is refused")?;
    for name in ["z", "a"] {
        client.put(name, b"x").await?;
        client.sleep(2000).await;
    }
    client.move_keys("", 1).await?;
    let oldest = client.versions().await?.iter().map(|version| version.last_modified).min();
    let lanes = client.node.gateway.lanes(&client.bucket).await?;
    let point = lanes.first().and_then(|lane| lane.recovery_point());
    ensure(point == oldest, "the recovery point is not at the oldest pending version")
}

/// Reads the target and then the source, as a backup does, with an attempt to move a key in between.
pub(super) async fn scan(client: Client) -> Result<(), Failure> {
    client.put("k", b"x").await?;
    let still = client.node.router.stand_still(client.node.gateway.bucket_groups(), DEADLINE).await?;
    let target = client.ranges().state(client.group(1)).await?;
    drop(client.node.env.clock.timeout(Duration::from_secs(2), client.move_keys("", 1)).await);
    let source = client.ranges().state(client.group(0)).await?;
    let seen: u64 = [target, source].iter().flatten().map(|state| state.counters.versions()).sum();
    ensure(still.has_held(DEADLINE).await? && seen == 1, "a scan of all groups misses a key")?;
    drop(still);
    client.finish_moves().await
}

/// A scan keeps keys in place while it asks for pages. If it stops asking, they move, and its end reports that.
pub(super) async fn paged_scan(client: Client) -> Result<(), Failure> {
    let router = &client.node.router;
    client.put("k", b"x").await?;
    let mut lease = router.begin_scan(None).await;
    drop(client.node.env.clock.timeout(Duration::from_secs(1), client.move_keys("", 1)).await);
    for _ in 0..10 {
        client.sleep(5000).await;
        lease = router.continue_scan(lease).await;
    }
    let has_stayed = client.directory().await?.owners.get("k") == Some(client.group(0));
    ensure(has_stayed && router.end_scan(lease).await, "a key moves between the pages of a scan")?;
    let resumed = client.node.env.clock.timeout(DEADLINE, client.finish_moves()).await;
    resumed.map_err(|_| "slices stay paused after a scan")??;
    let abandoned = router.begin_scan(Some(client.bucket.group)).await;
    client.move_keys("", 2).await?;
    ensure(!router.end_scan(abandoned).await, "a scan does not notice that a key has moved")
}

/// The home is recovered from a replica that has missed a move and an overwrite.
pub(super) fn recovered_source(world: &mut World) -> Result<(), Failure> {
    let failover = Duration::from_secs(6);
    world.on(0, async |client| Ok(client.put("k", b"old").await?))?;
    world.cluster.run_for(failover)?;
    world.cluster.set_cut_off(0, true);
    world.cluster.run_for(failover)?;
    world.on(1, async |client| {
        client.move_keys("", 1).await?;
        Ok(client.put("k", b"new").await?)
    })?;
    (1..3).for_each(|machine| world.cluster.cut_power(machine));
    world.cluster.set_cut_off(0, false);
    world.on(0, async |client| {
        for group in [GroupId::SYSTEM, client.bucket.group] {
            client.node.recover_group(group, || ()).await?;
        }
        ensure(client.get("k").await.is_err(), "a recovered group serves a key that has left it")
    })?;
    (1..3).for_each(|machine| world.cluster.boot(machine));
    world.cluster.run_for(failover * 5)?;
    world.on(0, async |client| ensure(client.get("k").await? == b"new", "an overwritten value is back"))
}

pub(super) fn skewed_clocks(world: &mut World) -> Result<(), Failure> {
    for (machine, number) in world.cluster.machines.iter().zip(0..) {
        machine.skew.set(number * 500);
    }
    world.cluster.run_for(Duration::from_secs(3))?;
    world.on(0, async |client| {
        for group in 1..=4 {
            client.put("k", b"x").await?;
            client.move_keys("", group).await?;
        }
        let versions = client.versions().await?;
        let is_ordered = versions.is_sorted_by(|newer, older| newer.last_modified > older.last_modified);
        ensure(is_ordered, "a newer version has no later time")
    })
}
