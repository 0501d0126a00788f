//! Policies: who may do what, as operators and bucket owners write it in JSON
//! (<https://docs.aws.amazon.com/IAM/latest/UserGuide/reference_policies_grammar.html>).
//!
//! Owns the grammar and the one evaluator for policies of buckets and of users. Pure: what a request is, a
//! [`Context`] tells. Decides nothing alone: `access` joins the verdicts with ownership and ACLs.
//! Invariants:
//!  - what is not understood is refused when it is put, unless it can only be an Allow that matches nothing;
//!  - a verdict says "unknown" rather than guess where it hangs on what has not been read yet.

mod condition;
mod document;
pub mod minio;
pub(crate) mod narrowed;
mod objection;
mod pattern;
mod principal;

#[cfg(test)]
mod second_evaluator;

pub use document::PolicyError;
pub use principal::Principal;

use crate::{
    action::{Action, FAN_OUT, HISTORY},
    admin_action,
};
use ashlar_proto::admin::Method;
use condition::Condition;
use pattern::{Case, Pattern};
use principal::Principals;
use std::{borrow::Cow, collections::BTreeSet, sync::Arc};

pub use crate::table::POLICY_LEN_MAX;

/// Whose policy it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PolicyOf<'a> {
    /// Statements name principals, and resources of this bucket only.
    Bucket(&'a str),
    /// Statements name no principals: they apply to the policy's holder.
    User,
}

#[derive(Clone, Debug)]
pub struct Policy {
    statements: Vec<Statement>,
}

#[derive(Clone, Debug)]
struct Statement {
    sid: Option<String>,
    /// Why some of its actions and resources match nothing here. Releases below feature level 5 cannot read these.
    foreign: Vec<Foreign>,
    effect: Effect,
    /// `None` in policies of users.
    principals: Option<Principals>,
    actions: Patterns,
    resources: Patterns,
    conditions: Vec<Condition>,
}

#[derive(Clone, Debug)]
struct Foreign {
    why: String,
    /// It stands in `NotAction` or `NotResource`.
    is_exception: bool,
    /// It belongs to another service, and so is no misspelling.
    is_of_other_service: bool,
}

/// A statement whose actions and resources match a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Matched {
    /// From 1 on.
    pub statement: usize,
    pub sid: Option<String>,
    pub denies: bool,
    pub applies: Known,
    /// The keys of the conditions that do not hold, or not for certain.
    pub open_conditions: Vec<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Deserialize)]
enum Effect {
    Allow,
    Deny,
}

/// `Action` and `NotAction`, `Resource` and `NotResource`.
#[derive(Clone, Debug)]
enum Patterns {
    AnyOf(Vec<Pattern>),
    NoneOf(Vec<Pattern>),
}

/// A request, as far as policies care.
pub struct Question<'a> {
    pub principal: Principal<'a>,
    /// `s3:GetObject`.
    pub action: &'a str,
    /// `arn:aws:s3:::bucket/key`.
    pub resource: &'a str,
    pub context: &'a dyn Context,
}

