//! Finds stored policies that decide differently than in older builds, or that would be refused if put today.
//!
//! Older builds allowed some requests by mistake, and policies stored by them remain in force with the
//! corrected meaning. An operator who upgrades needs to know what changes for users. So realistic matching
//! requests are generated for each statement and evaluated twice: by the old rules (`before`) and by
//! `access`. Pure.
//!
//! A changed decision is attributed to a statement that took part in it, then or now. The reason is found by
//! applying one correction at a time until the decision flips.

mod before;
mod example;
mod statement;

#[cfg(test)]
mod tests;

use crate::{
    action::Action,
    policy::{Policy, PolicyOf, narrowed::narrowed},
    settings::{Document, Ownership, POLICY, Settings, SettingsCache},
};
use ashlar_types::{
    BucketId, BucketName, ETagPolicy, GroupId, Revision, Timestamp,
    service::{BucketInfo, BucketSettings},
};
use example::{Effect, Example, KeyChange, Keys, Rules, Side, Statements};
use serde_json::{Value, json};
use statement::{Asker, Stated, document};
use std::{collections::BTreeMap, fmt, sync::Arc};

/// Policies that decide together.
#[derive(Clone, Copy, Debug)]
pub enum Policies<'a> {
    /// All that a user has.
    OfUser {
        user: &'a str,
        documents: &'a [&'a str],
    },
    OfBucket {
        bucket: &'a BucketName,
        owner: &'a str,
        document: &'a str,
    },
}

/// Whether requests may set ACLs that give something to others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Acls {
    Off,
    InForce,
}

impl<'a> Policies<'a> {
    /// `None`: the bucket has no policy.
    pub fn of_bucket(info: &'a BucketInfo, settings: &'a BucketSettings) -> Option<Self> {
        let document = settings.documents.get(POLICY)?;
        Some(Self::OfBucket { bucket: &info.name, owner: &info.owner, document })
    }
}

impl Acls {
    pub fn of(settings: &BucketSettings) -> Self {
        match settings.documents.get(Ownership::NAME).map(|text| Ownership::of_text(text)) {
            Some(Ok(Ownership::ObjectWriter | Ownership::BucketOwnerPreferred)) => Self::InForce,
            None | Some(Ok(Ownership::BucketOwnerEnforced) | Err(_)) => Self::Off,
        }
    }
}

/// Something that the author of a policy should know.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// The position of the policy among those that were given.
    pub policy: usize,
    /// The position of the statement in it, and its `Sid`. `None`: it is about the policy as a whole.
    pub statement: Option<usize>,
    pub sid: Option<String>,
    pub reason: Reason,
    /// A request whose outcome changed.
    pub example: Option<Change>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    pub request: String,
    pub was: Outcome,
}

/// Of a request, in older builds. It is the other one now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    Allowed,
    Denied,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reason {
    /// The text is that of [`Policy::accept`].
    Refused(String),
    /// This build cannot read what an older one took.
    Unreadable(String),
    /// It has another effect on replication, listeners or logins.
    Narrowed(String),
    VariablesArePlainText,
    /// S3 does not define the condition key for the action, so it has no value there.
    KeyHasNoValue {
        key: String,
        action: &'static str,
    },
    /// It had none in older builds.
    KeyHasValue {
        key: String,
    },
    KeyHasOtherValue {
        key: String,
    },
    /// Nobody but the owner of a bucket touches its policy by what that policy says.
    PolicyIsTheOwners,
    AlsoNeeds {
        action: &'static str,
    },
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Refused(why) => write!(f, "It would be rejected if it were put today: {why}"),
            Self::Narrowed(why) => f.write_str(why),
            Self::Unreadable(why) => {
                write!(f, "It cannot be parsed, so every request that it might apply to is denied: {why}")
            }
            Self::VariablesArePlainText => f.write_str(
                "Variables such as ${aws:username} are plain text without \"Version\": \"2012-10-17\"",
            ),
            Self::KeyHasNoValue { key, action } => {
                write!(
                    f,
                    "S3 does not define {key} for {action}, so the key never has a value in such a request"
                )
            }
            Self::KeyHasValue { key } => write!(f, "{key} is enforced; older builds had no value for it"),
            Self::KeyHasOtherValue { key } => write!(f, "{key} has a different value than in older builds"),
            Self::PolicyIsTheOwners => f.write_str(
                "A bucket policy cannot allow anyone but the bucket's owner to read, replace or delete \
                     it",
            ),
            Self::AlsoNeeds { action } => write!(f, "Such a request needs {action} as well"),
        }
    }
}

impl Reason {
    /// Whether `told` covers this reason: each is reported once per statement, whatever the action.
    fn is_told_by(&self, told: &Self) -> bool {
        match (self, told) {
            (Self::KeyHasNoValue { key, .. }, Self::KeyHasNoValue { key: told, .. }) => key == told,
            (reason, told) => reason == told,
        }
    }
}

