//! The verified signer of an admin request, and the one check of a method's right.

use super::{Administration, Caller, Refusal, Session, Signer, denies::Denies, verdict};
use crate::{
    access::Sender,
    admin_action,
    auth::{self, AuthMode, Identity, PayloadMode},
    connection::Connection,
    error::{ErrorCode, S3Error, S3Result, denied},
    policy::{Known, Policy},
    shared::Shared,
};
use ashlar_proto::admin::Right;
use ashlar_runtime::Env;
use async_trait::async_trait;
use http::{Method, request::Parts};
use std::sync::Arc;

pub(super) struct Verified {
    shared: Arc<Shared>,
    pub(super) identity: Identity,
    token: Option<String>,
    connection: Connection,
    is_root: bool,
}

impl Shared {
    pub(super) async fn admin_session(
        &self,
        administration: &dyn Administration,
        parts: &Parts,
    ) -> S3Result<(Verified, PayloadMode)> {
        if let Some(refusal) = self.backend.refusal() {
            return Err(S3Error::new(ErrorCode::ServiceUnavailable).message(refusal));
        }
        let verified = auth::verify(parts, (), &*self.backend, &*self.env.clock, &self.config.auth).await?;
        let ((), identity, payload) = verified.into_parts();
        // The body of a GET is not read.
        let covers_body = matches!(payload, PayloadMode::Signed(_)) || parts.method == Method::GET;
        if identity.mode != AuthMode::Header || !covers_body {
            return Err(denied().message(
                "Sign it with Signature Version 4 in the Authorization header, the body included.",
            ));
        }
        let session = Verified {
            shared: self.owned(),
            is_root: administration.is_root(&identity.user.id),
            identity,
            token: auth::session_token(parts)?.map(Into::into),
            connection: Connection::of(parts),
        };
        Ok((session, payload))
    }
}

impl Verified {
    fn caller(&self, method: &str, policies: &[Arc<Policy>], limits: &[Arc<Policy>]) -> S3Result<Caller> {
        let right = admin_action::find(method).map(|rule| rule.right);
        if right == Some(Right::Root) {
            return Err(denied().message(format!("Only root may call {method}.")));
        }
        let Connection { client, security } = self.connection;
        let sender = Sender { identity: &self.identity, client, security, now: self.shared.env.clock.wall() };
        let verdict = |method| verdict(sender, (!self.is_root).then_some(policies), limits, method);
        let of_method = verdict(method);
        if of_method.permits() == Known::Yes {
            return Ok(if verdict("AddAccessKey").permits() == Known::Yes {
                Caller::KeyIssuer
            } else {
                Caller::User
            });
        }
        if right == Some(Right::SelfService) && of_method.denied == Known::No {
            return Ok(Caller::SelfService);
        }
        let user = self.user();
        let also = if limits.is_empty() {
            ""
        } else {
            " The policy of the session or service account must allow it too."
        };
        Err(denied().message(format!(
            "{user} needs a policy that allows admin:{method}, and none that denies it.{also}"
        )))
    }
}

#[async_trait]
impl Session for Verified {
    fn admit(&self, method: &str) -> Result<(Caller, Signer), Refusal> {
        let Self { shared, identity, connection, .. } = self;
        let mut signer =
            Signer { user: identity.user.id.clone(), scope: identity.scope.clone(), denies: None };
        if self.is_root && identity.scope.limits.is_empty() {
            return Ok((Caller::Root, signer));
        }
        let (policies, limits) = (shared.policies(identity)?, shared.limits(identity)?);
        let caller = self.caller(method, &policies, &limits)?;
        let (policies, now) = ([policies, limits].concat(), shared.env.clock.wall());
        signer.denies =
            Some(Box::new(Denies { identity: identity.clone(), policies, connection: *connection, now }));
        Ok((caller, signer))
    }

    fn user(&self) -> &str {
        &self.identity.user.id
    }

    fn access_key(&self) -> &str {
        &self.identity.access_key_id
    }

    fn env(&self) -> &Env {
        &self.shared.env
    }

    fn is_stopping(&self) -> bool {
        self.shared.is_stopping()
    }

    async fn refresh(&mut self) -> Result<String, Refusal> {
        Ok(self.shared.renew(&mut self.identity, self.token.as_deref()).await?)
    }
}
