//! The node's state for identities, and its questions and commands to group 0.

use super::{
    attempts::Attempts,
    issuer::Issuer,
    ldap::{Directory, Failures},
    oidc::KeySets,
};
use crate::audit::AuditLog;
use ashlar_catalog::{
    Ask, ask,
    command::SystemCommand,
    rights::{
        KeyRights, KeyState, PolicyNames, Provider, RightsAnswer, RightsChange, RightsQuery, RightsRefusal,
        UserRights,
    },
};
use ashlar_datapath::query_error;
use ashlar_member::{cluster::error::ChangeError, member::Member};
use ashlar_proto::admin as wire;
use ashlar_types::{Feature, GroupId, ObjectError, identity::Login};
use std::{sync::Arc, time::Duration};
use tokio::sync::Mutex;

pub(super) const DEADLINE: Duration = Duration::from_secs(5);
pub(super) const WRONG_ANSWER: ObjectError =
    ObjectError::Internal("metadata group 0 returned an answer of the wrong type");

pub struct Identities {
    pub(super) member: Arc<Member>,
    pub(super) audit: Arc<AuditLog>,
    /// Held while a session is logged, so that a burst of them blocks one thread at most.
    logging: Mutex<()>,
    pub(super) attempts: Attempts,
    /// New credentials by user. Strangers can fill `attempts`, and must not block these.
    pub(super) issued: Attempts,
    pub(super) key_sets: KeySets,
    ldap_failures: Failures,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Read {
    /// From this node's copy, if that has the row.
    Local,
    Linearizable,
}

impl Identities {
    pub fn new(member: Arc<Member>, audit: Arc<AuditLog>) -> Self {
        Self {
            member,
            audit,
            logging: Mutex::new(()),
            attempts: Attempts::default(),
            issued: Attempts::default(),
            key_sets: KeySets::default(),
            ldap_failures: Failures::default(),
        }
    }

    pub(super) fn issuer<'a>(&'a self, oidc: &'a wire::OidcProvider, ca: &'a str) -> Issuer<'a> {
        Issuer { oidc, ca, outbound: &self.member.outbound }
    }

    /// The provider's directory, if it uses LDAP.
    pub(super) fn directory<'a>(
        &'a self,
        provider: &'a wire::Provider,
        bind_password: &'a str,
    ) -> Option<Directory<'a>> {
        Some(Directory {
            config: provider.ldap.as_ref()?,
            ca: &provider.ca,
            bind_password,
            outbound: &self.member.outbound,
            clock: &*self.member.env.clock,
            failures: &self.ldap_failures,
        })
    }

    /// Whether the cluster's feature level has groups, sessions and providers.
    pub fn are_enabled(&self) -> bool {
        self.member.has(Feature::Rights)
    }

    /// Returns whether anything changed. In force on this node on return.
    #[ashlar_runtime::boxed]
    pub async fn change(&self, change: RightsChange) -> Result<bool, ChangeError> {
        self.member.require(Feature::Rights)?;
        self.member.raise_level(GroupId::SYSTEM).await?;
        match self.member.system(SystemCommand::Rights(change)).await {
            Err(ChangeError::Rights(RightsRefusal::Unchanged)) => Ok(false),
            Err(error) => Err(error),
            Ok(_) => {
                // This node's replica answers, so it has applied the change afterwards.
                drop(self.member.system_query(ask::GroupState).await);
                Ok(true)
            }
        }
    }

    /// Linearizable. Below feature level 5 nothing of this exists.
    pub async fn ask(&self, query: RightsQuery) -> Result<RightsAnswer, ObjectError> {
        self.read(query, Read::Linearizable).await
    }

    pub(super) async fn read(&self, query: RightsQuery, read: Read) -> Result<RightsAnswer, ObjectError> {
        if !self.are_enabled() {
            return Ok(RightsAnswer::Absent);
        }
        let (metadata, question) = (&self.member.metadata, ask::Rights { query });
        match read {
            Read::Local => metadata.ask_local(question, DEADLINE).await,
            Read::Linearizable => metadata.ask(GroupId::SYSTEM, question, DEADLINE).await,
        }
        .map_err(query_error)
    }

    pub async fn key(&self, id: &str) -> Result<Option<KeyRights>, ObjectError> {
        self.read_key(id, Read::Linearizable).await
    }

    pub(super) async fn read_key(&self, id: &str, read: Read) -> Result<Option<KeyRights>, ObjectError> {
        let answer = self.read(RightsQuery::Key { id: id.to_owned() }, read).await?;
        Ok(if let RightsAnswer::Key(key) = answer { Some(*key) } else { None })
    }

    pub async fn user(&self, id: &str) -> Result<Option<UserRights>, ObjectError> {
        self.read_user(id, None, Read::Linearizable).await
    }

    pub(super) async fn read_user(
        &self,
        id: &str,
        login: Option<&Login>,
        read: Read,
    ) -> Result<Option<UserRights>, ObjectError> {
        let answer = self.read(RightsQuery::User { id: id.to_owned(), login: login.cloned() }, read).await?;
        Ok(if let RightsAnswer::User(user) = answer { Some(*user) } else { None })
    }

    /// Id, user and state of the next keys that have a state, or of one user's service accounts. Advances `after`;
    /// `None` is the end.
    pub async fn next_keys(
        &self,
        service_accounts_of: Option<String>,
        after: &mut Option<String>,
    ) -> Result<Option<Vec<(String, String, KeyState)>>, ObjectError> {
        let Some(from) = after.take() else { return Ok(None) };
        let is_paged = service_accounts_of.is_none() && self.member.has(Feature::KeyPages);
        let query = if is_paged {
            RightsQuery::KeyPage { after: from.clone() }
        } else {
            RightsQuery::Keys { service_accounts_of }
        };
        let RightsAnswer::Keys(mut keys) = self.ask(query).await? else { return Ok(None) };
        keys.retain(|(id, ..)| *id > from);
        *after = keys.last().filter(|_| is_paged).map(|(id, ..)| id.clone());
        Ok(Some(keys))
    }

    /// The answer to `Groups` or `Mappings`.
    pub async fn groups(&self, query: RightsQuery) -> Result<Vec<(String, PolicyNames)>, ObjectError> {
        Ok(if let RightsAnswer::Groups(groups) = self.ask(query).await? { groups } else { Vec::new() })
    }

    pub async fn providers(&self) -> Result<Vec<Provider>, ObjectError> {
        let answer = self.ask(RightsQuery::Providers).await?;
        Ok(if let RightsAnswer::Providers(providers) = answer { providers } else { Vec::new() })
    }

    pub(super) async fn log(&self, by: &str, entry: serde_json::Value) {
        let _turn = self.logging.lock().await;
        self.audit.write(by, entry);
    }
}
