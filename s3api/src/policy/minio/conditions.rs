//! Translates the conditions of a MinIO statement for one action.
//!
//! A condition without an equivalent here drops its Allow, and is removed from a Deny.

use super::actions::OBJECT_ACLS;
use crate::{
    action::Action,
    condition_key::{ConditionKey, Named},
    policy::{
        Context, Known, Values,
        condition::Condition,
        document::{Many, Scalar},
        pattern::Variables,
    },
};
use ashlar_types::limits::PAGE_MAX;
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

/// Values by operator and key.
pub(super) type Conditions = BTreeMap<String, BTreeMap<String, Value>>;

/// The use of a condition.
#[derive(Clone, Copy)]
pub(super) struct Usage {
    pub(super) action: Action,
    pub(super) allows: bool,
    /// The values that `aws:principaltype` has at MinIO for the credentials under the policy.
    pub(super) principal_types: &'static [&'static str],
}

enum Meaning {
    Constant(bool),
    /// The same condition, which has this result for a request without the key.
    IfAbsent(bool),
    /// The same condition, which refuses some requests that MinIO serves.
    Stricter,
    Inexpressible,
}

/// A request in which one key has a value.
struct Only<'a>(&'a str, &'a str);

impl Context for Only<'_> {
    fn values(&self, key: &str) -> Values<'_> {
        if key.eq_ignore_ascii_case(self.0) { Values::Are(vec![self.1.into()]) } else { Values::Absent }
    }
}

impl Usage {
    /// `None`: the statement does not apply to the action. `losses` gets the reasons for which rights are lost.
    pub(super) fn translate(
        self,
        given: &Conditions,
        losses: &mut BTreeSet<String>,
    ) -> Result<Option<Conditions>, String> {
        let (mut kept, mut applies) = (Conditions::new(), true);
        let mut keep = |operator: &str, key: &str, values: &Value| match kept
            .entry(operator.to_owned())
            .or_default()
            .insert(key.to_owned(), values.clone())
        {
            Some(other) if other != *values => Err(format!("its conditions on {key} cannot be combined")),
            _ => Ok(()),
        };
        for (operator, keys) in given {
            let operator = operator_here(operator);
            for (given_key, values) in keys {
                let key = self.key_here(given_key);
                let texts = Many::<Scalar>::deserialize(values).map_err(|error| error.to_string())?;
                let texts = texts.0.into_iter().map(|text| text.0).collect();
                let condition = Condition::parse(&operator, &key, texts, Variables::Filled)?;
                match self.meaning(&operator, &condition)? {
                    Meaning::Constant(holds) => applies &= holds,
                    Meaning::IfAbsent(holds) if holds == condition.holds_without_values() => {
                        keep(&operator, &key, values)?
                    }
                    Meaning::IfAbsent(true) => keep(&format!("{operator}IfExists"), &key, values)?,
                    Meaning::IfAbsent(false) => {
                        keep(&operator, &key, values)?;
                        keep("Null", &key, &json!([false]))?;
                    }
                    Meaning::Stricter => {
                        keep(&operator, &key, values)?;
                        losses.insert(format!(
                            "{given_key} has a value in more requests here, which can refuse"
                        ));
                    }
                    Meaning::Inexpressible => {
                        applies &= !self.allows;
                        let result = if self.allows { "no longer allows" } else { "always denies" };
                        losses.insert(format!("{given_key} has other values here, so a statement {result}"));
                    }
                }
            }
        }
        Ok(applies.then_some(kept))
    }

    /// MinIO fills the keys for both kinds of tags alike: from the request if it writes tags, else from the object.
    fn key_here(self, key: &str) -> String {
        const EXISTING: &str = "s3:ExistingObjectTag/";
        const REQUESTED: &str = "s3:RequestObjectTag/";
        if ConditionKey::RequestObjectTagKeys.is_of(self.action) {
            key.replacen(EXISTING, REQUESTED, 1)
        } else {
            key.replacen(REQUESTED, EXISTING, 1)
        }
    }

