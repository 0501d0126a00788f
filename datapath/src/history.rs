//! Commands and queries about the history of a bucket. `undelete` copies versions out of it.

use crate::{
    refusal::{WRONG_ANSWER, query_error},
    store::{Core, ObjectStore, WRONG_OUTCOME},
};
use ashlar_catalog::{
    ask::{self, Question},
    command::{Command, Done, PartitionCommand},
    history::{
        Change, Cursor, Difference, Entries, HiddenVersion, HistoryAnswer, HistoryCommand, HistoryDone,
        HistoryQuery, Keys, Listing, Page, Status, Task,
    },
    query::{Answer, Query},
};
use ashlar_runtime::request::metadata_turn;
use ashlar_types::{
    BucketId, Feature, GroupId, ObjectError, Timestamp,
    history::{HistoryError, Moment, Past},
    service::BucketInfo,
};
use std::time::Duration;

/// A time that is further ahead of this node's clock is not worth a commit.
const SKEW_MAX: Duration = Duration::from_secs(5);

impl Core {
    /// Asks about the bucket's objects, at the moment that it was opened for.
    pub(crate) async fn ask_objects<Q: Question>(
        &self,
        bucket: &BucketInfo,
        question: Q,
    ) -> Result<Q::Answer, ObjectError> {
        let Some(at) = bucket.past else { return self.ask(bucket.group, question).await };
        let query = Query::Past { at, query: Box::new(question.into()) };
        Q::unpack(Box::pin(self.ask_past(bucket.group, query)).await?).map_err(query_error)
    }

    /// Advances the clock of each idle group that has not reached the moment, and turns refusals into errors.
    pub(crate) async fn ask_past(&self, home: GroupId, query: Query) -> Result<Answer, ObjectError> {
        self.map().require(Feature::History)?;
        let (mut advanced, deadline, _turn) =
            (Vec::new(), self.settings.request_deadline, metadata_turn().await);
        loop {
            let answer = self.metadata.query(home, query.clone(), deadline).await.map_err(query_error)?;
            if let Answer::History(HistoryAnswer::Refused(error)) = answer {
                return Err(error.into());
            }
            let Answer::History(HistoryAnswer::NotYet(group, time)) = answer else { return Ok(answer) };
            if advanced.contains(&group) || time > self.env.clock.wall().plus(SKEW_MAX) {
                return Err(HistoryError::Future.into());
            }
            advanced.push(group);
            drop(self.metadata.propose(group, None, Command::Nothing, deadline).await.map_err(query_error)?);
        }
    }
}

impl ObjectStore {
    /// Proposes to the bucket's home group, or to the member that the command is for.
    #[ashlar_runtime::boxed]
    pub async fn history_command(
        &self,
        group: GroupId,
        bucket: BucketId,
        command: HistoryCommand,
    ) -> Result<HistoryDone, ObjectError> {
        let core = &self.0;
        core.map().require(Feature::History)?;
        let (request, command) =
            (core.begin(group).await?, PartitionCommand::History { bucket, command: Box::new(command) });
        let Done::History(done) = core.propose(group, Some(request), command).await? else {
            return Err(WRONG_OUTCOME);
        };
        Ok(*done)
    }

    /// Needs all groups of a split bucket.
    pub async fn history(&self, bucket: &BucketInfo) -> Result<Status, ObjectError> {
        let answer = self.ask_history(bucket, HistoryQuery::Status).await?;
        if let HistoryAnswer::Status(status) = answer { Ok(*status) } else { Err(WRONG_ANSWER) }
    }

    /// Fails unless the moment is readable. The result is for [`BucketInfo::past`].
    pub async fn resolve_moment(&self, bucket: &BucketInfo, moment: Moment) -> Result<Past, ObjectError> {
        let answer =
            self.ask_history(bucket, HistoryQuery::Resolve { moment, now: self.0.env.clock.wall() }).await?;
        if let HistoryAnswer::Past(past) = answer { Ok(past) } else { Err(WRONG_ANSWER) }
    }

    /// In the order of the keys. Like the next two, a page may be empty and still have a successor.
    pub async fn changes(
        &self,
        bucket: &BucketInfo,
        keys: Keys,
        since: Timestamp,
        from: Cursor,
        limit: u32,
    ) -> Result<Page<Vec<Change>>, ObjectError> {
        let query = HistoryQuery::Page { listing: Listing::Changes { since }, keys, from, limit };
        let HistoryAnswer::Page(Page { entries: Entries::Changes(entries), next }) =
            self.ask_history(bucket, query).await?
        else {
            return Err(WRONG_ANSWER);
        };
        Ok(Page { entries, next })
    }

    /// The work of an undelete or rollback that `began` at a snapshot. A preview has none.
    pub async fn differences(
        &self,
        bucket: &BucketInfo,
        keys: Keys,
        (task, began): (Task, Option<Past>),
        from: Cursor,
        limit: u32,
    ) -> Result<Page<Vec<Difference>>, ObjectError> {
        let query = HistoryQuery::Page { listing: Listing::Differences { task, began }, keys, from, limit };
        let HistoryAnswer::Page(Page { entries: Entries::Differences(entries), next }) =
            self.ask_history(bucket, query).await?
        else {
            return Err(WRONG_ANSWER);
        };
        Ok(Page { entries, next })
    }

    pub async fn hidden_versions(
        &self,
        bucket: &BucketInfo,
        keys: Keys,
        from: Cursor,
        limit: u32,
    ) -> Result<Page<Vec<HiddenVersion>>, ObjectError> {
        let query = HistoryQuery::Page { listing: Listing::Hidden, keys, from, limit };
        let HistoryAnswer::Page(Page { entries: Entries::Hidden(entries), next }) =
            self.ask_history(bucket, query).await?
        else {
            return Err(WRONG_ANSWER);
        };
        Ok(Page { entries, next })
    }

    #[ashlar_runtime::boxed]
    async fn ask_history(
        &self,
        bucket: &BucketInfo,
        query: HistoryQuery,
    ) -> Result<HistoryAnswer, ObjectError> {
        let answer = self.0.ask_past(bucket.group, Query::History { bucket: bucket.id, query }).await?;
        ask::History::unpack(answer).map_err(query_error)
    }
}
