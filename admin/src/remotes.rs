//! Remotes: registers, lists, tests and removes them, and allows buckets for them.

use crate::Admin;
use ashlar_catalog::{
    command::{Refusal, SystemCommand},
    notify::{TARGETS_MAX, Target},
    rights::Secret,
};
use ashlar_datapath::object_error;
use ashlar_gateway::{
    gateway::Gateway,
    remotes::{BEFORE_TOKEN, Remote},
    replication::Failure,
};
use ashlar_member::cluster::error::ChangeError;
use ashlar_proto::admin as wire;
use ashlar_s3api::{administration::Caller, replication::document};
use ashlar_types::{
    BucketName, Feature, GroupId, ObjectError, replication::Destination, service::BucketInfo,
};
use std::sync::Arc;
use tonic::Status;

/// Of several commands that change one remote at the same time, one succeeds in each round.
pub(crate) const ALLOW_ATTEMPTS: usize = 32;

pub(crate) fn failed(error: ObjectError) -> Status {
    if let ObjectError::Replication(why) = error {
        Status::failed_precondition(why)
    } else if error == ObjectError::NoSuchBucket {
        Status::not_found("no such bucket; `ashlar bucket list` shows the existing buckets")
    } else {
        ChangeError::from(error).into()
    }
}

pub(crate) fn unusable(Failure { why, is_outage, .. }: Failure) -> Status {
    if is_outage { Status::unavailable(why) } else { Status::failed_precondition(why) }
}

pub(crate) fn bucket_name(name: &str) -> Result<BucketName, Status> {
    BucketName::parse(name).map_err(|error| Status::invalid_argument(format!("`{name}`: {error}")))
}

/// `REMOTE/BUCKET` or `BUCKET`.
pub(crate) fn destination(text: &str) -> Result<Destination, Status> {
    let text = text.strip_prefix("s3://").unwrap_or(text).trim_end_matches('/');
    if text.contains("://") {
        return Err(Status::invalid_argument(
            "write REMOTE/BUCKET, not a URL; `ashlar remote add` registers a remote",
        ));
    }
    let (remote, bucket) =
        text.split_once('/').map_or((None, text), |(remote, bucket)| (Some(remote.to_owned()), bucket));
    Ok(Destination { remote, bucket: bucket_name(bucket)? })
}

impl Admin {
    pub(crate) fn gateway(&self) -> Result<&Gateway, Status> {
        Ok(&self.running()?.gateway)
    }

    pub(crate) async fn source(&self, bucket: &str) -> Result<BucketInfo, Status> {
        self.gateway()?.buckets.get_fresh(&bucket_name(bucket)?).await.map_err(failed)
    }

    pub(crate) async fn remote(&self, name: &str) -> Result<Arc<Remote>, Status> {
        let absent = || {
            Status::not_found(format!(
                "there is no remote {name}; `ashlar remote list` shows the existing remotes"
            ))
        };
        self.gateway()?.remotes.get(name).await.map_err(failed)?.ok_or_else(absent)
    }

    pub(crate) async fn remotes(&self) -> Result<wire::ListRemotesReply, Status> {
        let remotes = self.running()?.gateway.remotes.list().await.map_err(failed)?;
        Ok(wire::ListRemotesReply {
            remotes: remotes.iter().map(|remote| remote.config.clone()).collect(),
            next: String::new(),
        })
    }

    fn new_remote(&self, config: wire::Remote, secret: Secret) -> Result<Remote, Status> {
        Remote::new(&self.gateway()?.member, config, secret)
            .map_err(|error| Status::invalid_argument(format!("{error:#}")))
    }

    pub(crate) async fn leads_to_site(&self, name: &str) -> Result<bool, Status> {
        let gateway = self.gateway()?;
        Ok(gateway.member.has(Feature::Sites)
            && gateway.site().await.map_err(failed)?.0.is_some_and(|site| site.remote == name))
    }