    fn meaning(self, operator: &str, condition: &Condition) -> Result<Meaning, String> {
        use ConditionKey::*;
        let name = &condition.name;
        let Named::Key(key) = ConditionKey::parse(name) else {
            return Err(format!("the condition key {name} never has a value here"));
        };
        let holds = |value: &str| condition.holds(&Only(name, value)) == Known::Yes;
        // MinIO gives these keys an empty value where a request has none.
        let is_never_absent = matches!(key, Referer | UserAgent | VersionId);
        let if_absent = if is_never_absent {
            holds("")
        } else {
            condition.holds_without_values() && !matches!(operator, "NumericNotEquals" | "DateNotEquals")
        };
        let ignores_tags = OBJECT_ACLS.contains(&self.action)
            || matches!(self.action, Action::GetObjectAttributes | Action::GetObjectVersionAttributes);
        let with_default = |value: &str| match holds(value) {
            here if here == if_absent => Meaning::IfAbsent(if_absent),
            here if here == self.allows => Meaning::Inexpressible,
            _ => Meaning::Stricter,
        };
        Ok(if operator.contains("Binary") || self.has_other_value(&key) {
            Meaning::Inexpressible
        } else if key == PrincipalType {
            match self.principal_types.iter().filter(|value| holds(value)).count() {
                0 => Meaning::Constant(false),
                count if count == self.principal_types.len() => Meaning::Constant(true),
                _ => Meaning::Inexpressible,
            }
        } else if !key.is_of(self.action)
            || key == RemainingRetentionDays
            || is_never_absent && operator == "Null"
            || ignores_tags && matches!(key, ExistingObjectTag(_))
        {
            Meaning::Constant(if_absent)
        } else if key == MaxKeys {
            with_default(&PAGE_MAX.to_string())
        } else if key == SignatureAge {
            with_default("0")
        } else {
            Meaning::IfAbsent(if_absent)
        })
    }

    /// Whether an ordinary request for the action gives the key a value at MinIO that it does not have here.
    #[allow(clippy::wildcard_enum_match_arm, reason = "all other keys have the same values")]
    fn has_other_value(self, key: &ConditionKey) -> bool {
        use Action::*;
        let actions: &[Action] = match key {
            ConditionKey::Prefix | ConditionKey::Delimiter => {
                &[ListBucketMultipartUploads, ListenBucketNotification]
            }
            ConditionKey::VersionId => &[
                PutObject,
                GetObjectRetention,
                PutObjectRetention,
                GetObjectLegalHold,
                PutObjectLegalHold,
                BypassGovernanceRetention,
                RestoreObject,
            ],
            ConditionKey::RemainingRetentionDays => &[PutObjectRetention, BypassGovernanceRetention],
            ConditionKey::RequestObjectTagKeys => &[
                GetObject,
                GetObjectVersion,
                GetObjectTagging,
                GetObjectVersionTagging,
                DeleteObjectTagging,
                DeleteObjectVersionTagging,
            ],
            ConditionKey::ContentSha256 => {
                &[GetBucketObjectLockConfiguration, PutBucketObjectLockConfiguration]
            }
            ConditionKey::Header(name) if name.ends_with("customer-algorithm") => {
                &[GetObject, GetObjectVersion, PutObjectRetention, PutObjectLegalHold]
            }
            ConditionKey::Header(name) if name.contains("encryption") => {
                &[PutObjectRetention, PutObjectLegalHold]
            }
            ConditionKey::Header(name) if name.contains("object-lock") => &[BypassGovernanceRetention],
            _ => &[],
        };
        // A replica must not get around a condition on the object that it writes.
        let is_of_replica = matches!(self.action, ReplicateObject | ReplicateTags)
            && key.is_of(PutObject)
            && !key.is_of(self.action);
        is_of_replica || actions.contains(&self.action)
    }
}

/// MinIO negates the result for all values, and Ashlar the test of each value.
fn operator_here(operator: &str) -> String {
    match operator.split_once(':').filter(|(_, name)| name.contains("Not")) {
        Some(("ForAllValues", name)) => format!("ForAnyValue:{name}"),
        Some(("ForAnyValue", name)) => format!("ForAllValues:{name}"),
        _ => operator.to_owned(),
    }
}