/// The changes for replication, listeners and logins, for which there are no example requests.
pub fn check_indirect(policies: Policies<'_>) -> Vec<Finding> {
    let (documents, of) = match &policies {
        Policies::OfUser { documents, .. } => (*documents, PolicyOf::User),
        Policies::OfBucket { bucket, document, .. } => {
            (std::slice::from_ref(document), PolicyOf::Bucket(bucket.as_str()))
        }
    };
    let parsed: Result<Vec<_>, _> = documents.iter().map(|text| Policy::parse(text, of)).collect();
    let found = narrowed(&parsed.unwrap_or_default(), of != PolicyOf::User).into_iter();
    found
        .map(|(policy, at, sid, why)| Finding {
            policy,
            statement: Some(at),
            sid,
            reason: Reason::Narrowed(why),
            example: None,
        })
        .collect()
}

/// The refusals and the changes for plain requests, by policy and statement.
pub fn check(policies: Policies<'_>, acls: Acls) -> Vec<Finding> {
    let (documents, of, asker) = match policies {
        Policies::OfUser { user, documents } => {
            let owner = if user == "olivia" { "oscar" } else { "olivia" };
            (documents.to_vec(), PolicyOf::User, Asker { user, owner, bucket: None, acls })
        }
        Policies::OfBucket { bucket, owner, document } => {
            let user = if owner == "ann" { "bob" } else { "ann" };
            let asker = Asker { user, owner, bucket: Some(bucket), acls };
            (vec![document], PolicyOf::Bucket(bucket.as_str()), asker)
        }
    };
    let mut findings = Vec::new();
    let mut statements = Vec::new();
    for (policy, text) in documents.into_iter().enumerate() {
        findings.extend(refusals(policy, text, of));
        let Ok(json) = serde_json::from_str::<Value>(text) else { continue };
        for (statement, one) in each_statement(&json).into_iter().enumerate() {
            statements.extend(Stated::read((policy, statement), json.get("Version"), one, of, &asker));
        }
    }
    if !findings.iter().any(|finding| matches!(finding.reason, Reason::Unreadable(_))) {
        findings.extend(changes(&statements, &asker));
    }
    findings.sort_by_key(|finding| (finding.policy, finding.statement));
    findings
}

fn each_statement(document: &Value) -> Vec<&Value> {
    match document.get("Statement") {
        Some(Value::Array(statements)) => statements.iter().collect(),
        statement => statement.into_iter().collect(),
    }
}

fn sid(statement: &Value) -> Option<String> {
    statement.get("Sid").and_then(Value::as_str).filter(|sid| !sid.is_empty()).map(str::to_owned)
}

/// What would be refused today: each statement by itself, or else the whole.
fn refusals(policy: usize, text: &str, of: PolicyOf<'_>) -> Vec<Finding> {
    let whole = |reason| Finding { policy, statement: None, sid: None, reason, example: None };
    if let Err(error) = Policy::parse(text, of) {
        return vec![whole(Reason::Unreadable(error.to_string()))];
    }
    let Err(error) = Policy::accept(text, of) else { return Vec::new() };
    let json = serde_json::from_str(text).unwrap_or(Value::Null);
    let alone = each_statement(&json).into_iter().enumerate().filter_map(|(at, statement)| {
        let mut unnamed = statement.clone();
        // The statement's name is reported separately from the reason.
        unnamed.as_object_mut()?.remove("Sid");
        let error = Policy::accept(&document(json.get("Version"), &unnamed), of).err()?;
        let reason = Reason::Refused(error.to_string());
        Some(Finding { policy, statement: Some(at), sid: sid(statement), reason, example: None })
    });
    let alone: Vec<Finding> = alone.collect();
    if alone.is_empty() { vec![whole(Reason::Refused(error.to_string()))] } else { alone }
}

/// The first request of each statement and reason whose outcome changed.
fn changes(statements: &[Stated], asker: &Asker<'_>) -> Vec<Finding> {
    let side = |effect| Side::of(effect, statements.iter().filter(|stated| stated.effect == effect), asker);
    let judge = Judge { allows: side(Effect::Allow), denies: side(Effect::Deny), asker };
    let mut findings: Vec<Finding> = Vec::new();
    for stated in statements {
        let first = findings.len();
        for example in stated.examples(&Asker { user: &stated.user, ..*asker }) {
            let Some((reason, was)) = judge.change(stated, &example) else { continue };
            if findings[first..].iter().any(|finding| reason.is_told_by(&finding.reason)) {
                continue;
            }
            findings.push(Finding {
                policy: stated.policy,
                statement: Some(stated.statement),
                sid: sid(&stated.json),
                reason,
                example: Some(Change { request: example.to_string(), was }),
            });
        }
    }
    findings
}

