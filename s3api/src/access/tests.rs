//! Ownership, ACLs, policies and blocks against each other. The whole protocol is asked in `tests/protocol`.

use super::*;
use crate::{
    auth::AuthMode,
    policy::PolicyOf,
    settings::{Document, PublicAccessBlock, SettingsCache},
};
use ashlar_types::{
    BucketId, BucketName, ETag, ETagPolicy, Grant, GroupId, ObjectMetadata, Revision, VersionId,
    service::{BucketSettings, User},
};
use std::collections::BTreeMap;

const OWNER: &str = "owner";
const OTHER: &str = "other";
const NOBODY: &str = "";

pub(super) struct World {
    pub(super) bucket: Bucket,
    key: ObjectKey,
    policies: Vec<Arc<Policy>>,
    limits: Vec<Arc<Policy>>,
    headers: HeaderMap,
    query: Query,
}

pub(super) fn world(ownership: Ownership, documents: &[(&str, String)]) -> World {
    let info = BucketInfo {
        id: BucketId(1),
        name: BucketName::parse("bucket").unwrap(),
        owner: OWNER.into(),
        created: Timestamp(0),
        location: String::new(),
        group: GroupId(1),
        etags: ETagPolicy::default(),
        settings: Revision(1),
        past: None,
    };
    let documents: BTreeMap<_, _> =
        documents.iter().map(|(name, text)| ((*name).to_owned(), text.clone())).collect();
    let kept = BucketSettings { revision: Revision(1), documents };
    let settings = Arc::new(SettingsCache::new(ownership).read(&info, kept));
    let key = ObjectKey::parse("key").unwrap();
    World {
        bucket: Bucket { info: Arc::new(info), settings, view: View::Present },
        key,
        policies: Vec::new(),
        limits: Vec::new(),
        headers: HeaderMap::new(),
        query: Query::default(),
    }
}

impl World {
    fn decide(&self, user: &str, action: Action, object: Option<&VersionInfo>) -> Decision {
        let anonymous = user == NOBODY;
        let identity = Identity {
            user: User { id: user.into(), display_name: String::new(), email: String::new() },
            access_key_id: String::new(),
            mode: if anonymous { AuthMode::Anonymous } else { AuthMode::Header },
            signed_at: None,
            policies: Vec::new(),
            scope: Default::default(),
            is_express: false,
        };
        let of_object =
            !matches!(action.acl_right(), AclRight::Bucket(Permission::Read | Permission::WriteAcp));
        let request = Request {
            identity: &identity,
            policies: &self.policies,
            limits: &self.limits,
            bucket: Some(&self.bucket),
            key: of_object.then_some(&self.key),
            operation: Operation::GetObject,
            version: None,
            key_is_free: false,
            is_initiator: false,
            origin: super::Origin::Request,
            headers: &self.headers,
            query: &self.query,
            tags: RequestTags::InHeaders,
            client: None,
            security: Security::None,
            now: Timestamp(0),
            writers_overwrite: false,
        };
        request.decide(action, object)
    }
}

pub(super) fn object(owner: &str, acl: Acl) -> VersionInfo {
    let metadata = ObjectMetadata {
        owner: owner.into(),
        acl,
        tags: vec![("Class".into(), "open".into())],
        ..ObjectMetadata::default()
    };
    VersionInfo {
        key: ObjectKey::parse("key").unwrap(),
        version_id: VersionId::Null,
        uid: VersionUid(1),
        is_latest: true,
        delete_marker: false,
        size: 0,
        etag: ETag::parse(""),
        last_modified: Timestamp(0),
        metadata,
        checksum: None,
        crc64: None,
        parts_count: None,
    }
}

fn grants(grantee: Grantee, permission: Permission) -> Acl {
    Acl::Grants(vec![Grant { grantee, permission }])
}

fn policy(effect: &str, principal: &str, action: &str, more: &str) -> (&'static str, String) {
    let text = format!(
        r#"{{"Statement":{{"Effect":"{effect}","Principal":"{principal}","Action":"{action}",
        "Resource":["arn:aws:s3:::bucket","arn:aws:s3:::bucket/*"]{more}}}}}"#
    );
    (crate::settings::POLICY, text)
}

#[test]
fn without_settings_only_the_owner_may_do_anything() {
    let world = world(Ownership::BucketOwnerEnforced, &[]);
    for action in Action::ALL {
        if matches!(action, Action::CreateBucket | Action::ListAllMyBuckets) {
            continue;
        }
        assert_eq!(world.decide(OWNER, *action, None), Decision::Allowed, "{action:?}");
        for stranger in [OTHER, NOBODY, "Owner"] {
            assert_eq!(world.decide(stranger, *action, None), Decision::Denied, "{action:?} {stranger}");
        }
    }
}

