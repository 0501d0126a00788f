//! Stores the policies of users, and attaches them.

use super::{changed, given};
use crate::Admin;
use ashlar_catalog::{ask, command::SystemCommand};
use ashlar_gateway::users::syntax;
use ashlar_member::cluster::error::ChangeError;
use ashlar_proto::admin as wire;
use ashlar_s3api::policy::{Policy, PolicyOf, minio, names_listening};
use ashlar_types::{Feature, identity::BUILT_IN_POLICIES};
use tonic::Status;

impl Admin {
    pub(crate) async fn list_policies(&self) -> Result<wire::ListPoliciesReply, Status> {
        let running = self.running()?;
        let policies = running.system_query(ask::Policies).await?;
        let is_offered = |name: &str| policies.iter().all(|stored| stored.name != name);
        let built_in = BUILT_IN_POLICIES
            .iter()
            .filter(|(name, _)| running.has(Feature::BuiltInPolicies) && is_offered(name));
        let built_in = built_in
            .map(|(name, text)| wire::Policy { name: (*name).into(), document: (*text).into() })
            .collect();
        let policies =
            policies.into_iter().map(|policy| wire::Policy { name: policy.name, document: policy.text });
        Ok(wire::ListPoliciesReply { policies: policies.collect(), built_in, next: String::new() })
    }

    pub(crate) async fn put_policy(&self, request: wire::Policy) -> Result<wire::PutPolicyReply, Status> {
        let wire::Policy { name, document } = request;
        given(&name, "the policy's name")?;
        let running = self.running()?;
        if let Err(error) = syntax::policy_name(&name)
            && !running.gateway.has_policy(&name).await?
        {
            return Err(error.into());
        }
        let (document, rewritten) = minio::normalise(document, PolicyOf::User);
        let (policy, warnings) = Policy::review(&document, PolicyOf::User)
            .map_err(|error| Status::invalid_argument(format!("policy {name}: {error}")))?;
        // An older build cannot parse the policy and would deny its user everything.
        if policy.names_administration() {
            running.require(Feature::AdminPolicies).map_err(ChangeError::from)?;
        }
        if let Some(method) = policy.method_beyond(|method| running.has(method.named_from))
            && let Err(missing) = running.require(method.named_from)
        {
            return Err(Status::failed_precondition(format!(
                "{missing}. One of them is admin:{}",
                method.name
            )));
        }
        if policy.names_history() {
            running.require(Feature::History).map_err(ChangeError::from)?;
        }
        if policy.names_fan_out() {
            running.require(Feature::FanOutAction).map_err(ChangeError::from)?;
        }
        if names_listening(&document) {
            running.require(Feature::Events).map_err(ChangeError::from)?;
        }
        if let Err(missing) = running.require(Feature::ForeignPolicyElements)
            && policy.has_foreign_elements()
        {
            let warnings = warnings.join("; ");
            return Err(Status::failed_precondition(format!(
                "{warnings}. Remove that, or upgrade: {missing}"
            )));
        }
        running.system(SystemCommand::PutPolicy { name, text: document }).await?;
        Ok(wire::PutPolicyReply { warnings: [rewritten, warnings].concat() })
    }

    pub(crate) async fn delete_policy(
        &self,
        request: wire::DeletePolicyRequest,
    ) -> Result<wire::Changed, Status> {
        self.running()?.gateway.delete_policy(request.name).await?;
        changed()
    }

    pub(crate) async fn set_user_policies(
        &self,
        request: wire::SetUserPoliciesRequest,
    ) -> Result<wire::Changed, Status> {
        let wire::SetUserPoliciesRequest { user, policies } = request;
        self.may_change(&user)?;
        self.running()?.system(SystemCommand::SetUserPolicies { user: user.clone(), policies }).await?;
        Ok(self.detached(&user).await)
    }

    pub(crate) async fn attach_policy(
        &self,
        request: wire::AttachPolicyRequest,
    ) -> Result<wire::AttachPolicyReply, Status> {
        let wire::AttachPolicyRequest { user, policy } = request;
        self.may_change(&user)?;
        let already = match self.running()?.gateway.attach_policy(user, policy).await {
            Err(ChangeError::PolicyAttached) => true,
            attached => attached.map(|()| false)?,
        };
        Ok(wire::AttachPolicyReply { already })
    }

    pub(crate) async fn detach_policy(
        &self,
        request: wire::DetachPolicyRequest,
    ) -> Result<wire::Changed, Status> {
        let wire::DetachPolicyRequest { user, policy } = request;
        self.may_change(&user)?;
        self.running()?.gateway.detach_policy(user.clone(), policy).await?;
        Ok(self.detached(&user).await)
    }

    async fn detached(&self, user: &str) -> wire::Changed {
        let has_defaults = self.has_default_rights(user).await.unwrap_or(false);
        wire::Changed {
            warnings: has_defaults.then(|| super::default_rights_warning(user)).into_iter().collect(),
        }
    }
}
