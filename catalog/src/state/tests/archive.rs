//! The counts and the record of the metadata archive, and its public form of group 0.

use super::{
    fixture::{BUCKET, Group, blob, dump},
    identities::{create, run},
};
use crate::{
    archive::{
        Archive, Base, Head, Item, Listed, Name, Object, Position,
        secrets::{self, placeholder},
    },
    command::{Command, PartitionCommand, Refusal, SystemCommand},
    encoding::encode,
    rights::{MfaDevice, RightsChange, Secret},
    state::{PieceRewriter, Restart},
};
use ashlar_types::{BlobId, GroupId, Timestamp, Versioning};
use std::time::Duration;

#[test]
fn housekeeping_is_no_change_but_garbage_of_clients_is() {
    let mut group = Group::new(Versioning::Unversioned);
    group.raise();
    let count = |group: &Group| group.state.archive().changes.count;
    group.put("a");
    group.run_any(Command::Nothing).unwrap();
    group.run(PartitionCommand::GarbageDone { rows: Vec::new() }).unwrap();
    let mut garbage = blob(1, 10, &[&[true]]);
    garbage.id = BlobId(u128::MAX);
    group.run(PartitionCommand::QueueGarbage { blobs: vec![garbage] }).unwrap();
    assert_eq!(count(&group), 1);
    group.run(PartitionCommand::QueueGarbage { blobs: vec![blob(2, 10, &[&[true]])] }).unwrap();
    assert_eq!(count(&group), 2);
}

#[test]
fn a_former_leader_cannot_change_the_record_and_a_restore_ends_its_lineage() {
    let mut group = Group::new(Versioning::Unversioned);
    group.raise();
    let set =
        |revision| Command::SetArchive(Box::new(Archive { revision, lineage: 7, ..Archive::default() }));
    group.run_any(set(1)).unwrap();
    assert_eq!(group.run_any(set(1)), Err(Refusal::Conflict));
    group.state.recover_group(b"", Restart::default()).unwrap();
    assert_eq!(group.state.archive().archive, Archive { revision: 1, ..Archive::default() });
}

#[test]
fn a_bucket_without_a_name_is_emptied_and_sealed() {
    let mut group = Group::new(Versioning::Enabled);
    group.raise();
    group.put_many(1500);
    group.put_blob("large", &blob(1, 10, &[&[true]]));
    group.state.empty_bucket(BUCKET).unwrap();
    assert_eq!((group.counters().versions(), group.garbage().concat().len()), (0, 1));
    assert_eq!(
        group.run(PartitionCommand::SetVersioning { bucket: BUCKET, versioning: Versioning::Enabled }),
        Err(Refusal::BucketSealed)
    );
}

#[test]
fn the_public_form_has_no_secret_and_installs_with_new_ones() {
    let (mut group, hidden) = (Group::empty(GroupId::SYSTEM), || Secret("HIDDEN".into()));
    group.raise();
    run(&mut group, create("ann", "k", false)).unwrap();
    let (name, config) =
        ("n".to_owned(), r#"{"address":"https://host/HIDDEN?token=HIDDEN","topic":""}"#.to_owned());
    let device = Some(MfaDevice { serial: "1".into(), secret: hidden() });
    let has_secret = |bytes: &[u8]| bytes.windows(6).any(|bytes| bytes == b"HIDDEN");
    for mut command in [
        SystemCommand::PutAccessKey { id: "k".into(), secret: hidden().0, user: "ann".into() },
        SystemCommand::PutTarget { name: name.clone(), config, secret: hidden(), replace: false },
        SystemCommand::PutRemote {
            name: name.clone(),
            config: "{}".into(),
            secret: hidden(),
            replace: false,
        },
        SystemCommand::Rights(RightsChange::PutProvider {
            name,
            config: "{}".into(),
            secret: hidden(),
            replace: false,
        }),
        SystemCommand::Rights(RightsChange::SetMfaDevice { user: "ann".into(), device }),
        SystemCommand::Rights(RightsChange::SetSessionSecret { secret: hidden(), replace: false }),
    ] {
        run(&mut group, command.clone()).unwrap();
        secrets::in_command(&mut command, &placeholder);
        assert!(!has_secret(&encode(&command)), "{command:?}");
    }
    let (mut snapshot, [mut first, mut second]) =
        (group.state.snapshot().unwrap(), [(); 2].map(|()| PieceRewriter::default()));
    let whole = Vec::from_iter(std::iter::from_fn(|| snapshot.next_piece().unwrap()));
    let public = Vec::from_iter(whole.iter().map(|piece| first.rewrite(piece, &placeholder).unwrap()));
    assert!(has_secret(&whole.concat()) && !has_secret(&public.concat()));
    let restored = Group::empty(GroupId::SYSTEM);
    let mut pieces = public.iter().map(|piece| second.rewrite(piece, &|| "RANDOM".into()).ok_or(()));
    restored.state.install(&mut pieces).unwrap();
    let random =
        dump(&restored.kv).into_values().filter(|value| value.windows(6).any(|bytes| bytes == b"RANDOM"));
    assert_eq!(random.count(), 6);
}

#[test]
fn nothing_expires_that_the_window_or_the_committed_head_needs() {
    let (mut archive, window) = (Archive { lineage: 7, ..Archive::default() }, Duration::from_secs(100));
    for (index, seconds) in [(10, 0), (20, 50), (30, 120)] {
        archive.adopt(Base { index, ..Base::default() }, Timestamp(seconds * 1000), window);
    }
    archive.attempt = 50;
    let name = |lineage, item| Name { group: GroupId(1), lineage, item };
    let expired = |listed: u64, seconds: u64| {
        let position = Some(Position {
            lineage: 7,
            base: Base { index: listed, ..Base::default() },
            ..Position::default()
        });
        let head = Head {
            groups: [(GroupId(1), Listed { position, complete_until: Timestamp(0) })].into(),
            ..Head::default()
        };
        let is_expired = |index: &u64| {
            archive.has_expired(
                &name(7, Item::Base { index: *index, part: 0 }),
                Some(&head),
                Timestamp(seconds * 1000),
                window,
            )
        };
        Vec::from_iter([10, 20, 30, 40, 50].into_iter().filter(is_expired))
    };
    assert_eq!(
        [expired(30, 149), expired(30, 150), expired(30, 999), expired(20, 999)],
        [&[40][..], &[10, 40], &[10, 20, 40], &[10, 40]]
    );
    assert!(archive.has_expired(&name(6, Item::Entries { last: 99, first: 1 }), None, Timestamp(0), window));
}

#[test]
fn names_and_objects_have_fixed_bytes() {
    let name = Name { group: GroupId(1), lineage: 255, item: Item::Entries { last: 17, first: 3 } };
    let key = "0000000000000001/00000000000000ff/entries/0000000000000011/0000000000000003";
    assert_eq!((name.key().as_str(), Name::parse(&name.key())), (key, Some(name)));
    let object = Object { public: vec![b"ab"[..].into()], sealed: Some(b"c"[..].into()) };
    let bytes = object.to_bytes();
    assert_eq!(bytes[..bytes.len() - 32], *b"\x03\x01\x02ab\x01\x01c");
    assert_eq!((Object::from_bytes(&bytes), Object::from_bytes(&bytes[1..])), (Some(object), None));
}
