//! The limits of users, and usage rows.

use super::{
    fixture::Group,
    identities::{create, refused, run, with_ann},
};
use crate::{
    command::{Refusal, SystemCommand},
    encoding::encode,
    query::{Answer, Query},
    ranges::Usage,
    rights::RightsChange,
    tenants::{NEW_USERS, Period, UsageQuery, Used, UsedBy},
};
use ashlar_types::{
    Timestamp,
    tenant::{Limit, Limits},
};

const USED: Used =
    Used { requests: 1, received_bytes: 2, sent_bytes: 3, stored: Usage { bytes: 4, objects: 5 } };

fn set(user: &str, value: u64) -> SystemCommand {
    SystemCommand::Rights(RightsChange::SetLimits {
        user: user.into(),
        changes: vec![(Limit::Buckets, Some(value))],
    })
}

#[test]
fn rows_and_answers_have_fixed_bytes() {
    assert_eq!(
        encode(&Answer::Limits(Limits(Limit::ALL.into_iter().zip(7..).collect()))),
        [3, 60, 5, 0, 7, 1, 8, 2, 9, 3, 10, 4, 11]
    );
    assert_eq!(
        encode(&Answer::Usage(vec![(UsedBy::new("u", "b"), USED)])),
        *b"\x03\x3d\x01\x01u\x01b\x01\x02\x03\x04\x05"
    );
    assert_eq!(encode(&set("u", 7))[2..], [23, 1, b'u', 1, 2, 1, 7]);
}

#[test]
fn only_new_users_get_the_defaults_and_limits_end_with_their_user() {
    let mut group = with_ann();
    let limits = |group: &Group| {
        ["ann", "ben"].map(|user| match group.query(Query::Limits { user: user.into() }) {
            Answer::Limits(limits) => limits.get(Limit::Buckets),
            other => panic!("{other:?}"),
        })
    };
    assert_eq!(refused(&mut group, set("ben", 1)), Refusal::NoSuchUser);
    for command in [set(NEW_USERS, 2), create("ben", "K2", false), set(NEW_USERS, 3)] {
        run(&mut group, command).unwrap();
    }
    assert_eq!(limits(&group), [None, Some(2)]);
    run(&mut group, SystemCommand::DeleteUser { id: "ben".into() }).unwrap();
    assert_eq!(limits(&group), [None, None]);
}

#[test]
fn usage_adds_up_by_day_and_month_and_expires() {
    let mut group = with_ann();
    // From 31 January to 15 March 2028, a leap year.
    for day in 21_214..=21_258 {
        let (time, rows) = (day * 86_400_000, ["an", "ann"].map(|user| (UsedBy::new(user, "b"), USED)));
        group.now = time;
        run(&mut group, SystemCommand::AddUsage(Timestamp(time), rows.into())).unwrap();
    }
    let of_an = |period, name: &str, after| {
        let query = UsageQuery { period, name: name.into(), user: Some("an".into()), after };
        let Answer::Usage(rows) = group.query(Query::Usage { query }) else { panic!("another answer") };
        Vec::from_iter(rows.iter().map(|(_, used)| (used.requests, used.stored.bytes)))
    };
    assert_eq!(
        ["2028-01", "2028-02", "2028-03"].map(|name| of_an(Period::Month, name, None)),
        [[(1, 4)], [(29, 4)], [(15, 4)]]
    );
    assert_eq!(["2028-02-03", "2028-02-04"].map(|name| of_an(Period::Day, name, None).len()), [0, 1]);
    for after in [UsedBy::new("an", "b"), UsedBy::new("ann", "")] {
        assert_eq!(of_an(Period::Month, "2028-02", Some(after)), []);
    }
}
