//! The protocols of split buckets, on state machines without Raft.

#![allow(clippy::wildcard_enum_match_arm, reason = "a test that gets another answer than it asks for fails")]

mod client;
mod groups;
mod history;

use ashlar_catalog::{
    MetadataApi, MetadataError,
    command::{Done, PartitionCommand, Refusal},
    query::{Answer, ContentWanted, Query},
    ranges::LOST,
};
use ashlar_types::{Versioning, service::Quota};
use client::{Client, DEADLINE, KEYS, delete, key, put, upload};
use futures_util::future::{join, join_all};
use groups::{BUCKET, GROUPS, Groups, HOME};

/// Every key has three versions.
async fn filled() -> Client {
    let client = Client::of(&Groups::new(0));
    client
        .run(PartitionCommand::SetVersioning { bucket: BUCKET, versioning: Versioning::Enabled })
        .await
        .unwrap();
    for (number, name) in KEYS.repeat(3).into_iter().enumerate() {
        client.run(put(name, number)).await.unwrap();
    }
    client
}

fn read(name: &str) -> Query {
    Query::Version { bucket: BUCKET, key: key(name), version: None, content: ContentWanted::No }
}

#[tokio::test]
async fn a_bucket_whose_ranges_keep_moving_answers_like_one_that_was_never_split() {
    for seed in 0..6 {
        let (split, whole) = (Client::of(&Groups::new(seed)), Client::of(&Groups::new(seed)));
        let below = |count| whole.groups.below(count);
        let work = async {
            for number in 0..60 {
                let (name, versioning) =
                    (|| KEYS[below(KEYS.len())], [Versioning::Enabled, Versioning::Suspended][below(2)]);
                let command = match below(12) {
                    0 => PartitionCommand::SetVersioning { bucket: BUCKET, versioning },
                    1 => delete(&[name()]),
                    2 => delete(&[name(), name(), name(), name()]),
                    3 | 4 => upload(name(), number),
                    _ => put(name(), number),
                };
                // A new gateway does not know yet that the bucket is split.
                let new = Client::of(&split.groups);
                [&split, &new][below(2)].run(command.clone()).await.unwrap();
                whole.run(command).await.unwrap();
                let (prefix, delimiter, size) =
                    (["", "", "a", "a/", "c/1"][below(5)], ["", "/"][below(2)], [0, 1, 2, 3, 1000][below(5)]);
                let expected = whole.pages(prefix, delimiter, size).await;
                assert_eq!(
                    split.pages(prefix, delimiter, size).await,
                    expected,
                    "seed {seed}, step {number}"
                );
            }
        };
        split.among_moves(work).await;
        split.finish_moves().await.unwrap();
        assert_eq!(split.counters().await, whole.counters().await);
        let directory = split.ranges().directory().await.unwrap().unwrap();
        assert!(directory.members.keys().eq(&GROUPS), "every group has taken part");
    }
}

#[tokio::test]
async fn a_move_that_breaks_off_at_any_step_is_finished_by_another_node() {
    for steps in 0.. {
        let client = filled().await;
        let before = (client.pages("", "", 1000).await, client.counters().await);
        client.plan("c/2", None, GROUPS[1]).await.unwrap();
        client.groups.state().proposals_left = Some(steps);
        let result = client.finish_moves().await;
        client.groups.state().proposals_left = None;
        Client::of(&client.groups).finish_moves().await.unwrap();
        assert_eq!((client.pages("", "", 1000).await, client.counters().await), before);
        assert_eq!(client.ranges().state(GROUPS[1]).await.unwrap().unwrap().counters.versions(), 6);
        if result.is_ok() {
            return assert!(steps > 15);
        }
    }
}

