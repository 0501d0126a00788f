//! Groups of users, service accounts, identity providers and the state of users and keys: their rows, the commands
//! that change them, and the questions about them. None exists below feature level 5.

use crate::encoding::Row;
use ashlar_types::{
    BucketId, Revision, Timestamp,
    identity::Login,
    service::{PolicyDocument, User},
};
use serde::{Deserialize, Serialize};
use std::fmt;

/// Of one user, not counting expired ones.
pub const SERVICE_ACCOUNTS_MAX: usize = 1000;
/// Of one user. Every request reads them all.
pub const GROUPS_MAX: usize = 100;

/// Text that `Debug` does not show. The audit log omits fields named `secret`.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Secret(pub String);

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret(..)")
    }
}

/// An extension field of a user's row. It is absent where it has the default value.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct UserState {
    pub disabled: bool,
    /// The user has no default rights.
    pub restricted: bool,
    pub groups: Vec<String>,
    /// Sessions that carry a lower number are revoked.
    pub sessions_from: u64,
    /// Set for external users.
    pub provider: Option<String>,
    pub mfa: Option<MfaDevice>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MfaDevice {
    pub serial: String,
    /// The TOTP seed in base32.
    pub secret: Secret,
}

/// An extension field of an access key's row. It is absent where it has the default value.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyState {
    pub disabled: bool,
    pub service: Option<ServiceAccount>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceAccount {
    pub description: String,
    /// A document that narrows the parent's rights.
    pub policy: Option<String>,
    pub expires: Option<Timestamp>,
    /// The login from which an external user created it.
    pub login: Option<Login>,
}

/// The row of a group of users, and of a provider's group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PolicyNames(pub Vec<String>);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Provider {
    pub name: String,
    pub created: Revision,
    /// JSON, which only gateways interpret.
    pub config: String,
    pub secret: Secret,
}

/// It outlives the user's row, because policies and ACLs may still name the id.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExternalUser {
    /// The latest one, with all its groups.
    pub login: Option<Login>,
    pub binding: Option<Binding>,
    /// The user was deleted while disabled, and cannot log in until enabled.
    pub is_blocked: bool,
}

/// The directory entry of an LDAP user.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Binding {
    /// Its `entryUUID` or `objectGUID`. `None`: the user has left, and a new entry at the DN is somebody else.
    pub entry: Option<String>,
    /// The entry's last known DN.
    pub dn: String,
}

/// The id of the user to whom a directory entry is bound.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BoundUser(pub String);

/// The row that marks a group as disabled.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Disabled;

impl Row for Disabled {}
impl Row for ExternalUser {}
impl Row for BoundUser {}
impl Row for PolicyNames {}
impl Row for Provider {}
impl Row for Secret {}
/// An entry of the index of service accounts: when the account expires.
impl Row for Option<Timestamp> {}

