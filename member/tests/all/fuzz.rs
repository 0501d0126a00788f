//! Fuzz targets for what a restore reads from the metadata archive, and for join tokens.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

#[path = "../../../s3api/tests/fuzz/campaign.rs"]
mod campaign;
#[path = "../../../s3api/tests/fuzz/mutator.rs"]
mod mutator;

use ashlar_catalog::{
    archive::{Head, Item, Listed, Name, Object, Position, secrets::placeholder},
    command::{Command, Entry, SystemCommand},
    encoding::{decode, encode},
    rights::{RightsChange, Secret},
    state::{PieceRewriter, StateMachine, is_whole},
};
use ashlar_kv::MemKv;
use ashlar_member::{
    archive::{
        recovery_key::{RecoveryKey, seal},
        rewrite_entry,
    },
    cluster::credentials::JoinToken,
};
use ashlar_rpc::Fingerprint;
use ashlar_types::{FEATURE_LEVEL, GroupId, ObjectKey, RequestId, Timestamp};
use bytes::Bytes;
use campaign::{FixedRng, Format, fuzz};
use std::sync::Arc;

fn commands() -> Vec<Command> {
    let (secret, name) = (|| Secret("hidden".into()), || "name".to_owned());
    let config = || r#"{"address":"https://host/path?token=a"}"#.to_owned();
    let commands = [
        SystemCommand::PutAccessKey { id: name(), secret: secret().0, user: "ann".into() },
        SystemCommand::PutSetting { name: name(), value: Some("24h".into()) },
        SystemCommand::PutTarget { name: name(), config: config(), secret: secret(), replace: false },
        SystemCommand::PutRemote { name: name(), config: config(), secret: secret(), replace: false },
        SystemCommand::Rights(RightsChange::SetSessionSecret { secret: secret(), replace: false }),
    ];
    [Command::SetFeatureLevel { level: FEATURE_LEVEL }]
        .into_iter()
        .chain(commands.map(Command::System))
        .collect()
}

fn empty_group() -> StateMachine {
    StateMachine::open(GroupId::SYSTEM, Arc::new(MemKv::new())).unwrap()
}

#[test]
fn names_of_the_archive_survive_a_round_trip() {
    let seeds = [
        Item::Base { index: 17, part: 2 },
        Item::Entries { last: 17, first: 3 },
        Item::Head { history: 1, time: Timestamp(1000), number: 5 },
    ]
    .map(|item| Name { group: GroupId(1), lineage: 255, item }.key().as_str().as_bytes().to_vec());
    fuzz("archive_name", Format::Text, &seeds, 3000, |input| {
        let name = ObjectKey::parse(&String::from_utf8_lossy(input)).ok().and_then(|key| Name::parse(&key));
        assert_eq!(name.and_then(|name| Name::parse(&name.key())), name);
        Ok(name.is_some())
    });
}

#[test]
fn objects_of_the_archive_are_read_only_unchanged() {
    let listed = Listed { position: Some(Position::default()), complete_until: Timestamp(900) };
    let head = Head { number: 5, time: Timestamp(1000), groups: [(GroupId(1), listed)].into() };
    let seeds = [
        Object { public: vec![encode(&head).into()], sealed: Some(Bytes::from_static(b"box")) },
        Object { public: commands().iter().map(|command| encode(command).into()).collect(), sealed: None },
    ]
    .map(|object| object.to_bytes().to_vec());
    fuzz("archive_object", Format::Binary, &seeds, 3000, |input| {
        assert_eq!(Object::from_bytes(input).is_some(), seeds.iter().any(|seed| seed == input));
        // The rest is what a reader would see if the digest matched.
        let Ok(object) = decode::<Object>(&input[..input.len().saturating_sub(32)]) else { return Ok(false) };
        for head in object.public.iter().filter_map(|bytes| decode::<Head>(bytes).ok()) {
            assert_eq!(decode(&encode(&head)), Ok(head));
        }
        assert_eq!(Object::from_bytes(&object.to_bytes()), Some(object));
        Ok(true)
    });
}

