//! The steps that all operations on a split bucket share: reading its directory, finding an owner, updating members.
//!
//! A group without keys is a *former* member, for which nothing waits. It keeps an empty share until the bucket is deleted,
//! and `moves` brings it up to date before it gets keys again.

use super::{Router, remember};
use ashlar_catalog::{
    Ask, MetadataError, ask,
    command::{Command, Done, Outcome, PartitionCommand, Refusal},
    query::{Answer, Query},
    ranges::{
        Directory, HomeCommand, LOST, RangeAnswer, RangeDone, RangeQuery, ShareCommand, ShareState, Update,
    },
};
use ashlar_types::{BucketId, Feature, GroupId};
use futures_util::{
    FutureExt, TryFutureExt,
    future::{join, join_all, select_ok, try_join_all},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

/// A slice is unavailable for about two commits.
const PAUSE_FIRST: Duration = Duration::from_millis(1);
const PAUSE_MAX: Duration = Duration::from_millis(200);
/// For a former member, which may be down.
const FORMER_DEADLINE: Duration = Duration::from_millis(500);
const REFRESH_DEADLINE: Duration = Duration::from_secs(1);

#[derive(Clone, Copy)]
pub struct SplitBucket<'a> {
    pub(super) router: &'a Router,
    pub(super) home: GroupId,
    pub(super) id: BucketId,
    /// By the monotonic clock.
    pub(super) end: Duration,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RangeError {
    #[error(transparent)]
    Metadata(#[from] MetadataError),
    #[error("metadata group {0} refused a step: {1:?}")]
    Refused(GroupId, Refusal),
}

pub(super) const WRONG_ANSWER: RangeError = RangeError::Metadata(MetadataError::WrongAnswer);

impl RangeError {
    /// Whether another node was faster or holds a pause, so that the step can be tried again.
    pub fn is_contention(&self) -> bool {
        matches!(self, Self::Refused(_, Refusal::Conflict | Refusal::Retry))
    }

    /// The error of a request whose own command has not been proposed.
    pub fn into_unavailable(self) -> MetadataError {
        match self {
            Self::Metadata(MetadataError::Ambiguous { group }) | Self::Refused(group, _) => {
                MetadataError::Unavailable { group, reason: "a metadata group of the bucket is not ready" }
            }
            Self::Metadata(error) => error,
        }
    }
}

/// The answers of all members. Rows that moved meanwhile are in at least one of them.
pub(super) struct Survey<T> {
    pub(super) answers: BTreeMap<GroupId, T>,
    /// No rows moved, so each is in exactly one.
    pub(super) is_exact: bool,
}

impl SplitBucket<'_> {
    pub(super) fn left(&self) -> Duration {
        self.end.saturating_sub(self.router.env.clock.monotonic())
    }

    pub(super) fn unavailable(&self, reason: &'static str) -> MetadataError {
        MetadataError::Unavailable { group: self.home, reason }
    }

    /// Waits longer with each attempt, and fails with the reason at the deadline.
    pub(super) async fn pause(&self, attempts: &mut u32, reason: &'static str) -> Result<(), MetadataError> {
        let pause = PAUSE_MAX.min(PAUSE_FIRST * attempts.saturating_pow(2));
        *attempts += 1;
        if self.left() <= pause {
            return Err(self.unavailable(reason));
        }
        if !pause.is_zero() {
            self.router.env.clock.sleep(pause).await;
        }
        Ok(())
    }

    pub async fn ask(&self, group: GroupId, query: RangeQuery) -> Result<RangeAnswer, MetadataError> {
        self.router.direct.ask(group, ask::Ranges { query }, self.left()).await
    }

    /// Proposes under a new request id. After silence, only the same group is asked again.
    pub(super) async fn send_once(
        &self,
        group: GroupId,
        command: PartitionCommand,
    ) -> Result<Outcome, MetadataError> {
        let request = self.router.direct.begin(group).await?;
        self.router.direct.propose(group, Some(request), Command::Partition(command), self.left()).await
    }

    pub async fn tell_home(&self, command: HomeCommand) -> Result<u64, RangeError> {
        match self.send_once(self.home, PartitionCommand::Home { bucket: self.id, command }).await? {
            Ok(Done::Range(RangeDone::Number(number))) => Ok(number),
            Ok(_) => Err(WRONG_ANSWER),
            Err(refusal) => Err(RangeError::Refused(self.home, refusal)),
        }
    }

    /// These commands are idempotent, so they have no request id.
    pub(super) async fn tell(&self, group: GroupId, command: ShareCommand) -> Result<Done, RangeError> {
        let command = Command::Partition(PartitionCommand::Share { bucket: self.id, command });
        let outcome = self.router.direct.propose(group, None, command, self.left()).await?;
        outcome.map_err(|refusal| RangeError::Refused(group, refusal))
    }

    /// Repeats a bounded step until nothing is left.
    pub(super) async fn repeat(&self, group: GroupId, command: ShareCommand) -> Result<(), RangeError> {
        while self.tell(group, command.clone()).await? == (Done::Purged { more: true }) {}
        Ok(())
    }

    /// A linearizable read, which also renews this node's copy. `None`: the bucket is not split.
    pub async fn directory(&self) -> Result<Option<Arc<Directory>>, MetadataError> {
        if !self.router.can_split() {
            return Ok(None);
        }
        let RangeAnswer::Directory(directory) = self.ask(self.home, RangeQuery::Directory(self.id)).await?
        else {
            if self.router.is_split(self.id) {
                self.router.directories.write().remove(&self.id);
            }
            return Ok(None);
        };
        let directory = Arc::<Directory>::from(directory);
        if self.cached().is_none_or(|cached| cached != directory) {
            remember(&self.router.directories, self.id, Arc::clone(&directory));
        }
        Ok(Some(directory))
    }

    /// The same, and `None` also for a deleted bucket, which its home answers for alone.
    pub(super) async fn live_directory(&self) -> Result<Option<Arc<Directory>>, MetadataError> {
        Ok(self.directory().await?.filter(|directory| !directory.is_deleted))
    }

    /// The home, and the groups that have keys or are receiving some.
    pub async fn members(&self) -> Result<Vec<GroupId>, MetadataError> {
        Ok(self.directory().await?.map_or(vec![self.home], |directory| self.members_in(&directory)))
    }

    pub fn members_in(&self, directory: &Directory) -> Vec<GroupId> {
        if directory.is_checking || !self.has_former_members() {
            return directory.members.keys().copied().collect();
        }
        let owners = directory.owners.iter().filter_map(|(_, owner)| owner);
        Vec::from_iter(BTreeSet::from_iter(
            owners.chain(directory.slice.as_ref().map(|slice| slice.to)).chain([self.home]),
        ))
    }

    pub(super) fn has_former_members(&self) -> bool {
        self.router.direct.map().has(Feature::FormerMembers)
    }

    pub(super) fn former_members_in(&self, directory: &Directory) -> Vec<GroupId> {
        let members = self.members_in(directory);
        directory.members.keys().copied().filter(|group| members.binary_search(group).is_err()).collect()
    }

    /// The same bucket, for questions to its former members.
    pub(super) fn briefly(&self) -> Self {
        self.router.bucket(self.home, self.id, FORMER_DEADLINE.min(self.left() / 2))
    }

    fn cached(&self) -> Option<Arc<Directory>> {
        self.router.directories.read().get(&self.id).cloned()
    }

    /// A silent group may be down and no longer have the key, so this waits until it answers or the directory is renewed.
    pub(super) async fn likely_owner(&self, key: &str) -> Option<GroupId> {
        let owner = self.router.likely_owner(self.id, key)?;
        if owner == self.home || self.router.direct.has_answered_lately(owner) {
            return Some(owner);
        }
        drop(
            select_ok([self.directory().map_ok(drop).boxed(), self.state(owner).map_ok(drop).boxed()]).await,
        );
        self.router.likely_owner(self.id, key)
    }

    /// A group that is down cannot say that it has given the key away, so a failure renews the directory. If the key
    /// has moved and the request surely had no effect, the result is `not_owner`.
    pub(super) async fn refresh_after<T>(
        &self,
        (group, key): (GroupId, &str),
        result: Result<T, MetadataError>,
        not_owner: T,
    ) -> Result<T, MetadataError> {
        if result.is_ok() || group == self.home {
            return result;
        }
        let directory = self.router.bucket(self.home, self.id, REFRESH_DEADLINE).directory().await;
        let has_moved = matches!(directory, Ok(Some(now)) if now.candidates(key).all(|owner| owner != group));
        match result {
            Err(MetadataError::Unavailable { .. } | MetadataError::NoSpace { .. }) if has_moved => {
                Ok(not_owner)
            }
            result => result,
        }
    }

    pub async fn state(&self, group: GroupId) -> Result<Option<Box<ShareState>>, MetadataError> {
        Ok(share_state(Answer::Ranges(self.ask(group, RangeQuery::Share(self.id)).await?)))
    }

    /// Waits until a group serves the key. `None`: the bucket is not split.
    pub(super) async fn locate(
        &self,
        key: &str,
        attempts: &mut u32,
    ) -> Result<Option<GroupId>, MetadataError> {
        loop {
            self.pause(attempts, "the key is moving between metadata groups").await?;
            let Some(directory) = self.live_directory().await? else { return Ok(None) };
            let candidates = Vec::from_iter(directory.candidates(key));
            if candidates.is_empty() {
                return Err(self.unavailable(LOST));
            }
            for group in candidates.into_iter().rev() {
                if self.state(group).await?.and_then(|state| state.share).is_some_and(|share| share.owns(key))
                {
                    return Ok(Some(group));
                }
            }
        }
    }

    /// Waits for the end of the slice in progress. The caller must have stopped new ones.
    pub(super) async fn settled_directory(&self) -> Result<Arc<Directory>, RangeError> {
        let mut attempts = 0;
        loop {
            self.pause(&mut attempts, "keys of the bucket are moving between metadata groups").await?;
            match self.live_directory().await? {
                Some(directory) if directory.is_settled() => return Ok(directory),
                Some(_) => {}
                None => return Err(RangeError::Refused(self.home, Refusal::Conflict)),
            }
        }
    }

    /// Sends the home's settings and floor to all other members. One that is down keeps them from no other.
    #[ashlar_runtime::boxed]
    pub async fn update_members(&self) -> Result<(), RangeError> {
        let Some((Update { revision, floor, .. }, update)) = self.read_update().await? else {
            return Ok(());
        };
        let (mut updated, brief) = (vec![self.home], self.briefly());
        let mut former = None;
        // A group may get its first keys meanwhile, from one that lacks the update.
        while let Some(directory) = self.directory().await? {
            let mut members = self.members_in(&directory);
            members.retain(|group| !updated.contains(group));
            let former = std::mem::take(former.get_or_insert_with(|| self.former_members_in(&directory)));
            let (sent, _) =
                join(self.send_update(&members, &update), brief.send_update(&former, &update)).await;
            sent?;
            if members.is_empty() {
                break;
            }
            updated.extend(members);
        }

        self.tell_home(HomeCommand::Synced { revision, floor }).await.map(drop)
    }

    /// The home's state, and the command that gives it to a member.
    pub(super) async fn read_update(&self) -> Result<Option<(Update, ShareCommand)>, MetadataError> {
        let answer = self.ask(self.home, RangeQuery::Update(self.id)).await?;
        if let RangeAnswer::UpdateWithHistory(update, history) = answer {
            return Ok(Some((*update.clone(), ShareCommand::UpdateWithHistory(update, history))));
        }
        let RangeAnswer::Update(update, _) = answer else { return Ok(None) };
        Ok(Some((*update.clone(), ShareCommand::Update(update))))
    }

    pub(super) async fn send_update(
        &self,
        groups: &[GroupId],
        update: &ShareCommand,
    ) -> Result<(), RangeError> {
        let sending = groups.iter().map(|group| self.repeat(*group, update.clone()));
        join_all(Vec::from_iter(sending)).await.into_iter().collect()
    }

    /// Whether a former member that responds has missed settings. Its rules would keep targets and remotes in use.
    pub async fn is_former_member_behind(&self, directory: &Directory) -> bool {
        let brief = self.briefly();
        let asking =
            Vec::from_iter(self.former_members_in(directory).into_iter().map(|group| brief.state(group)));
        let mut shares = join_all(asking).await.into_iter().filter_map(|state| state.ok()??.share);
        shares.any(|share| share.revision < directory.revision)
    }

    /// Afterwards, all members have the settings that the home had before.
    #[ashlar_runtime::boxed]
    pub async fn finish_changes(&self) -> Result<(), RangeError> {
        match self.live_directory().await? {
            Some(directory) if directory.synced_revision < directory.revision => self.update_members().await,
            Some(_) | None => Ok(()),
        }
    }

    /// Asks every member. All slices of one move have the same target, so that one is asked last.
    pub(super) async fn survey(&self, query: &Query) -> Result<Survey<Answer>, MetadataError> {
        let (mut attempts, direct) = (0, &self.router.direct);
        loop {
            self.pause(&mut attempts, "the bucket's ranges keep changing").await?;
            let Some(before) = self.live_directory().await? else {
                let answer = direct.query(self.home, query.clone(), self.left()).await?;
                return Ok(Survey { answers: [(self.home, answer)].into(), is_exact: true });
            };
            let targets =
                before.slice.iter().map(|slice| slice.to).chain(before.moves.front().map(|first| first.to));
            let mut others = self.members_in(&before);
            let mut targets = Vec::from_iter(targets.filter(|target| others.contains(target)));
            targets.dedup();
            others.retain(|group| !targets.contains(group));
            let asking =
                Vec::from_iter(others.iter().map(|group| direct.query(*group, query.clone(), self.left())));
            let mut answers = BTreeMap::from_iter(others.into_iter().zip(try_join_all(asking).await?));
            for target in targets {
                answers.insert(target, direct.query(target, query.clone(), self.left()).await?);
            }
            if let Some(after) =
                self.live_directory().await?.filter(|after| after.move_number == before.move_number)
                && self.members_in(&after).iter().all(|group| answers.contains_key(group))
            {
                return Ok(Survey {
                    answers,
                    is_exact: before.is_settled() && after.generation == before.generation,
                });
            }
        }
    }

    pub(super) async fn states(&self) -> Result<Survey<Box<ShareState>>, MetadataError> {
        let Survey { answers, is_exact } =
            self.survey(&Query::Ranges { query: RangeQuery::Share(self.id) }).await?;
        let answers =
            answers.into_iter().filter_map(|(group, answer)| Some((group, share_state(answer)?))).collect();
        Ok(Survey { answers, is_exact })
    }
}

fn share_state(answer: Answer) -> Option<Box<ShareState>> {
    if let Answer::Ranges(RangeAnswer::Share(state)) = answer { Some(state) } else { None }
}
