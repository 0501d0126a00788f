//! Snapshots of a bucket with several groups.

use super::{BUCKET, Client, DEADLINE, GROUPS, Groups, HOME, KEYS, filled, put};
use ashlar_catalog::{
    MetadataApi,
    command::{Done, PartitionCommand, Refusal},
    history::{HistoryAnswer, HistoryCommand, HistoryDone, NewSnapshot},
    query::{Answer, Query},
    ranges::planted::{Plant, plant},
};
use ashlar_types::{
    ListEntry, ListQuery,
    history::{HistoryError, Past},
};
use futures_util::future::join;
use std::cell::Cell;

async fn snapshot(client: &Client, name: String) -> Result<Past, Refusal> {
    let command = Box::new(HistoryCommand::Snapshot(NewSnapshot::Named(name)));
    let Done::History(done) = client.run(PartitionCommand::History { bucket: BUCKET, command }).await? else {
        panic!("no snapshot")
    };
    let HistoryDone::Snapshot(snapshot) = *done else { panic!("{done:?}") };
    Ok(snapshot.past())
}

/// The numbers of the writes that the snapshot shows, in ascending order.
async fn writes_in(client: &Client, at: Past) -> Result<Vec<usize>, HistoryError> {
    let (mut numbers, mut next) = (Vec::new(), Some(String::new()));
    while let Some(after) = next {
        let query = Box::new(Query::List {
            bucket: BUCKET,
            query: ListQuery { after, max_entries: 3, ..Default::default() },
        });
        let page = match client.router.query(HOME, Query::Past { at, query }, DEADLINE).await.unwrap() {
            Answer::List(page) => page,
            Answer::History(HistoryAnswer::Refused(error)) => return Err(error),
            other => panic!("{other:?}"),
        };
        for entry in page.entries {
            let ListEntry::Object(info) = entry else { panic!("{entry:?}") };
            numbers.push(usize::try_from(info.uid.0).unwrap());
        }
        next = page.next;
    }
    numbers.sort_unstable();
    Ok(numbers)
}

/// One client overwrites the keys in turn, so a snapshot must show consecutive writes that end during its command.
async fn snapshots_are_cuts(seed: u64) -> bool {
    let (client, written, is_over) = (Client::of(&Groups::new(seed)), Cell::new(0), Cell::new(false));
    let write = async {
        while !is_over.get() {
            client.run(put(KEYS[written.get() * 3 % KEYS.len()], written.get())).await.unwrap();
            written.set(written.get() + 1);
        }
    };
    let take = async {
        let mut taken = Vec::new();
        for number in 0..8 {
            let before = written.get() + KEYS.len();
            while written.get() < before {
                tokio::task::yield_now().await;
            }
            taken.push((snapshot(&client, format!("s{number}")).await.unwrap(), before..=written.get() + 1));
        }
        is_over.set(true);
        taken
    };
    let ((), taken) = client.among_moves(join(write, take)).await;
    client.finish_moves().await.unwrap();
    for (at, mut ends) in taken {
        let shown = writes_in(&client, at).await.unwrap();
        if !ends.any(|end| shown == Vec::from_iter(end - KEYS.len()..end)) {
            return false;
        }
    }
    true
}

#[tokio::test]
async fn a_snapshot_is_one_cut_through_all_groups_while_keys_move() {
    for seed in 0..4 {
        assert!(snapshots_are_cuts(seed).await, "seed {seed}");
    }
    plant(Some(Plant::HistoryStaysBehind));
    assert!(!snapshots_are_cuts(0).await);
}

async fn split() -> Client {
    let client = filled().await;
    client.plan("c", None, GROUPS[1]).await.unwrap();
    client.finish_moves().await.unwrap();
    client
}

#[tokio::test]
async fn a_snapshot_fails_without_a_member_and_leaves_nothing_behind() {
    let client = split().await;
    client.groups.state().down = Some(GROUPS[1]);
    assert_eq!(snapshot(&client, "s".into()).await, Err(Refusal::History(HistoryError::SnapshotFailed)));
    client.run(put("a", 30)).await.unwrap();
    client.groups.state().down = None;
    assert_eq!(
        writes_in(&client, snapshot(&client, "s".into()).await.unwrap()).await,
        Ok(Vec::from_iter(21..31))
    );
}

#[tokio::test]
async fn a_snapshot_that_a_recovered_member_has_forgotten_is_an_error() {
    let client = split().await;
    let (old, backup) = (snapshot(&client, "old".into()).await.unwrap(), client.groups.state().log.len());
    let new = snapshot(&client, "new".into()).await.unwrap();
    client.groups.state().recover(GROUPS[1], backup);
    client.ranges().check(&[]).await.unwrap();
    assert_eq!(writes_in(&client, old).await, Ok(Vec::from_iter(20..30)));
    assert_eq!(writes_in(&client, new).await, Err(HistoryError::BrokenSnapshot));
}
