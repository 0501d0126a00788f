//! Answers the queries about a split bucket from the groups that own its keys.

use super::{RangeError, Router, SplitBucket};
use ashlar_catalog::history::HistoryQuery;
use ashlar_catalog::{
    MetadataApi, MetadataError,
    ask::{self, Question},
    command::Scope,
    query::{Answer, BucketStats, ChunkAnswer, Query, ReverseRow},
    replication::{LaneState, ReplicationAnswer, ReplicationQuery},
};
use ashlar_types::GroupId;
use futures_util::future::{join_all, try_join_all};
use std::{collections::BTreeMap, time::Duration};

impl SplitBucket<'_> {
    pub(super) async fn query(&self, query: Query) -> Result<Answer, MetadataError> {
        if let Query::History { query: HistoryQuery::Page { keys, from, .. }, .. } = &query {
            return Box::pin(self.history_page(&query, keys, from)).await;
        }
        match query.scope() {
            Scope::Bucket(_) if matches!(query, Query::History { .. }) => {
                Box::pin(self.history_status()).await
            }
            Scope::Key(_, key) => self.ask_owner(key.as_str(), &query).await,
            Scope::Keys(_) => Box::pin(self.list(query)).await,
            Scope::Bucket(_) | Scope::Group => Box::pin(self.ask_all(query)).await,
        }
    }

    async fn ask_share(&self, group: GroupId, from: &str, query: Query) -> Result<Answer, MetadataError> {
        let query = Query::OfShare { bucket: self.id, from: from.to_owned(), query: Box::new(query) };
        self.router.direct.query(group, query, self.left()).await
    }

    pub(super) async fn ask_owner(&self, key: &str, query: &Query) -> Result<Answer, MetadataError> {
        let (mut attempts, mut owner) = (0, self.likely_owner(key).await);
        loop {
            if owner.is_none() {
                owner = Box::pin(self.locate(key, &mut attempts)).await?;
            }
            let answer = match owner.take() {
                Some(group) => {
                    let answer = self.ask_share(group, key, query.clone()).await;
                    self.refresh_after((group, key), answer, Answer::NotOwner).await?
                }
                None => self.router.direct.query(self.home, query.clone(), self.left()).await?,
            };
            if !matches!(answer, Answer::NotOwner) {
                return Ok(answer);
            }
        }
    }

    /// A setting is shown only when every member has it.
    async fn ask_all(&self, query: Query) -> Result<Answer, MetadataError> {
        let mut answer = self.ask_share(self.home, "", query.clone()).await?;
        self.finish_changes().await.map_err(RangeError::into_unavailable)?;
        if answer == Answer::NotOwner {
            return self.router.direct.query(self.home, query, self.left()).await;
        }
        if let Answer::Counters(counters) | Answer::BucketStats(BucketStats { counters, .. }) = &mut answer {
            *counters = self.states().await?.answers.values().map(|state| state.counters).sum();
        }
        Ok(answer)
    }

    /// The home's lanes, each summed over all members.
    #[ashlar_runtime::boxed]
    pub async fn lanes(&self) -> Result<Vec<LaneState>, MetadataError> {
        let query = Query::Replication { query: ReplicationQuery::Lanes(Some(self.id)) };
        let lanes_of = |answer| match ask::Replication::unpack(answer) {
            Ok(ReplicationAnswer::Lanes(lanes)) => Ok(lanes),
            Ok(_) | Err(_) => Err(MetadataError::WrongAnswer),
        };
        let configured = lanes_of(self.router.direct.query(self.home, query.clone(), self.left()).await?)?;
        let directory = if configured.is_empty() { None } else { self.live_directory().await? };
        let Some(directory) = directory else { return Ok(configured) };
        // A member that lacks a lane would count as having sent everything.
        self.finish_changes().await.map_err(RangeError::into_unavailable)?;
        let mut answers = self.survey(&query).await?.answers;
        let former = directory.members.keys().filter(|group| !answers.contains_key(group));
        let asking = Vec::from_iter(
            former.map(|group| self.router.direct.query(*group, query.clone(), self.briefly().left())),
        );
        let former = join_all(asking).await.into_iter().filter_map(|answer| lanes_of(answer.ok()?).ok());
        let mut sums = answers.remove(&self.home).map_or(Ok(Vec::new()), lanes_of)?;
        sums.retain(|sum| configured.iter().any(|lane| lane.id == sum.id));
        for answer in answers.into_values() {
            for lane in lanes_of(answer)? {
                if let Some(sum) = sums.iter_mut().find(|sum| sum.id == lane.id) {
                    sum.add(lane);
                }
            }
        }
        for LaneState { id, lane, .. } in former.flatten() {
            sums.iter_mut().filter(|sum| sum.id == id).for_each(|sum| sum.add_totals(&lane));
        }
        Ok(sums)
    }

    /// Asks for all rows at once, and one by one if the group does not own them all.
    async fn chunks(
        self,
        owner: Option<GroupId>,
        rows: Vec<ReverseRow>,
    ) -> Result<Vec<Option<ChunkAnswer>>, MetadataError> {
        let all = Query::Chunks { rows: rows.clone() };
        let answer = match owner {
            Some(group) => {
                let first = rows.first().map_or("", |row| row.key.as_str());
                self.refresh_after((group, first), self.ask_share(group, "", all).await, Answer::NotOwner)
                    .await?
            }
            None => self.router.direct.query(self.home, all, self.left()).await?,
        };
        if answer != Answer::NotOwner {
            return ask::Chunks::unpack(answer);
        }
        let mut found = Vec::new();
        for row in rows {
            let key = row.key.clone();
            found.extend(ask::Chunks::unpack(
                self.ask_owner(key.as_str(), &Query::Chunks { rows: vec![row] }).await?,
            )?);
        }
        Ok(found)
    }
}

impl Router {
    pub(super) async fn chunks(
        &self,
        group: GroupId,
        rows: Vec<ReverseRow>,
        deadline: Duration,
    ) -> Result<Answer, MetadataError> {
        let mut batches = BTreeMap::<_, Vec<usize>>::new();
        for (index, row) in rows.iter().enumerate() {
            let home = self.home(group, row.bucket).await?;
            let owner = self.likely_owner(row.bucket, row.key.as_str());
            batches.entry((home, row.bucket, owner)).or_default().push(index);
        }
        let asking = Vec::from_iter(batches.iter().map(|((home, bucket, owner), indexes)| {
            self.bucket(*home, *bucket, deadline)
                .chunks(*owner, indexes.iter().map(|index| rows[*index].clone()).collect())
        }));
        let found = try_join_all(asking).await?.into_iter().flatten();
        let in_order = BTreeMap::from_iter(batches.into_values().flatten().zip(found));
        Ok(Answer::Chunks(in_order.into_values().collect()))
    }
}
