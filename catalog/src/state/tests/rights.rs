//! Groups, service accounts and external users.

use super::{
    fixture::Group,
    identities::{create, refused, run, user, with_ann},
};
use crate::{
    command::{Command, Refusal, SystemCommand},
    encoding::encode,
    query::{Answer, Query},
    rights::{
        Binding, ExternalUser, KeyRights, KeyState, MfaDevice, RightsAnswer, RightsChange, RightsQuery,
        RightsRefusal, Secret, ServiceAccount, UserState,
    },
    site::{Pass, Site, SiteCommand},
};
use ashlar_types::{ClusterId, Feature, Revision, Timestamp, identity::Login};

#[track_caller]
fn change(group: &mut Group, change: RightsChange) {
    run(group, SystemCommand::Rights(change)).unwrap();
}

fn key(group: &Group, id: &str) -> Option<KeyRights> {
    match group.query(Query::Rights { query: RightsQuery::Key { id: id.into() } }) {
        Answer::Rights(RightsAnswer::Key(key)) => Some(*key),
        _ => None,
    }
}

fn member(member: bool) -> RightsChange {
    RightsChange::SetGroupMember { group: "g".into(), user: "ann".into(), member }
}

fn account(id: &str, user: &str, account: ServiceAccount) -> RightsChange {
    let (secret, account) = (Secret("s".into()), Box::new(account));
    RightsChange::CreateServiceAccount { id: id.into(), secret, user: user.into(), account }
}

#[test]
fn only_the_newest_pass_changes_a_standby() {
    let mut group = with_ann();
    let site = Site {
        remote: "a".into(),
        other: ClusterId(1),
        is_primary: false,
        promotion: 2,
        is_unannounced: false,
        restore: 0,
        options: Default::default(),
        followed: None,
        copying: 7,
        revocations: (0, 0),
        is_complete: false,
        shared: 0,
        problems: Vec::new(),
    };
    run(&mut group, SystemCommand::Site(SiteCommand::Set { expected: None, site: Some(Box::new(site)) }))
        .unwrap();
    let copy = |promotion, change| SystemCommand::Following {
        pass: Pass { promotion, change },
        command: Box::new(SystemCommand::Rights(RightsChange::CreateGroup { name: "g".into() })),
    };
    for older in [copy(2, 6), copy(1, 7)] {
        assert_eq!(refused(&mut group, older), Refusal::Conflict);
    }
    run(&mut group, copy(2, 7)).unwrap();
}

#[test]
fn a_group_gives_its_policies_and_permanently_removes_the_default_rights() {
    let mut group = with_ann();
    let attach =
        || RightsChange::SetGroupPolicy { group: "g".into(), policy: "readonly".into(), attached: true };
    assert_eq!(
        refused(&mut group, SystemCommand::Rights(attach())),
        Refusal::Rights(RightsRefusal::NoSuchGroup)
    );
    for step in [RightsChange::CreateGroup { name: "g".into() }, attach(), member(true)] {
        change(&mut group, step.clone());
        assert_eq!(
            refused(&mut group, SystemCommand::Rights(step)),
            Refusal::Rights(RightsRefusal::Unchanged)
        );
    }
    assert!(key(&group, "K1").unwrap().rights.policies[0].text.contains("s3:Get*"));
    run(&mut group, SystemCommand::PutPolicy { name: "readonly".into(), text: "stored".into() }).unwrap();
    assert_eq!(key(&group, "K1").unwrap().rights.policies[0].text, "stored");
    assert_eq!(
        refused(&mut group, SystemCommand::RemovePolicy { name: "readonly".into() }),
        Refusal::PolicyInUse
    );
    let delete = SystemCommand::Rights(RightsChange::DeleteGroup { name: "g".into() });
    assert_eq!(refused(&mut group, delete.clone()), Refusal::Rights(RightsRefusal::GroupNotEmpty));
    change(&mut group, member(false));
    run(&mut group, delete).unwrap();
    let rights = key(&group, "K1").unwrap().rights;
    assert!(rights.policies.is_empty() && rights.state.restricted);
}