#[test]
fn an_object_of_a_writer_is_the_writers() {
    let world = world(Ownership::ObjectWriter, &[]);
    let theirs = object(OTHER, Acl::Private);
    assert_eq!(world.decide(OTHER, Action::GetObject, None), Decision::Depends);
    assert_eq!(world.decide(OTHER, Action::GetObject, Some(&theirs)), Decision::Allowed);
    assert_eq!(world.decide(OWNER, Action::GetObject, Some(&theirs)), Decision::Denied);
    assert_eq!(world.decide(OWNER, Action::DeleteObject, Some(&theirs)), Decision::Allowed);
    assert_eq!(world.decide(OTHER, Action::DeleteObject, Some(&theirs)), Decision::Denied);
    // Nobody owns what was written without a signature, least of all the next one without one.
    let nobodys = object(NOBODY, Acl::Private);
    assert_eq!(world.decide(NOBODY, Action::GetObject, Some(&nobodys)), Decision::Denied);
}

#[test]
fn grants_count_where_acls_are_in_force_and_not_blocked() {
    let open = object(OWNER, grants(Grantee::AllUsers, Permission::Read));
    let signed = object(OWNER, grants(Grantee::AuthenticatedUsers, Permission::FullControl));
    let other = object(OWNER, grants(Grantee::User(OTHER.into()), Permission::ReadAcp));
    let free = world(Ownership::ObjectWriter, &[]);
    let read = Action::GetObject;
    assert_eq!(free.decide(NOBODY, read, Some(&open)), Decision::Allowed);
    assert_eq!(free.decide(NOBODY, Action::GetObjectAcl, Some(&open)), Decision::Denied);
    assert_eq!(free.decide(NOBODY, read, Some(&signed)), Decision::Denied);
    assert_eq!(free.decide(OTHER, Action::PutObjectAcl, Some(&signed)), Decision::Allowed);
    assert_eq!(free.decide(OTHER, Action::GetObjectAcl, Some(&other)), Decision::Allowed);
    assert_eq!(free.decide(OTHER, read, Some(&other)), Decision::Denied);
    let ignoring = PublicAccessBlock { ignore_public_acls: true, ..PublicAccessBlock::default() };
    let blocked = world(Ownership::ObjectWriter, &[(PublicAccessBlock::NAME, ignoring.to_text())]);
    assert_eq!(blocked.decide(NOBODY, read, Some(&open)), Decision::Denied);
    assert_eq!(blocked.decide(OTHER, Action::GetObjectAcl, Some(&other)), Decision::Allowed);
    assert_eq!(
        world(Ownership::BucketOwnerEnforced, &[]).decide(NOBODY, read, Some(&open)),
        Decision::Denied
    );
}

#[test]
fn a_deny_outranks_everything_but_the_right_to_mend_the_policy() {
    let world = world(Ownership::BucketOwnerEnforced, &[policy("Deny", "*", "s3:*", "")]);
    for action in Action::ALL {
        let expected = if action.mends_the_policy() { Decision::Allowed } else { Decision::Denied };
        assert_eq!(world.decide(OWNER, *action, None), expected, "{action:?}");
        assert_eq!(world.decide(OTHER, *action, None), Decision::Denied, "{action:?}");
    }
}

#[test]
fn no_policy_lets_an_unsigned_request_change_the_ownership_controls() {
    let world = world(Ownership::BucketOwnerEnforced, &[policy("Allow", "*", "s3:*", "")]);
    assert_eq!(world.decide(NOBODY, Action::PutBucketOwnershipControls, None), Decision::Denied);
    assert_eq!(world.decide(NOBODY, Action::PutBucketTagging, None), Decision::Allowed);
    assert_eq!(world.decide(OTHER, Action::PutBucketOwnershipControls, None), Decision::Allowed);
}

#[test]
fn a_policy_that_cannot_be_read_denies() {
    let world = world(Ownership::ObjectWriter, &[(crate::settings::POLICY, "{".into())]);
    let open = object(OWNER, grants(Grantee::AllUsers, Permission::Read));
    assert_eq!(world.decide(OWNER, Action::GetObject, Some(&open)), Decision::Denied);
    assert_eq!(world.decide(NOBODY, Action::GetObject, Some(&open)), Decision::Denied);
    assert_eq!(world.decide(OWNER, Action::PutBucketPolicy, None), Decision::Allowed);
}