#[tokio::test]
async fn concurrent_writers_get_exactly_the_quota() {
    let (client, mut held) = (filled().await, 30);
    for limit in [70_u64, 60, 71, 130, 170] {
        let quota = Quota { bytes: None, objects: Some(limit) };
        let fill = async |name| {
            let mut written = 0;
            while client
                .run(put(name, 0))
                .await
                .map_err(|why| assert_eq!(why, Refusal::QuotaExceeded))
                .is_ok()
            {
                written += 1;
                assert!(written <= limit);
            }
            written
        };
        let work = async {
            client.run(PartitionCommand::SetQuota { bucket: BUCKET, quota }).await.unwrap();
            join_all(KEYS.map(fill)).await.into_iter().sum::<u64>()
        };
        assert_eq!(client.among_moves(work).await, limit.saturating_sub(held));
        held = held.max(limit);
    }
}

#[tokio::test]
async fn the_limit_for_inline_objects_is_that_of_the_group_of_the_key() {
    let client = filled().await;
    client.plan("b", None, GROUPS[1]).await.unwrap();
    client.finish_moves().await.unwrap();
    client.run(put("d", 99)).await.unwrap();
    assert_eq!(
        ["a", "d"].map(|name| client.router.likely_group(&groups::bucket(), &key(name))),
        [HOME, GROUPS[1]]
    );
}

#[tokio::test]
async fn a_key_with_too_many_versions_stays_while_its_neighbours_move() {
    let client = filled().await;
    for number in 0..998 + 100 {
        client.run(put(if number < 998 { "b" } else { "d" }, number)).await.unwrap();
    }
    client.plan("", None, GROUPS[1]).await.unwrap();
    client.finish_moves().await.unwrap();
    let directory = client.ranges().directory().await.unwrap().unwrap();
    assert_eq!(
        Vec::from_iter(KEYS.into_iter().filter(|name| directory.owners.get(name) == Some(HOME))),
        ["b"]
    );
    assert_eq!(directory.versions_moved, 27 + 100);
}

#[tokio::test]
async fn a_former_member_is_not_needed_and_returns_without_its_allowance() {
    let client = filled().await;
    let move_to = async |group| {
        client.plan("c", None, group).await.unwrap();
        client.finish_moves().await.unwrap();
    };
    let quota = Quota { bytes: None, objects: Some(60) };
    client.run(PartitionCommand::SetQuota { bucket: BUCKET, quota }).await.unwrap();
    move_to(GROUPS[1]).await;
    let stale = [Client::of(&client.groups), Client::of(&client.groups)];
    for client in &stale {
        client.run(put("d", 0)).await.unwrap();
    }
    move_to(HOME).await;
    client.groups.state().down = Some(GROUPS[1]);
    stale[0].run(put("d", 0)).await.unwrap();
    assert!(matches!(stale[1].router.query(HOME, read("d"), DEADLINE).await, Ok(Answer::Version(_))));
    while client.run(put("a", 0)).await.is_ok() {}
    assert_eq!(client.counters().await.versions(), 60);
    client
        .run(PartitionCommand::SetVersioning { bucket: BUCKET, versioning: Versioning::Suspended })
        .await
        .unwrap();
    client.groups.state().down = None;
    move_to(GROUPS[1]).await;
    assert_eq!(client.run(put("d", 0)).await, Err(Refusal::QuotaExceeded));
}

#[tokio::test]
async fn of_a_write_and_a_delete_of_the_bucket_exactly_one_succeeds() {
    let mut deleted = 0;
    for seed in 0..40 {
        let client = Client::of(&Groups::new(seed));
        client.plan("b", None, GROUPS[2]).await.unwrap();
        client.finish_moves().await.unwrap();
        client.run(upload("c", 1)).await.unwrap();
        let write = async {
            for _ in 0..seed * 4 {
                tokio::task::yield_now().await;
            }
            client.run(put("d", 1)).await
        };
        let (written, sealed) = client
            .among_moves(join(write, client.run(PartitionCommand::SealBucket { bucket: BUCKET })))
            .await;
        if written.is_ok() {
            assert_eq!(sealed, Err(Refusal::BucketNotEmpty));
            client.among_moves(client.run(put("d", 2))).await.unwrap();
            continue;
        }
        assert_eq!((written, sealed), (Err(Refusal::BucketSealed), Ok(Done::Nothing)));
        while client.run(PartitionCommand::PurgeBucket { bucket: BUCKET, limit: 1 }).await.unwrap()
            == (Done::Purged { more: true })
        {}
        for group in GROUPS {
            assert_eq!(client.ranges().state(group).await, Ok(None));
        }
        assert_eq!(client.run(put("d", 2)).await, Err(Refusal::NoSuchBucket));
        deleted += 1;
    }
    assert!((1..40).contains(&deleted), "{deleted}");
}