#[test]
fn a_service_account_keeps_its_limits_and_goes_with_its_user() {
    let mut group = with_ann();
    let limited = ServiceAccount { policy: Some("limit".into()), ..ServiceAccount::default() };
    change(
        &mut group,
        account("OLD", "ann", ServiceAccount { expires: Some(Timestamp(0)), ..limited.clone() }),
    );
    change(&mut group, account("SA", "ann", limited.clone()));
    assert_eq!(key(&group, "OLD"), None, "it had expired");
    let new_secret = SystemCommand::AddAccessKey {
        user: user("ann", "", ""),
        access_key: "SA".into(),
        secret: "new".into(),
    };
    run(&mut group, new_secret).unwrap();
    assert_eq!(key(&group, "SA").unwrap().state.service, Some(limited));
    assert_eq!(
        group.query(Query::AccessKey { id: "SA".into() }),
        Answer::AccessKey(None),
        "that answer has no limits"
    );

    let before = key(&group, "K1").unwrap().rights.state.sessions_from;
    run(&mut group, SystemCommand::DeleteUser { id: "ann".into() }).unwrap();
    run(&mut group, create("ann", "K1", true)).unwrap();
    let listed =
        group.query(Query::Rights { query: RightsQuery::Keys { service_accounts_of: Some("ann".into()) } });
    assert_eq!(listed, Answer::Rights(RightsAnswer::Keys(Vec::new())));
    assert!(
        key(&group, "K1").unwrap().rights.state.sessions_from > before,
        "the old user's sessions stay revoked"
    );
}

#[test]
fn an_external_user_is_never_a_local_one_and_ends_with_its_provider() {
    let mut group = with_ann();
    let put = || RightsChange::PutProvider {
        name: "p".into(),
        config: String::new(),
        secret: Secret::default(),
        replace: false,
    };
    let register = |id| RightsChange::RegisterUser { user: user(id, "", ""), provider: "p".into() };
    change(&mut group, put());
    assert_eq!(refused(&mut group, SystemCommand::Rights(register("ann"))), Refusal::UserExists);
    change(&mut group, register("oidc:p:1"));
    let lasting = SystemCommand::AddAccessKey {
        user: user("oidc:p:1", "", ""),
        access_key: "K2".into(),
        secret: "s".into(),
    };
    for command in [lasting, SystemCommand::Rights(account("K2", "oidc:p:1", ServiceAccount::default()))] {
        assert_eq!(refused(&mut group, command), Refusal::Rights(RightsRefusal::ExternalUser));
    }
    let Answer::Rights(RightsAnswer::Providers(providers)) =
        group.query(Query::Rights { query: RightsQuery::Providers })
    else {
        panic!()
    };
    let login = Login {
        provider: "p".into(),
        provider_created: providers[0].created,
        groups: vec![],
        policies: vec![],
        claims: vec![],
    };
    change(
        &mut group,
        account("K2", "oidc:p:1", ServiceAccount { login: Some(login), ..ServiceAccount::default() }),
    );
    let rights = key(&group, "K2").unwrap().rights;
    assert!(rights.state.restricted && !rights.login_ended);
    change(&mut group, RightsChange::DeleteProvider { name: "p".into() });
    change(&mut group, put());
    assert!(key(&group, "K2").unwrap().rights.login_ended, "a new provider of the same name is another one");
}

#[test]
fn a_disabled_group_gives_its_members_a_deny() {
    let mut group = with_ann();
    let (user, secret) = (user("ben", "Ben", ""), Secret("s".into()));
    let switch = |disabled| RightsChange::SetGroupDisabled { name: "g".into(), disabled };
    let rights = |group: &Group| key(group, "B").unwrap().rights;
    change(&mut group, RightsChange::CreateRestrictedUser { user, id: "B".into(), secret, restore: false });
    assert!(rights(&group).state.restricted);
    assert_eq!(
        refused(&mut group, SystemCommand::Rights(switch(true))),
        Refusal::Rights(RightsRefusal::NoSuchGroup)
    );
    let member = |member| RightsChange::SetGroupMember { group: "g".into(), user: "ben".into(), member };
    let create = |group: &mut Group| {
        let policy = "readonly".into();
        change(group, RightsChange::CreateGroup { name: "g".into() });
        change(group, RightsChange::SetGroupPolicy { group: "g".into(), policy, attached: true });
        change(group, member(true));
    };
    create(&mut group);
    for disabled in [true, false, true] {
        change(&mut group, switch(disabled));
        assert_eq!(rights(&group).policies.iter().any(|policy| policy.text.contains("Deny")), disabled);
    }
    change(&mut group, member(false));
    change(&mut group, RightsChange::DeleteGroup { name: "g".into() });
    create(&mut group);
    assert_eq!(rights(&group).policies.len(), 1, "a new group of the same name is enabled");
    assert_eq!(encode(&switch(true))[1..], [25, 1, b'g', 1]);
}