#[test]
fn public_policies_can_be_restricted_to_the_owner() {
    let allow = policy("Allow", "*", "s3:GetObject", "");
    let restricting = PublicAccessBlock { restrict_public_buckets: true, ..PublicAccessBlock::default() };
    let open = world(Ownership::BucketOwnerEnforced, std::slice::from_ref(&allow));
    assert_eq!(open.decide(NOBODY, Action::GetObject, None), Decision::Allowed);
    assert_eq!(open.decide(NOBODY, Action::PutObject, None), Decision::Denied);
    let restricted =
        world(Ownership::BucketOwnerEnforced, &[allow, (PublicAccessBlock::NAME, restricting.to_text())]);
    assert_eq!(restricted.decide(NOBODY, Action::GetObject, None), Decision::Denied);
    assert_eq!(restricted.decide(OWNER, Action::GetObject, None), Decision::Allowed);
}

#[test]
fn tags_of_an_object_decide_once_they_are_known() {
    let condition = r#","Condition":{"StringEquals":{"s3:ExistingObjectTag/class":"open"}}"#;
    let world = world(Ownership::BucketOwnerEnforced, &[policy("Allow", "*", "s3:GetObject", condition)]);
    let tagged = object(OWNER, Acl::Private);
    let mut plain = tagged.clone();
    plain.metadata.tags.clear();
    assert_eq!(world.decide(OTHER, Action::GetObject, None), Decision::Depends);
    assert_eq!(world.decide(OTHER, Action::GetObject, Some(&tagged)), Decision::Allowed);
    assert_eq!(world.decide(OTHER, Action::GetObject, Some(&plain)), Decision::Denied);
}

#[test]
fn a_users_policies_take_the_place_of_ownership() {
    let text = r#"{"Statement":[{"Effect":"Allow","Action":"s3:Get*","Resource":"arn:aws:s3:::*"},
        {"Effect":"Deny","Action":"s3:GetBucketAcl","Resource":"*"}]}"#;
    let mut world = world(Ownership::BucketOwnerEnforced, &[]);
    world.policies = vec![Arc::new(Policy::parse(text, PolicyOf::User).unwrap())];
    for user in [OWNER, OTHER] {
        assert_eq!(world.decide(user, Action::GetObject, None), Decision::Allowed);
        assert_eq!(world.decide(user, Action::GetBucketAcl, None), Decision::Denied);
        assert_eq!(world.decide(user, Action::PutObject, None), Decision::Denied);
    }
}

fn any_policy() -> impl proptest::strategy::Strategy<Value = Arc<Policy>> {
    use proptest::{collection::vec, sample::select, strategy::Strategy};
    let statement = (
        select(vec!["Allow", "Allow", "Deny"]),
        select(vec!["Action", "NotAction"]),
        select(vec!["s3:*", "s3:Get*", "s3:PutObject", "s3:*Bucket*"]),
        select(vec!["*", "arn:aws:s3:::bucket/*", "arn:aws:s3:::other/*"]),
    );
    let statement = statement.prop_map(|(effect, field, action, resource)| serde_json::json!({ "Effect": effect, field: action, "Resource": resource }));
    vec(statement, 1..3).prop_map(|statements| {
        Arc::new(
            Policy::parse(&serde_json::json!({ "Statement": statements }).to_string(), PolicyOf::User)
                .unwrap(),
        )
    })
}

proptest::proptest! {
    /// Whether the parent's right comes from a policy, ownership, the bucket's policy or an ACL.
    #[test]
    fn a_session_may_do_exactly_what_its_parent_and_its_own_policy_both_allow(
        policies in proptest::collection::vec(any_policy(), 0..3),
        limits in proptest::collection::vec(any_policy(), 1..4),
        is_public: bool,
        user in proptest::sample::select(vec![OWNER, OTHER]),
    ) {
        let public = r#"{"Statement":{"Effect":"Allow","Principal":"*","Action":"s3:*","Resource":"arn:aws:s3:::bucket/*"}}"#;
        let documents = is_public.then(|| ("policy", public.to_owned()));
        let mut world = world(Ownership::ObjectWriter, documents.as_slice());
        let mut alone = self::world(Ownership::BucketOwnerEnforced, &[]);
        let object = object(OWNER, Acl::Private);
        let allowed = |world: &World| -> Vec<bool> {
            Action::ALL.iter().map(|action| world.decide(user, *action, Some(&object)) == Decision::Allowed).collect()
        };
        world.policies = policies;
        for limit in limits {
            alone.policies = vec![Arc::clone(&limit)];
            let expected: Vec<bool> = allowed(&world).into_iter().zip(allowed(&alone)).map(|(parent, own)| parent && own).collect();
            world.limits.push(limit);
            proptest::prop_assert_eq!(allowed(&world), expected);
        }
    }
}
