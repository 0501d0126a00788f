//! Length limits of the strings in commands of group 0, checked before a command is proposed.
//!
//! Apply refuses a name that cannot be the key of a row, but a replica of an older release panics on it. So such a
//! command must not reach the log. Commands of other groups have only typed keys, which are short.

use super::SystemCommand;
use ashlar_placement::{ClusterMap, Labels};

/// The longest name of a user, access key, policy or setting: with the byte before it, it is the key of a row.
pub const NAME_LEN_MAX: usize = ashlar_kv::KEY_LEN_MAX - 1;
/// The longest document or other value. The largest that S3 allows, 1,000 lifecycle rules, fits.
pub const TEXT_LEN_MAX: usize = 8 << 20;
/// Addresses and labels: they are in the cluster map, which every change of it carries whole.
const ADDRESS_LEN_MAX: usize = 1024;

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the {what} has {len} bytes; the limit is {max}")]
pub struct TooLong {
    pub what: &'static str,
    pub len: usize,
    pub max: usize,
}

impl TooLong {
    pub fn check(what: &'static str, text: &str, max: usize) -> Result<(), Self> {
        if text.len() > max { Err(Self { what, len: text.len(), max }) } else { Ok(()) }
    }
}

impl SystemCommand {
    pub fn check_lengths(&self) -> Result<(), TooLong> {
        let name = |what, text: &str| TooLong::check(what, text, NAME_LEN_MAX);
        let text = |what, text: &str| TooLong::check(what, text, TEXT_LEN_MAX);
        let names_of = |user: &ashlar_types::service::User| {
            name("user id", &user.id)?;
            text("display name", &user.display_name)?;
            text("email address", &user.email)
        };
        match self {
            Self::Form { map } => check_nodes(map),
            // A map that is stored already must stay changeable. Addresses and labels are checked where they enter.
            Self::UpdateMap { .. }
            | Self::ChangeMap(_)
            | Self::ListRecovered { .. }
            | Self::PutJoinToken { .. }
            | Self::ActivateBucket { .. }
            | Self::RemoveBucket { .. }
            | Self::AbandonBucket { .. }
            | Self::SetETagPolicy { .. } => Ok(()),
            // Every release that knows it refuses long names when it applies it.
            Self::Rights(_)
            | Self::PutTarget { .. }
            | Self::DeleteTarget { .. }
            | Self::PutRemote { .. }
            | Self::DeleteRemote { .. }
            | Self::ChangeRemote { .. }
            | Self::ReplaceRemote { .. }
            | Self::AddUsage(..)
            | Self::History { .. }
            | Self::Site(_) => Ok(()),
            Self::Following { command, .. } => command.check_lengths(),
            Self::JoinNode(join) => check_node(&join.rpc, &join.s3, &join.labels),
            Self::ReserveBucket { name: _, owner, location, group: _, documents } => {
                name("user id", owner)?;
                name("location", location)?;
                documents.values().try_for_each(|document| text("document", document))
            }
            Self::PutAccessKey { id, secret, user } => {
                name("access key", id)?;
                name("secret key", secret)?;
                name("user id", user)
            }
            Self::CreateUser { user, access_key, secret, restore: _ }
            | Self::AddAccessKey { user, access_key, secret } => {
                name("access key", access_key)?;
                name("secret key", secret)?;
                names_of(user)
            }
            Self::DeleteAccessKey { id } | Self::RemoveAccessKey { id } => name("access key", id),
            Self::SetBucketDocument { bucket: _, name: kind, document } => {
                name("document name", kind)?;
                text("document", document.as_deref().unwrap_or_default())
            }
            Self::ReplaceBucketDocument { bucket: _, name: kind, expected, document } => {
                name("document name", kind)?;
                text("document", expected)?;
                text("document", document)
            }
            Self::PutUser { user } | Self::RestoreUser { user } => names_of(user),
            Self::DeleteUser { id } => name("user id", id),
            Self::PutPolicy { name: policy, text: document } => {
                name("policy name", policy)?;
                text("policy", document)
            }
            Self::DeletePolicy { name: policy } | Self::RemovePolicy { name: policy } => {
                name("policy name", policy)
            }
            Self::SetUserPolicies { user, policies } => {
                name("user id", user)?;
                policies.iter().try_for_each(|policy| name("policy name", policy))
            }
            Self::AttachPolicy { user, policy } | Self::DetachPolicy { user, policy } => {
                name("user id", user)?;
                name("policy name", policy)
            }
            Self::PutSetting { name: setting, value } => {
                name("setting name", setting)?;
                name("setting", value.as_deref().unwrap_or_default())
            }
        }
    }
}

fn check_nodes(map: &ClusterMap) -> Result<(), TooLong> {
    map.nodes.values().try_for_each(|node| check_node(&node.rpc, &node.s3, &node.labels))
}

fn check_node(rpc: &str, s3: &str, labels: &Labels) -> Result<(), TooLong> {
    TooLong::check("RPC address", rpc, ADDRESS_LEN_MAX)?;
    TooLong::check("S3 address", s3, ADDRESS_LEN_MAX)?;
    TooLong::check("rack label", &labels.rack, ADDRESS_LEN_MAX)?;
    TooLong::check("zone label", &labels.zone, ADDRESS_LEN_MAX)
}
