//! Commands of a node that was suspended or has died during a move.

use super::{
    client::{Client, DEADLINE, STRIPED, key},
    ensure,
};
use crate::machine::Failure;
use ashlar_catalog::{
    Ask, ask,
    command::{Command, Outcome, PartitionCommand, PutVersion, Refusal},
    query::{ContentWanted, VersionAnswer},
    ranges::{Cursor, HomeCommand, KeySpan, RangeAnswer, RangeQuery, ShareCommand, Slice},
};
use ashlar_types::{Timestamp, WriteCondition, service::Quota};

impl Client {
    /// Sends a command to this group, without routing.
    async fn send(&self, group: usize, command: PartitionCommand) -> Result<Outcome, Failure> {
        let (direct, group) = (self.node.router.direct(), self.group(group));
        let request = direct.begin(group).await?;
        Ok(direct.propose(group, Some(request), Command::Partition(command), DEADLINE).await?)
    }

    /// Begins a slice from the home to the next group, and returns its generation.
    async fn begin_slice(&self, span: KeySpan) -> Result<u64, Failure> {
        let directory = self.directory().await?;
        let slice = Slice {
            span,
            from: self.group(0),
            to: self.group(1),
            versions: 0,
            move_number: directory.move_number,
        };
        Ok(self.ranges().tell_home(HomeCommand::BeginSlice { after: directory.generation, slice }).await?)
    }
}

/// The response to a delete is lost, and its retry arrives after the key has moved.
pub(super) async fn retry(client: Client) -> Result<(), Failure> {
    let (direct, home) = (client.node.router.direct(), client.bucket.group);
    let request = direct.begin(home).await?;
    let attempt =
        || direct.propose(home, Some(request), Command::Partition(client.deletion(&["k"])), DEADLINE);
    let first = attempt().await?;
    client.move_keys("", 1).await?;
    ensure(first.is_ok() && attempt().await? == first, "a retry has another outcome")
}

/// A mover wakes up with a page of a slice that has long moved on.
pub(super) async fn take(client: Client) -> Result<(), Failure> {
    client.put("k", b"x").await?;
    let (bucket, generation) = (client.bucket.id, client.begin_slice(KeySpan::default()).await?);
    let command = ShareCommand::Seal { generation, span: KeySpan::default(), not_after: Timestamp(u64::MAX) };
    drop(client.send(0, PartitionCommand::Share { bucket, command }).await?);
    let query = RangeQuery::Page { bucket, generation, from: Cursor::default(), limit: 10 };
    let RangeAnswer::Page(page) = client.ranges().ask(client.group(0), query).await? else {
        return Err("the slice is not sealed".into());
    };
    client.finish_moves().await?;
    client.move_keys("", 0).await?;
    // The check of the owners follows every case.
    let command = ShareCommand::Take { generation, page };
    client.send(1, PartitionCommand::Share { bucket, command }).await.map(drop)
}

/// A gateway commits shards that are old enough to have been deleted as orphans.
pub(super) async fn commit(client: Client) -> Result<(), Failure> {
    client.put("k", &vec![1; STRIPED]).await?;
    let bucket = client.bucket.id;
    let question = ask::Version { bucket, key: key("k"), version: None, content: ContentWanted::Yes };
    let answer = client.node.metadata.ask(client.bucket.group, question, DEADLINE).await?;
    let VersionAnswer::Found { info, content: Some(content), .. } = *answer else {
        return Err("the object is missing".into());
    };
    client.put("k", b"replaced").await?;
    client.move_keys("", 1).await?;
    let written = content.manifest.blobs().next().ok_or("the object is inline")?.write_epoch;
    while client.directory().await?.floor <= written {
        client.sleep(1000).await;
    }
    let put = PutVersion {
        bucket,
        key: info.key,
        uid: info.uid,
        salt: 0,
        condition: WriteCondition::default(),
        metadata: info.metadata,
        size: info.size,
        etag: info.etag,
        crc64: info.crc64.unwrap_or(0),
        checksum: None,
        content,
    };
    let outcome = client.send(1, PartitionCommand::PutVersion(Box::new(put))).await?;
    ensure(outcome == Err(Refusal::Expired), "deleted shards are committed")
}

/// A gateway dies when it has set a quota only in the home.
pub(super) async fn settings(client: Client) -> Result<(), Failure> {
    client.put("k", b"1").await?;
    // A target without keys would get the settings anyway.
    client.move_keys("z", 1).await?;
    client.begin_slice(KeySpan { start: String::new(), end: Some("z".into()) }).await?;
    let quota = Quota { bytes: None, objects: Some(1) };
    let command = PartitionCommand::SetQuota { bucket: client.bucket.id, quota };
    let set = client.send(0, PartitionCommand::ForAllRanges(Box::new(command))).await?;
    ensure(set.is_ok(), "the command is refused")?;
    client.finish_moves().await?;
    ensure(client.put("other", b"2").await.is_err(), "a quota stops applying to moved keys")
}