#[test]
fn an_update_needs_the_account_that_it_saw_and_ends_its_sessions() {
    let mut group = with_ann();
    let narrow = ServiceAccount { policy: Some("{}".into()), ..Default::default() };
    let update = |user: &str, expected: &ServiceAccount| RightsChange::UpdateServiceAccount {
        id: "S".into(),
        user: user.into(),
        expected: Box::new(expected.clone()),
        account: Box::new(narrow.clone()),
        secret: Some(Secret("new".into())),
    };
    let wide = ServiceAccount::default();
    change(&mut group, account("S", "ann", wide.clone()));
    change(&mut group, RightsChange::SetKeyDisabled { id: "S".into(), disabled: true });
    let before = key(&group, "S").unwrap().rights.state.sessions_from;
    for stale in [update("ben", &wide), update("ann", &narrow)] {
        assert_eq!(refused(&mut group, SystemCommand::Rights(stale)), Refusal::Conflict);
    }
    change(&mut group, update("ann", &wide));
    let after = key(&group, "S").unwrap();
    assert_eq!(after.state, KeyState { disabled: true, service: Some(narrow.clone()) });
    assert!(after.secret.0 == "new" && after.rights.state.sessions_from > before);
    assert_eq!(
        refused(&mut group, SystemCommand::Rights(update("ann", &narrow))),
        Refusal::Rights(RightsRefusal::Unchanged)
    );
}

#[test]
fn a_name_that_is_too_long_for_a_row_is_refused() {
    let (mut group, long) = (with_ann(), "x".repeat(70_000));
    for command in
        [RightsChange::CreateGroup { name: long.clone() }, account(&long, "ann", ServiceAccount::default())]
    {
        assert_eq!(refused(&mut group, SystemCommand::Rights(command)), Refusal::EntityTooLarge);
    }
    assert_eq!(key(&group, &long), None);
}

#[test]
fn states_have_their_bytes() {
    let mfa = Some(MfaDevice { serial: "n".into(), secret: Secret("s".into()) });
    let user = UserState {
        disabled: true,
        restricted: false,
        groups: vec!["g".into()],
        sessions_from: 7,
        provider: Some("p".into()),
        mfa,
    };
    assert_eq!(encode(&user), b"\x03\x01\x00\x01\x01g\x07\x01\x01p\x01\x01n\x01s");
    let claims = vec![("k".into(), Some(vec!["v".into()]))];
    let login = Login {
        provider: "p".into(),
        provider_created: Revision(5),
        groups: vec!["g".into()],
        policies: vec![],
        claims,
    };
    let service = Some(ServiceAccount {
        description: "t".into(),
        policy: None,
        expires: Some(Timestamp(9)),
        login: Some(login),
    });
    let expected = b"\x03\x00\x01\x01t\x00\x01\x09\x01\x01p\x05\x01\x01g\x00\x01\x01k\x01\x01\x01v";
    assert_eq!(encode(&KeyState { disabled: false, service }), expected);
}

fn binding(entry: &str) -> Option<Binding> {
    Some(Binding { entry: Some(entry.into()), dn: "d".into() })
}

fn bind(user: &str, expected: Option<Binding>, binding: Option<Binding>) -> RightsChange {
    RightsChange::BindUser { provider: "p".into(), user: user.into(), expected, binding }
}

#[test]
fn an_entry_is_bound_to_one_user() {
    let mut group = with_ann();
    group.run_any(Command::SetFeatureLevel { level: Feature::ExternalUsers.level() }).unwrap();
    change(
        &mut group,
        RightsChange::PutProvider {
            name: "p".into(),
            config: String::new(),
            secret: Secret::default(),
            replace: false,
        },
    );
    change(&mut group, bind("a", None, binding("1")));
    for stale in [bind("b", None, binding("1")), bind("a", None, binding("2"))] {
        assert_eq!(run(&mut group, SystemCommand::Rights(stale)).unwrap_err(), Refusal::Conflict);
    }
    change(&mut group, bind("a", binding("1"), binding("2")));
    change(&mut group, bind("b", None, binding("1")));
}

#[test]
fn external_users_have_their_bytes() {
    let row = ExternalUser { login: None, binding: binding("e"), is_blocked: true };
    assert_eq!(encode(&row), b"\x03\x00\x01\x01\x01e\x01d\x01");
    assert_eq!(encode(&bind("u", None, binding("e"))), b"\x03\x16\x01p\x01u\x00\x01\x01\x01e\x01d");
}