/// An input is read as a whole log entry, and as the command within one.
#[test]
fn a_rewritten_entry_can_be_read_and_rewritten_again() {
    // The log id, the variant for a command, and the stamp come first.
    let entry = |proposed: &[u8]| encode(&((1_u64, 2_u64, 3_u64), 1_u8, Timestamp(4), proposed));
    let proposed = commands().into_iter().map(|command| encode(&(None::<RequestId>, command)));
    let seeds = Vec::from_iter(proposed.flat_map(|proposed| [entry(&proposed), proposed]));
    fuzz("archive_entry", Format::Binary, &seeds, 5000, |input| {
        let rewritten = [input, &entry(input)].map(|entry| rewrite_entry(entry, &placeholder).ok());
        for public in rewritten.iter().flatten() {
            assert_eq!(rewrite_entry(public, &placeholder).unwrap(), *public);
        }
        Ok(rewritten.iter().any(Option::is_some))
    });
}

/// An input is one piece with the rows of a snapshot. Rewriting gives it the end piece with its digest.
#[test]
fn a_rewritten_base_is_whole_and_is_installed_or_refused() {
    let group = empty_group();
    let entries = commands().into_iter().map(|command| Entry { request: None, stamp: Timestamp(4), command });
    group.apply(&Vec::from_iter(entries), b"position").unwrap();
    let mut snapshot = group.snapshot().unwrap();
    let mut pieces = Vec::from_iter(std::iter::from_fn(|| snapshot.next_piece().unwrap()));
    let end = pieces.pop().unwrap();
    let rows = pieces.iter().flat_map(|piece| &piece[2..]);
    let seeds = [Vec::from_iter(pieces[0][..2].iter().chain(rows).copied())];
    let rewrite = |rows: &[u8]| {
        let mut rewriter = PieceRewriter::default();
        Some([rewriter.rewrite(rows, &placeholder)?, rewriter.rewrite(&end, &placeholder)?])
    };
    fuzz("archive_base", Format::Binary, &seeds, 3000, |input| {
        let Some(public) = rewrite(input).filter(|_| input.starts_with(&seeds[0][..2])) else {
            return Ok(false);
        };
        assert_eq!(rewrite(&public[0]).as_ref(), Some(&public));
        let pieces = || public.iter().cloned().map(Ok::<_, ()>);
        assert!(is_whole(pieces()) && !is_whole(pieces().take(1)));
        Ok(empty_group().install(&mut pieces()).is_ok())
    });
}

#[test]
fn a_sealed_box_opens_only_unchanged() {
    let key = RecoveryKey::generate(&FixedRng(1));
    let seeds = [seal(&FixedRng(2), &key.public(), b"the secrets of group 0".to_vec()).unwrap()];
    fuzz("archive_box", Format::Binary, &seeds, 300, |input| {
        let opens = key.open(input).is_some();
        assert_eq!(opens, seeds[0] == input);
        Ok(opens)
    });
}

#[test]
fn recovery_keys_and_join_tokens_survive_a_round_trip() {
    let key = RecoveryKey::generate(&FixedRng(1)).to_text();
    let token = JoinToken::make(&FixedRng(1), Fingerprint([0xa5; 32]));
    let seeds = [format!("# a comment\n{}\n", *key), token.to_string()].map(String::into_bytes);
    fuzz("pasted_secret", Format::Text, &seeds, 3000, |input| {
        let text = String::from_utf8_lossy(input);
        let (keys, token) = (Vec::from_iter(RecoveryKey::find_all(&text)), JoinToken::parse(&text));
        assert!(keys.iter().all(|key| text.contains(key.to_text().as_str())));
        assert_eq!(token.as_ref().and_then(|token| JoinToken::parse(&token.to_string())), token);
        Ok(token.is_some() || !keys.is_empty())
    });
}