impl Side {
    fn of<'a>(effect: Effect, statements: impl Iterator<Item = &'a Stated>, asker: &Asker<'_>) -> Self {
        let statements: Vec<&Stated> = statements.collect();
        let now: Vec<_> = statements.iter().map(|stated| Arc::clone(&stated.now)).collect();
        // A Deny is seen where all else is allowed.
        let all = r#"{"Statement":{"Effect":"Allow","Action":"s3:*","Resource":"*"}}"#;
        let all = (effect == Effect::Deny).then(|| Policy::parse(all, PolicyOf::User).ok()).flatten();
        let mut of_user: Vec<_> = all.into_iter().map(Arc::new).collect();
        let mut documents = BTreeMap::new();
        if asker.bucket.is_none() {
            of_user.extend(now.iter().cloned());
        } else if !statements.is_empty() {
            let version = statements.iter().find_map(|stated| stated.version.clone());
            let mut document =
                json!({ "Statement": statements.iter().map(|stated| &stated.json).collect::<Vec<_>>() });
            if let (Some(version), Some(fields)) = (version, document.as_object_mut()) {
                fields.insert("Version".to_owned(), version);
            }
            documents.insert(POLICY.to_owned(), document.to_string());
        }
        Self {
            effect,
            before: statements.iter().map(|stated| Arc::clone(&stated.before)).collect(),
            now,
            rules: Rules { of_user, of_bucket: Arc::new(settings(asker, documents)) },
        }
    }
}

fn settings(asker: &Asker<'_>, documents: BTreeMap<String, String>) -> Settings {
    let info = BucketInfo {
        id: BucketId(1),
        name: asker.bucket.cloned().unwrap_or_else(|| BucketName::parse("photos").expect("a good name")),
        owner: asker.owner.to_owned(),
        created: Timestamp(0),
        location: String::new(),
        group: GroupId(1),
        etags: ETagPolicy::default(),
        settings: Revision(1),
        past: None,
    };
    // What ACLs grant is another matter.
    let kept = BucketSettings { revision: Revision(1), documents };
    SettingsCache::new(Ownership::BucketOwnerEnforced).read(&info, kept)
}

/// Both decisions about a request.
struct Judge<'a> {
    allows: Side,
    denies: Side,
    asker: &'a Asker<'a>,
}

impl Judge<'_> {
    /// Why the outcome of a request changed, and what it was, if it did by this statement.
    fn change(&self, stated: &Stated, example: &Example) -> Option<(Reason, Outcome)> {
        let allowed = example.meets(&self.allows, Statements::AsBefore, Keys::Before);
        let denied = example.meets(&self.denies, Statements::AsBefore, Keys::Before);
        // What a bucket's policy denies may be allowed by policies of users, and the other way round.
        let allowed_elsewhere =
            stated.effect == Effect::Deny && (self.asker.bucket.is_some() || self.allows.before.is_empty());
        let was_allowed = (allowed || allowed_elsewhere) && !denied;
        let (side, did) = match stated.effect {
            Effect::Allow => (&self.allows, allowed),
            Effect::Deny => (&self.denies, denied),
        };
        let missing = example.missing(&side.rules);
        let does = missing.is_none() == (side.effect == Effect::Allow);
        if did == does {
            return None;
        }
        let other = match stated.effect {
            Effect::Allow => &self.denies,
            Effect::Deny => &self.allows,
        };
        let other_lets =
            (stated.effect == Effect::Deny && allowed_elsewhere) || example.missing(&other.rules).is_none();
        let is_allowed = other_lets && missing.is_none();
        let takes_part = if did {
            example.is_met_by(&side.rules, &stated.before, None, Keys::Before)
        } else {
            example.is_met_by(&side.rules, &stated.now, missing, Keys::Now)
        };
        if was_allowed == is_allowed || !takes_part {
            return None;
        }
        let was = if was_allowed { Outcome::Allowed } else { Outcome::Denied };
        Some((reason(stated, example, side, did, missing), was))
    }
}

/// Corrects one thing after the other until the decision turns.
fn reason(stated: &Stated, example: &Example, side: &Side, did: bool, missing: Option<Action>) -> Reason {
    if example.meets(side, Statements::AsNow, Keys::Before) != did {
        return Reason::VariablesArePlainText;
    }
    if example.meets(side, Statements::AsNow, Keys::Now) != did {
        let changed = stated.keys().into_iter().find_map(|key| {
            let change = example.change_of(&side.rules, &key.to_ascii_lowercase())?;
            Some(match change {
                KeyChange::Lost(action) => Reason::KeyHasNoValue { key, action: action.name() },
                KeyChange::Gained => Reason::KeyHasValue { key },
                KeyChange::Differs => Reason::KeyHasOtherValue { key },
            })
        });
        if let Some(reason) = changed {
            return reason;
        }
    }
    match missing {
        Some(action) if example.may_act(&side.rules) => Reason::AlsoNeeds { action: action.name() },
        _ => Reason::PolicyIsTheOwners,
    }
}
