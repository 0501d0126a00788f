//! Commands and queries to group 0, and the feature level of groups.

use super::Member;
use crate::cluster::error::ChangeError;
use ashlar_catalog::{
    Ask, ask,
    command::{Command, Done, Outcome, Refusal, SystemCommand},
};
use ashlar_datapath::{object_error, propose_error, query_error};
use ashlar_types::{GroupId, ObjectError};
use std::time::Duration;

/// Time for a group to elect a leader and commit.
const STEP_DEADLINE: Duration = Duration::from_secs(20);
const QUERY_DEADLINE: Duration = Duration::from_secs(10);

impl Member {
    /// Proposes one command to group 0.
    #[ashlar_runtime::boxed]
    pub async fn propose_system(&self, command: SystemCommand) -> Result<Outcome, ObjectError> {
        // A leader of an older release does not check this, and would panic with all other replicas.
        if command.check_lengths().is_err() {
            return Ok(Err(Refusal::EntityTooLarge));
        }
        let request = self.metadata.begin(GroupId::SYSTEM).await.map_err(query_error)?;
        let command = Command::System(command);
        self.metadata
            .propose(GroupId::SYSTEM, Some(request), command, STEP_DEADLINE)
            .await
            .map_err(propose_error)
    }

    /// The same, with refusals as errors for operators.
    #[ashlar_runtime::boxed]
    pub async fn system(&self, command: SystemCommand) -> Result<Done, ChangeError> {
        command.check_lengths()?;
        match self.propose_system(command).await? {
            Ok(done) => Ok(done),
            Err(Refusal::MapChanged { .. }) => Err(ChangeError::MapChanged),
            Err(Refusal::NoSuchUser) => Err(ChangeError::NoSuchUser),
            Err(Refusal::NoSuchPolicy) => Err(ChangeError::NoSuchPolicy),
            Err(Refusal::PolicyInUse) => Err(ChangeError::PolicyInUse),
            Err(Refusal::AccessKeyTaken) => Err(ChangeError::AccessKeyTaken),
            Err(Refusal::NoSuchAccessKey) => Err(ChangeError::NO_SUCH_ACCESS_KEY),
            Err(Refusal::PolicyNotAttached) => Err(ChangeError::PolicyNotAttached),
            Err(Refusal::PolicyAttached) => Err(ChangeError::PolicyAttached),
            Err(Refusal::Rights(refusal)) => Err(ChangeError::Rights(refusal)),
            Err(Refusal::UserExists) => Err(ChangeError::UserExists),
            Err(Refusal::OwnsBucket { bucket }) => Err(ChangeError::OwnsBucket { bucket }),
            Err(Refusal::UserWasDeleted) => Err(ChangeError::UserWasDeleted),
            Err(refusal) => Err(ChangeError::Metadata(object_error(refusal))),
        }
    }

    /// A linearizable query to group 0.
    pub async fn system_query<Q: ask::Question>(&self, question: Q) -> Result<Q::Answer, ChangeError> {
        let answer = self.metadata.ask(GroupId::SYSTEM, question, QUERY_DEADLINE).await;
        Ok(answer.map_err(query_error)?)
    }

    /// Raises a group to the feature level in the map. Each group's leader calls this.
    #[ashlar_runtime::boxed]
    pub async fn raise_level(&self, group: GroupId) -> Result<(), ObjectError> {
        let level = self.map.borrow().feature_level;
        let state = self.metadata.ask(group, ask::GroupState, QUERY_DEADLINE).await.map_err(query_error)?;
        if state.feature_level < level {
            let command = Command::SetFeatureLevel { level };
            let outcome = self.metadata.propose(group, None, command, QUERY_DEADLINE).await;
            outcome.map_err(propose_error)?.map_err(object_error)?;
            tracing::info!(group = group.0, level, "feature level raised");
        }
        Ok(())
    }
}
