//! The rights that a read of a bucket's past needs besides those of the same read in the present.
//!
//! It needs [`HISTORY`], on the bucket or on the object. The past consists of earlier versions, so a Deny of the action for
//! versions applies too.

use super::{Request, RequestContext};
use crate::{
    action::{Action, HISTORY, Level},
    policy::{Known, Policy, Question, Verdict},
};
use ashlar_types::VersionInfo;

/// Which state of a bucket a request is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum View {
    Present,
    Past,
    /// The past of a deleted bucket, whose name may be another tenant's by now.
    Deleted,
}

impl Request<'_> {
    pub(crate) fn reads_past(&self) -> bool {
        self.bucket.is_some_and(|bucket| bucket.view != View::Present)
    }

    /// Whether the user's policies allow nothing here, because they may mean a later bucket of the same name.
    pub(crate) fn is_stranger_to_deleted(&self) -> bool {
        self.bucket.is_some_and(|bucket| bucket.view == View::Deleted) && !self.owns_bucket()
    }

    /// Whether an action that is allowed in the present is also allowed in the past.
    pub(crate) fn past_verdict(
        &self,
        action: Action,
        resource: &str,
        object: Option<&VersionInfo>,
        prefix: Option<&str>,
    ) -> Verdict {
        let context = RequestContext { request: self, action, object, prefix };
        let of_bucket = Request { key: None, ..*self }.resource();
        let questions = [resource, &of_bucket]
            .map(|resource| Question { action: HISTORY, ..self.question(&context, resource) });
        let [user, bucket, limits] = {
            let [first, second] = questions.each_ref().map(|question| self.verdicts_on(action, question));
            [0, 1, 2].map(|at| first[at].and(second[at]))
        };
        let names = |policy: &Policy| questions.iter().any(|question| policy.allows_by_name(question));
        // An owner's policies replace the rights of ownership, so they have to cover the action.
        let is_owner = self.owns_bucket() && !self.identity.scope.restricted;
        let is_granted = is_owner && self.has_default_rights()
            || user.allowed == Known::Yes && (is_owner || self.policies.iter().any(|policy| names(policy)))
            || bucket.allowed == Known::Yes
                && self.bucket.and_then(|bucket| bucket.settings.policy()?.ok()).is_some_and(names);
        let of_versions = version_actions(action)
            .flat_map(|action| self.verdicts(&RequestContext { action, ..context }, resource));
        Verdict {
            denied: of_versions.fold(user.and(bucket).and(limits), Verdict::and).denied,
            allowed: (is_granted && self.limits.iter().all(|limit| names(limit))).into(),
        }
    }
}

/// The actions whose Deny also applies to `action` in the past.
pub(crate) fn version_actions(action: Action) -> impl Iterator<Item = Action> {
    use Action::*;
    let pairs = [
        (ListBucket, ListBucketVersions),
        (GetObjectAcl, GetObjectVersionAcl),
        (GetObjectAttributes, GetObjectVersionAttributes),
        (GetObjectTagging, GetObjectVersionTagging),
    ];
    let own = pairs.into_iter().filter(move |(plain, _)| *plain == action).map(|(_, of_version)| of_version);
    own.chain((action.level() == Level::Object).then_some(GetObjectVersion))
}
