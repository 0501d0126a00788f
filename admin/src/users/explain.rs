//! `ashlar policy explain`: gathers the user and the bucket of an example request.

use crate::{Admin, bucket, refused};
use ashlar_member::cluster::{credentials::ROOT_USER, error::ChangeError};
use ashlar_proto::admin as wire;
use ashlar_s3api::{
    backend::Rejected,
    explain::{Example, explain},
    policy::Known,
};
use ashlar_types::{ObjectError, service::BucketSettings};
use tonic::Status;

impl Admin {
    pub(crate) async fn explain(
        &self,
        request: wire::ExplainPolicyRequest,
    ) -> Result<wire::ExplainPolicyReply, Status> {
        let wire::ExplainPolicyRequest { user, access_key, action, resource, source_ip, without_tls } =
            request;
        let (running, identities) = (self.running()?, self.identities()?);
        let found = match (user.is_empty(), access_key.is_empty()) {
            (false, true) => identities.rights_of(&user).await,
            (true, false) => identities.credentials(&access_key, None).await.map(Some),
            _ => return Err(Status::invalid_argument("give exactly one of `user` and `access_key`")),
        };
        let credentials = match found {
            Ok(credentials) => credentials.ok_or(ChangeError::NoSuchUser)?,
            Err(Rejected::Unusable(why) | Rejected::EndedToken(why)) => {
                return Ok(wire::ExplainPolicyReply {
                    decision: "denied".into(),
                    reason: why.into(),
                    statements: Vec::new(),
                });
            }
            Err(Rejected::NoSuchKey | Rejected::InvalidToken) => {
                return Err(ChangeError::NO_SUCH_ACCESS_KEY.into());
            }
            Err(Rejected::Failed(error)) => return Err(ChangeError::from(error).into()),
        };
        let path = ["arn:aws:s3:::", "s3://"]
            .iter()
            .find_map(|prefix| resource.strip_prefix(prefix))
            .unwrap_or(&resource);
        let (name, key) = path.split_once('/').unwrap_or((path, ""));
        let bucket_name = if matches!(name, "" | "*") { None } else { Some(bucket(name)?) };
        let mut bucket = None;
        if let Some(name) = &bucket_name {
            let buckets = &running.gateway.buckets;
            bucket = match buckets.get(name).await {
                Ok(info) if info.settings.0 == 0 => Some((info, BucketSettings::default())),
                Ok(info) => Some((
                    info.clone(),
                    buckets.settings(info.id).await.map_err(|error| refused(name, &error))?,
                )),
                Err(ObjectError::NoSuchBucket) => None,
                Err(error) => return Err(refused(name, &error)),
            };
        }
        let client = (!source_ip.is_empty()).then(|| source_ip.parse()).transpose();
        let is_external = identities
            .user(&user)
            .await
            .map_err(ChangeError::from)?
            .is_some_and(|user| user.state.provider.is_some());
        let example = Example {
            is_root: credentials.key.user.id == ROOT_USER,
            credentials,
            action,
            bucket_name,
            key: key.to_owned(),
            bucket,
            client: client
                .map_err(|_| Status::invalid_argument(format!("`{source_ip}` is not an IP address")))?,
            is_tls: !without_tls,
            now: running.env.clock.wall(),
        };
        let mut explained = explain(example).map_err(Status::invalid_argument)?;
        if is_external {
            explained.reason +=
                "; policies that come with a login are not included: `ashlar idp test` lists them";
        }
        let statements = explained.statements.into_iter().map(|(policy, found)| wire::MatchedStatement {
            policy,
            statement: u32::try_from(found.statement).unwrap_or(u32::MAX),
            sid: found.sid.unwrap_or_default(),
            effect: if found.denies { "Deny" } else { "Allow" }.into(),
            applies: found.applies == Known::Yes,
            open_conditions: found.open_conditions,
        });
        let decision = match explained.allowed {
            Known::Yes => "allowed",
            Known::Unknown => "depends",
            Known::No => "denied",
        };
        Ok(wire::ExplainPolicyReply {
            decision: decision.into(),
            reason: explained.reason,
            statements: statements.collect(),
        })
    }
}