/// Condition keys of a request. Only the server fills them: a header of a client's choosing is never one.
pub trait Context {
    /// `key` is in lower case.
    fn values(&self, key: &str) -> Values<'_>;
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Values<'a> {
    Absent,
    /// It hangs on something that was not read yet.
    Unknown,
    Are(Vec<Cow<'a, str>>),
    /// The key has these values, at least one, and further ones that are not known.
    Include(Vec<Cow<'a, str>>),
}

/// Truth, as far as it is known.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Known {
    No,
    Unknown,
    Yes,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Verdict {
    pub denied: Known,
    pub allowed: Known,
}

impl Verdict {
    /// Of no policy at all.
    pub const SILENT: Self = Self { denied: Known::No, allowed: Known::No };

    /// Of several policies together.
    #[must_use]
    pub fn and(self, other: Self) -> Self {
        Self { denied: self.denied.max(other.denied), allowed: self.allowed.max(other.allowed) }
    }

    /// Of policies of which one has to allow a request.
    pub fn of_any(policies: &[Arc<Policy>], question: &Question<'_>) -> Self {
        policies.iter().fold(Self::SILENT, |verdict, policy| verdict.and(policy.evaluate(question)))
    }

    /// Of policies of which each has to allow a request.
    pub fn of_limits(limits: &[Arc<Policy>], question: &Question<'_>) -> Self {
        limits.iter().fold(Self { denied: Known::No, allowed: Known::Yes }, |verdict, policy| {
            let own = policy.evaluate(question);
            Self { denied: verdict.denied.max(own.denied), allowed: verdict.allowed.min(own.allowed) }
        })
    }

    /// Whether it is allowed and not denied.
    pub fn permits(self) -> Known {
        self.allowed.min(!self.denied)
    }
}

impl Known {
    /// Whether one of them is true.
    fn any(truths: impl Iterator<Item = Self>) -> Self {
        let mut any = Self::No;
        for truth in truths {
            any = any.max(truth);
            if any == Self::Yes {
                break;
            }
        }
        any
    }
}

impl std::ops::Not for Known {
    type Output = Self;

    fn not(self) -> Self {
        match self {
            Self::No => Self::Yes,
            Self::Unknown => Self::Unknown,
            Self::Yes => Self::No,
        }
    }
}

impl From<bool> for Known {
    fn from(truth: bool) -> Self {
        if truth { Self::Yes } else { Self::No }
    }
}

/// Whether a policy's text names `s3:ListenBucketNotification`, which builds below feature level 5 cannot read.
pub fn names_listening(text: &str) -> bool {
    text.to_ascii_lowercase().contains("\"s3:listen")
}

impl Policy {
    /// A policy that is put now. Refuses what would not be enforced.
    pub fn accept(text: &str, of: PolicyOf<'_>) -> Result<Self, PolicyError> {
        Self::review(text, of).map(|(policy, _)| policy)
    }

    /// `accept`, with warnings about the parts that have no effect here. An error lists all problems.
    pub fn review(text: &str, of: PolicyOf<'_>) -> Result<(Self, Vec<String>), PolicyError> {
        document::review(text, of)
    }

    /// Whether some of its actions or resources match nothing here.
    pub fn has_foreign_elements(&self) -> bool {
        self.statements.iter().any(|statement| !statement.foreign.is_empty())
    }

    /// The statements that are about the request, whether or not their conditions hold.
    pub fn matching(&self, question: &Question<'_>) -> Vec<Matched> {
        let meant =
            (1..).zip(&self.statements).filter(|(_, statement)| statement.is_about(question) != Known::No);
        let matched = meant.map(|(number, statement)| {
            let open = statement
                .conditions
                .iter()
                .filter(|condition| condition.holds(question.context) != Known::Yes);
            Matched {
                statement: number,
                sid: statement.sid.clone(),
                denies: statement.effect == Effect::Deny,
                applies: statement.applies(question),
                open_conditions: open.map(|condition| condition.name.clone()).collect(),
            }
        });
        matched.collect()
    }

    /// A policy that was kept before.
    pub fn parse(text: &str, of: PolicyOf<'_>) -> Result<Self, PolicyError> {
        document::parse(text, of)
    }

    pub fn evaluate(&self, question: &Question<'_>) -> Verdict {
        self.statements.iter().fold(Verdict::SILENT, |verdict, statement| {
            let applies = statement.applies(question);
            verdict.and(match statement.effect {
                Effect::Allow => Verdict { allowed: applies, ..Verdict::SILENT },
                Effect::Deny => Verdict { denied: applies, ..Verdict::SILENT },
            })
        })
    }

    /// Whether an Allow applies that spells the action out, without a wildcard.
    pub(crate) fn allows_by_name(&self, question: &Question<'_>) -> bool {
        self.statements.iter().any(|statement| {
            statement.effect == Effect::Allow
                && statement.names(question.action)
                && statement.applies(question) == Known::Yes
        })
    }

    /// Whether a Deny may apply to a resource that begins with the question's.
    pub(crate) fn may_deny_below(&self, question: &Question<'_>) -> bool {
        let Question { resource, context, .. } = *question;
        self.statements.iter().any(|statement| {
            statement.effect == Effect::Deny
                && statement.is_about_action(question) != Known::No
                && statement.conditions.iter().all(|condition| condition.holds(context) != Known::No)
                && match &statement.resources {
                    Patterns::AnyOf(patterns) => {
                        patterns.iter().any(|it| it.matches_some_below(resource, context))
                    }
                    Patterns::NoneOf(patterns) => {
                        !patterns.iter().any(|it| it.matches_all_below(resource, context))
                    }
                }
        })
    }

    pub(crate) fn without_allows(mut self) -> Self {
        self.statements.retain(|statement| statement.effect == Effect::Deny);
        self
    }

    /// Whether it is about actions of administration, which older builds cannot read.
    pub fn names_administration(&self) -> bool {
        self.statements
            .iter()
            .flat_map(|statement| statement.actions.all())
            .any(Pattern::is_of_administration)
    }

    /// Whether a pattern matches [`FAN_OUT`] and no older action. Older builds would refuse or ignore it.
    pub fn names_fan_out(&self) -> bool {
        self.names_new(FAN_OUT)
    }

    /// The same for [`HISTORY`].
    pub fn names_history(&self) -> bool {
        self.names_new(HISTORY)
    }

    fn names_new(&self, action: &str) -> bool {
        self.statements.iter().flat_map(|statement| statement.actions.all()).any(|pattern| {
            let fits = |name: &str| document::is_good_for(pattern, name, Case::Ignored);
            fits(action) && Action::names().all(|name| [FAN_OUT, HISTORY].contains(&name) || !fits(name))
        })
    }

    /// A method of a pattern that matches no known method. A build that has only the known ones cannot read the policy.
    pub fn method_beyond(&self, is_known: impl Fn(&Method) -> bool) -> Option<&'static Method> {
        let patterns = self.statements.iter().flat_map(|statement| statement.actions.all());
        let mut newer = patterns
            .filter(|pattern| pattern.is_of_administration() && !document::methods(pattern).any(&is_known));
        document::methods(newer.next()?).next()
    }

    /// Whether a condition depends on how a new object is encrypted, shared, stored, tagged or locked.
    pub(crate) fn asks_about_new_object(&self) -> bool {
        self.statements.iter().flat_map(|statement| &statement.conditions).any(Condition::is_about_new_object)
    }

    /// The ids of all users that it names, each once.
    pub fn users(&self) -> BTreeSet<&str> {
        let principals = self.statements.iter().filter_map(|statement| statement.principals.as_ref());
        principals.flat_map(Principals::users).collect()
    }

    /// Whether it allows something to people that nobody could name one by one
    /// (<https://docs.aws.amazon.com/AmazonS3/latest/userguide/access-control-block-public-access.html>).
    pub fn is_public(&self) -> bool {
        self.statements.iter().any(|statement| {
            statement.effect == Effect::Allow
                && statement.principals.as_ref().is_some_and(Principals::include_everybody)
                && !statement.conditions.iter().any(Condition::names_few)
        })
    }
}

impl Statement {
    fn names(&self, action: &str) -> bool {
        let is_name = |pattern: &Pattern| {
            !pattern.has_wildcards() && document::is_good_for(pattern, action, Case::Ignored)
        };
        matches!(&self.actions, Patterns::AnyOf(patterns) if patterns.iter().any(is_name))
    }