#[tokio::test]
async fn a_recovered_source_serves_nothing_until_the_newer_owner_is_known() {
    for kept in 0..40 {
        let client = filled().await;
        let began = client.groups.state().log.len();
        client.plan("c/2", None, GROUPS[1]).await.unwrap();
        client.finish_moves().await.unwrap();
        client.run(put("d", 99)).await.unwrap();
        let before = (client.pages("", "", 1000).await, client.counters().await);
        client.groups.state().recover(HOME, began + kept);
        assert_eq!(client.groups.query(HOME, read("d"), DEADLINE).await, Ok(Answer::NotOwner));
        client.ranges().check(&[]).await.unwrap();
        assert_eq!((client.pages("", "", 1000).await, client.counters().await), before, "{kept}");
    }
}

#[tokio::test]
async fn a_range_that_its_target_has_forgotten_is_reported_and_not_taken_for_empty() {
    let client = filled().await;
    let began = client.groups.state().log.len();
    client.plan("d", None, GROUPS[1]).await.unwrap();
    client.finish_moves().await.unwrap();
    let directory = async || client.ranges().directory().await.unwrap().unwrap();
    assert_eq!(client.ranges().needs_check(&*directory().await).await, Ok(false));
    client.groups.state().recover(GROUPS[1], began);
    assert_eq!(client.ranges().needs_check(&*directory().await).await, Ok(true));
    client.ranges().check(&[]).await.unwrap();
    assert_eq!(
        client.router.query(HOME, read("d"), DEADLINE).await,
        Err(MetadataError::Unavailable { group: HOME, reason: LOST })
    );
    client.ranges().check(&Vec::from_iter(directory().await.owners.spans_of(None))).await.unwrap();
    client.run(put("d", 1)).await.unwrap();
    assert_eq!(client.counters().await.versions(), 28);
}

#[tokio::test]
async fn a_slice_pause_stops_slices_and_notices_a_first_split() {
    let client = filled().await;
    let still = client.router.stand_still(GROUPS.into(), DEADLINE).await.unwrap();
    client.plan("b", None, GROUPS[1]).await.unwrap();
    client.finish_moves().await.unwrap();
    assert_eq!(still.has_held(DEADLINE).await, Ok(false));
    let work = async {
        client.pages("", "", 1).await;
        let still = client.router.stand_still(GROUPS.into(), DEADLINE).await.unwrap();
        client.pages("", "", 1).await;
        still.has_held(DEADLINE).await
    };
    assert_eq!(client.among_moves(work).await, Ok(true));
}

#[cfg(debug_assertions)]
#[test]
fn planted_bugs_are_caught() {
    use ashlar_catalog::ranges::planted::{
        Plant::{self, *},
        plant,
    };
    let table: [(fn(), Plant); 6] = [
        (a_bucket_whose_ranges_keep_moving_answers_like_one_that_was_never_split, ListingEndsWithRange),
        (a_move_that_breaks_off_at_any_step_is_finished_by_another_node, ListingEndsWithRange),
        (concurrent_writers_get_exactly_the_quota, WholeQuotaEverywhere),
        (a_recovered_source_serves_nothing_until_the_newer_owner_is_known, RecoveredShareServes),
        (a_recovered_source_serves_nothing_until_the_newer_owner_is_known, OlderClaimWins),
        (a_slice_pause_stops_slices_and_notices_a_first_split, MovesUnnoticed),
    ];
    for (test, bug) in table {
        plant(Some(bug));
        let result = std::panic::catch_unwind(test);
        plant(None);
        assert!(result.is_err(), "{bug:?} survives");
    }
}