    /// `replaced`: the remote from which the new one has its allowed buckets.
    async fn save(&self, remote: &Remote, replace: bool, replaced: Option<&Remote>) -> Result<(), Status> {
        let (running, Target { name, config, secret }) = (self.running()?, remote.stored().clone());
        running.raise_level(GroupId::SYSTEM).await.map_err(failed)?;
        let command = match replaced.filter(|_| running.has(Feature::VerifiedReplication)) {
            Some(known) => {
                SystemCommand::ReplaceRemote { name, expected: known.stored().config.clone(), config, secret }
            }
            None => SystemCommand::PutRemote { name, config, secret, replace },
        };
        match running.propose_system(command).await.map_err(failed)? {
            Ok(_) => Ok(()),
            Err(Refusal::Conflict) if replace => {
                Err(Status::aborted("another command has changed the remote; run this one again"))
            }
            Err(Refusal::Conflict) => {
                Err(Status::already_exists("a remote of this name exists: add --replace to change it"))
            }
            Err(Refusal::QuotaExceeded) => {
                Err(Status::failed_precondition(format!("a cluster can have at most {TARGETS_MAX} remotes")))
            }
            Err(refusal) => Err(failed(object_error(refusal))),
        }
    }

    /// Checks the new options of a request, and returns its secret key and session token as they are stored.
    fn secret_of(&self, request: &wire::PutRemoteRequest) -> Result<Secret, Status> {
        let wire::PutRemoteRequest { remote, secret, session_token: token, .. } = request;
        if !token.is_empty() || remote.as_ref().is_some_and(|remote| remote.virtual_hosted) {
            self.running()?.require(Feature::OutsideServices).map_err(ChangeError::from)?;
        }
        if secret.contains(BEFORE_TOKEN) || !token.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err(Status::invalid_argument(
                "the secret key and the session token are one line each, in files of their own",
            ));
        }
        Ok(Secret(if token.is_empty() || secret.is_empty() {
            secret.clone()
        } else {
            format!("{secret}{BEFORE_TOKEN}{token}")
        }))
    }

    /// With a kind, a remote that does not answer is stored with a warning.
    pub(crate) async fn store_remote(
        &self,
        request: wire::PutRemoteRequest,
    ) -> Result<wire::RemoteReply, Status> {
        let (secret, mut config) = (self.secret_of(&request)?, request.remote.unwrap_or_default());
        let known = self.gateway()?.remotes.get(&config.name).await.map_err(failed)?;
        config.allowed = known.as_ref().map(|known| known.config.allowed.clone()).unwrap_or_default();
        let (mut warnings, is_given, is_site) =
            (Vec::new(), !config.kind.is_empty(), self.leads_to_site(&config.name).await?);
        // The server at its URL supplies the users of this site.
        if is_site && self.caller != Caller::Root {
            return Err(Status::permission_denied("only root may change the remote of the paired site"));
        }
        if !config.allowed.is_empty() && known.as_ref().is_some_and(|known| known.config.url != config.url) {
            warnings.push("the URL has changed. If it is another store, run `ashlar bucket replication accept` for each bucket".to_owned());
        }
        match self.new_remote(config.clone(), secret.clone())?.identify().await.map_err(Failure::from) {
            Ok((kind, _)) if config.kind.is_empty() => kind.clone_into(&mut config.kind),
            Ok(_) => {}
            Err(failure) if config.kind.is_empty() => {
                return Err(Status::failed_precondition(format!(
                    "cannot use the remote: {failure}. `ashlar remote add` with --kind stores it anyway"
                )));
            }
            Err(failure) => warnings.push(format!("the remote is stored, but cannot be used now: {failure}")),
        }
        let (known, kind) =
            (known.filter(|_| request.replace), self.new_remote(config.clone(), secret.clone())?.kind);
        if let Some(known) =
            known.as_ref().filter(|known| known.kind > kind && (is_site || !config.allowed.is_empty()))
        {
            let why = format!(
                "buckets replicate to it, so its kind stays {}; add another kind of store under a new name",
                known.config.kind
            );
            if is_given {
                return Err(Status::failed_precondition(why));
            }
            config.kind.clone_from(&known.config.kind);
            warnings.push(why);
        }
        if !config.url.starts_with("https") {
            warnings.push(
                "objects travel without TLS, also those that are encrypted with a key of this store"
                    .to_owned(),
            );
        }
        self.save(&self.new_remote(config.clone(), secret)?, request.replace, known.as_deref()).await?;
        Ok(wire::RemoteReply { remote: Some(config), warnings })
    }

    pub(crate) async fn try_remote(
        &self,
        request: wire::TestRemoteRequest,
    ) -> Result<wire::RemoteReply, Status> {
        let remote = self.remote(&request.name).await?;
        let unusable =
            |error| Status::failed_precondition(format!("cannot use the remote: {}", Failure::from(error)));
        let ((kind, lists), mut warnings) = (remote.identify().await.map_err(unusable)?, Vec::new());
        if kind != remote.config.kind {
            warnings.push(format!("it is registered as {}, but answers like {kind}", remote.config.kind));
        }
        if !lists {
            warnings.push("its keys may not list buckets, which replication does not need".to_owned());
        }
        Ok(wire::RemoteReply { remote: Some(remote.config.clone()), warnings })
    }

    pub(crate) async fn remove_remote(
        &self,
        request: wire::DeleteRemoteRequest,
    ) -> Result<wire::Updated, Status> {
        let name = self.remote(&request.name).await?.config.name.clone();
        if self.leads_to_site(&name).await? {
            return Err(Status::failed_precondition(
                "it leads to the paired site. Run `ashlar site remove` first",
            ));
        }
        let imports = if request.force { Vec::new() } else { self.all_imports().await? };
        if let Some(import) = imports
            .iter()
            .find(|import| import.state == "running" && import.from.starts_with(&format!("{name}/")))
        {
            return Err(Status::failed_precondition(format!(
                "the bucket {} is being imported from it. Run `ashlar import cancel` first, or add --force",
                import.bucket
            )));
        }
        let (lanes, mut warnings) = self.gateway()?.all_lanes().await;
        let using = lanes.iter().filter(|state| state.lane.destination.remote.as_ref() == Some(&name));
        warnings
            .extend(using.take(10).map(|state| format!("the bucket {} replicates to it", state.bucket.name)));
        if !request.force && !warnings.is_empty() {
            return Err(Status::failed_precondition(format!(
                "{}. Run `ashlar bucket replication remove` first, or add --force to let versions wait until the remote is back",
                warnings.join("; ")
            )));
        }
        let removed =
            self.running()?.propose_system(SystemCommand::DeleteRemote { name }).await.map_err(failed)?;
        Ok(wire::Updated { changed: removed.is_ok(), warnings })
    }

    pub(crate) async fn has_rule_for(&self, pair: &wire::AllowRemoteRequest) -> Result<bool, Status> {
        let bucket = self.source(&pair.bucket).await?;
        let rules = self.gateway()?.replication_document(&bucket).await.map_err(failed)?;
        Ok(document::destinations(&rules.unwrap_or_default()).contains(&destination(&pair.to)?))
    }

    pub(crate) async fn allow_for_remote(
        &self,
        request: wire::AllowRemoteRequest,
    ) -> Result<wire::Updated, Status> {
        let to = destination(&request.to)?;
        let name = to.remote.ok_or_else(|| Status::invalid_argument("write --to as REMOTE/BUCKET"))?;
        if request.deletes {
            self.running()?.require(Feature::VerifiedReplication).map_err(ChangeError::from)?;
        }
        for _ in 0..ALLOW_ATTEMPTS {
            let remote = self.remote(&name).await?;
            let mut config = remote.config.clone();
            config.allowed.retain(|pair| pair.bucket != request.bucket || pair.to != to.bucket.as_str());
            if !request.revoke {
                let id @ ashlar_types::BucketId(bucket_id) = self.source(&request.bucket).await?.id;
                config.allowed.push(wire::AllowedBucket {
                    bucket: request.bucket.clone(),
                    bucket_id,
                    to: to.bucket.to_string(),
                    deletes: request.deletes
                        || remote.allowed(id, &to.bucket).is_some_and(|known| known.deletes),
                });
                config.allowed.sort_by(|a, b| (&a.bucket, &a.to).cmp(&(&b.bucket, &b.to)));
            }
            if config == remote.config {
                return Ok(wire::Updated::default());
            }
            let Target { name, config: expected, secret } = remote.stored().clone();
            let config = self.new_remote(config, secret)?.stored().config.clone();
            match self
                .running()?
                .propose_system(SystemCommand::ChangeRemote { name, expected, config })
                .await
                .map_err(failed)?
            {
                Ok(_) => return Ok(wire::Updated { changed: true, warnings: Vec::new() }),
                Err(Refusal::Conflict) => {}
                Err(refusal) => return Err(failed(object_error(refusal))),
            }
        }
        Err(Status::aborted("other commands are changing the remote; run this one again"))
    }
}