    fn applies(&self, question: &Question<'_>) -> Known {
        match self.is_about(question) {
            Known::No => Known::No,
            meant @ (Known::Unknown | Known::Yes) => self
                .conditions
                .iter()
                .map(|condition| condition.holds(question.context))
                .fold(meant, Known::min),
        }
    }

    fn is_about(&self, question: &Question<'_>) -> Known {
        let action = self.is_about_action(question);
        if action == Known::No {
            return Known::No;
        }
        action.min(self.resources.include(question.resource, Case::Counts, question.context))
    }

    fn is_about_action(&self, question: &Question<'_>) -> Known {
        if self.principals.as_ref().is_some_and(|principals| !principals.include(question.principal)) {
            return Known::No;
        }
        self.actions.include_action(question.action, question.context)
    }
}

impl Patterns {
    fn all(&self) -> &[Pattern] {
        let (Self::AnyOf(patterns) | Self::NoneOf(patterns)) = self;
        patterns
    }

    fn include_action(&self, action: &str, context: &dyn Context) -> Known {
        match self {
            _ if !admin_action::is_one(action) => self.include(action, Case::Ignored, context),
            Self::AnyOf(patterns) => {
                let named = patterns.iter().filter(|pattern| pattern.is_of_administration());
                Known::any(named.map(|pattern| pattern.matches(action, Case::Ignored, context)))
            }
            Self::NoneOf(_) => Known::No,
        }
    }

    fn include(&self, text: &str, case: Case, context: &dyn Context) -> Known {
        let any = |patterns: &[Pattern]| {
            Known::any(patterns.iter().map(|pattern| pattern.matches(text, case, context)))
        };
        match self {
            Self::AnyOf(patterns) => any(patterns),
            Self::NoneOf(patterns) => !any(patterns),
        }
    }
}