/// Each is refused with `Unchanged` if the state is already as it asks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RightsChange {
    /// Disabling also revokes the user's sessions.
    SetUserDisabled {
        user: String,
        disabled: bool,
    },
    SetDefaultRights {
        user: String,
        allowed: bool,
    },
    RevokeSessions {
        user: String,
    },
    SetKeyDisabled {
        id: String,
        disabled: bool,
    },
    /// An existing device must be removed first.
    SetMfaDevice {
        user: String,
        device: Option<MfaDevice>,
    },
    CreateGroup {
        name: String,
    },
    DeleteGroup {
        name: String,
    },
    /// Joining takes the user's default rights away.
    SetGroupMember {
        group: String,
        user: String,
        member: bool,
    },
    SetGroupPolicy {
        group: String,
        policy: String,
        attached: bool,
    },
    /// Also deletes the user's expired service accounts.
    CreateServiceAccount {
        id: String,
        secret: Secret,
        user: String,
        account: Box<ServiceAccount>,
    },
    /// Creates the user if needed, stores and attaches the policy, and creates a service account limited to it.
    AllowBucket {
        bucket: BucketId,
        user: String,
        policy: String,
        text: String,
        id: String,
        secret: Secret,
    },
    SetBucketOwner {
        bucket: BucketId,
        owner: String,
    },
    PutProvider {
        name: String,
        config: String,
        secret: Secret,
        replace: bool,
    },
    /// With its mappings. Its users stay, because they may own buckets.
    DeleteProvider {
        name: String,
    },
    MapProviderGroup {
        provider: String,
        group: String,
        policy: String,
        mapped: bool,
    },
    /// Creates the row of an external user at the first login, or updates its names.
    RegisterUser {
        user: User,
        provider: String,
    },
    /// The secret that seals session tokens. Replacing it revokes all sessions.
    SetSessionSecret {
        secret: Secret,
        replace: bool,
    },
    /// This and the following create something with all its limits in one step, and replace nothing.
    ImportPolicy {
        name: String,
        text: String,
    },
    ImportGroup {
        name: String,
        policies: Vec<String>,
    },
    /// The user has no default rights. With a secret it gets a key, whose id is the user's.
    ImportUser {
        id: String,
        secret: Option<Secret>,
        policies: Vec<String>,
        groups: Vec<String>,
        disabled: bool,
    },
    ImportServiceAccount {
        id: String,
        secret: Secret,
        user: String,
        account: Box<ServiceAccount>,
        disabled: bool,
    },
    RecordLogin {
        user: String,
        login: Box<Login>,
    },
    /// Refused with `Conflict` unless the user has the `expected` binding, and no other user has the entry.
    BindUser {
        provider: String,
        user: String,
        expected: Option<Binding>,
        binding: Option<Binding>,
    },
    /// Sets or removes single limits of a user, or of [`NEW_USERS`](crate::tenants::NEW_USERS).
    SetLimits {
        user: String,
        changes: Vec<(ashlar_types::tenant::Limit, Option<u64>)>,
    },
    /// As the command `CreateUser`, but the key never has the default rights.
    CreateRestrictedUser {
        user: User,
        id: String,
        secret: Secret,
        restore: bool,
    },
    /// The members of a disabled group are denied everything.
    SetGroupDisabled {
        name: String,
        disabled: bool,
    },
    /// Refused with `Conflict` unless the account is as `expected`. Revokes its sessions.
    UpdateServiceAccount {
        id: String,
        user: String,
        expected: Box<ServiceAccount>,
        account: Box<ServiceAccount>,
        secret: Option<Secret>,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum RightsRefusal {
    #[error("nothing changed")]
    Unchanged,
    #[error("no such group; `ashlar user group list` shows the existing groups")]
    NoSuchGroup,
    #[error("the group has members: remove them with `ashlar user group remove` first")]
    GroupNotEmpty,
    #[error("a user can be in at most {GROUPS_MAX} groups")]
    TooManyGroups,
    #[error("a user can have at most {SERVICE_ACCOUNTS_MAX} service accounts: delete some first")]
    TooManyServiceAccounts,
    #[error("no such identity provider; `ashlar idp list` shows the existing providers")]
    NoSuchProvider,
    #[error("an identity provider of this name exists: add --replace to change it")]
    ProviderExists,
    #[error("the user comes from an identity provider: such users get keys and rights only by logging in")]
    ExternalUser,
    #[error("the user is in a group: remove the user from all groups first")]
    InGroup,
    #[error("the user already has an MFA device: remove it first")]
    HasMfaDevice,
    #[error("a different policy has the name bucket-BUCKET-read, -write or -readwrite: delete it first")]
    PolicyDiffers,
    #[error(
        "the user has no policy and owns other buckets, and a first policy would end that access: choose a new user"
    )]
    WouldLoseDefaults,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RightsQuery {
    Key {
        id: String,
    },
    User {
        id: String,
        login: Option<Login>,
    },
    SessionSecret,
    /// All users, without their policies' documents.
    Users,
    /// The access keys that have a state: those of one user's service accounts, or else all.
    Keys {
        service_accounts_of: Option<String>,
    },
    Groups,
    Providers,
    /// The mapped groups of a provider: these, or else all.
    Mappings {
        provider: String,
        groups: Option<Vec<String>>,
    },
    /// Those of these policies that exist.
    Policies {
        names: Vec<String>,
    },
    External {
        id: String,
    },
    BoundUser {
        provider: String,
        entry: String,
    },
    /// Those of all users, also of deleted ones.
    Bindings,
    /// Whether a local user had this id.
    WasDeleted {
        id: String,
    },
    /// The next access keys that have a state; none at the end.
    KeyPage {
        after: String,
    },
    /// The next access keys that still have the secret that an import gave them; none at the end.
    ImportedKeys {
        after: String,
    },
    DisabledGroups,
}

impl RightsQuery {
    /// Whether it reads the few rows of one identity.
    pub fn names_one(&self) -> bool {
        matches!(
            self,
            Self::Key { .. }
                | Self::User { .. }
                | Self::SessionSecret
                | Self::External { .. }
                | Self::WasDeleted { .. }
                | Self::BoundUser { .. }
        )
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RightsAnswer {
    /// The key, user or secret does not exist.
    Absent,
    Key(Box<KeyRights>),
    User(Box<UserRights>),
    SessionSecret(Secret),
    Users(Vec<(String, UserState)>),
    /// Key id, user id and state.
    Keys(Vec<(String, String, KeyState)>),
    /// Answers `Groups` and `Mappings`.
    Groups(Vec<(String, PolicyNames)>),
    Providers(Vec<Provider>),
    Policies(Vec<String>),
    External(Box<ExternalUser>),
    BoundUser(BoundUser),
    Bindings(Vec<(String, Option<Binding>)>),
    WasDeleted(bool),
    DisabledGroups(Vec<String>),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyRights {
    pub secret: Secret,
    pub state: KeyState,
    /// Its `sessions_from` is that of the key, if this is higher.
    pub rights: UserRights,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UserRights {
    pub user: User,
    pub state: UserState,
    /// Attached ones, those of groups and those of the login, each once.
    pub policies: Vec<PolicyDocument>,
    /// The provider of the login was removed.
    pub login_ended: bool,
}
