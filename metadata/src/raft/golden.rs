//! Bytes of Raft's stored values and messages, as every release writes and reads them. A change here breaks existing logs
//! and tables, or clusters of mixed releases.
//!
//! The bytes are the output of openraft 0.10.0-alpha.37's own serde code, which the releases up to feature level 5 use.

use super::{
    payload::Payload,
    stored::{decode_entry, decode_position, encode_entry, encode_position},
    types::{LeaderTerm, LogId, RaftEntry, RaftTypes, SnapshotMeta, StoredMembership, Vote},
    wire,
};
use ashlar_catalog::{
    command::{Command, Entry},
    encoding::{decode, encode},
};
use ashlar_types::{RequestId, SessionId, Timestamp, WriteEpoch};
use openraft::{
    EmptyNode, EntryPayload, Membership,
    raft::{
        AppendEntriesRequest, AppendError, ConflictHint, SnapshotResponse, TransferLeaderError,
        TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse,
    },
};
use serde::{Serialize, de::DeserializeOwned};
use std::{collections::BTreeSet, fmt::Debug};

const LEADER: u64 = (1 << 32) | 1;
const CANDIDATE: u64 = (2 << 32) | 1;
const LEARNER: u64 = (3 << 32) | 2;

fn id(term: u64, index: u64) -> LogId {
    LogId::new(LeaderTerm { term, node_id: LEADER }, index)
}

fn leader() -> Vote {
    Vote::new_committed(7, LEADER)
}

fn candidate() -> Vote {
    Vote::new(8, CANDIDATE)
}

fn members() -> Membership<u64, EmptyNode> {
    Membership::new_with_defaults(
        vec![BTreeSet::from([LEADER]), BTreeSet::from([LEADER, CANDIDATE])],
        [LEARNER],
    )
}

fn entries() -> Vec<RaftEntry> {
    let request = Some(RequestId { write_epoch: WriteEpoch(1), session: SessionId(2), sequence: 3 });
    let command =
        Payload::from(Entry { request, stamp: Timestamp(4), command: Command::DigestMark { mark: 300 } });
    let payloads = [EntryPayload::Blank, EntryPayload::Normal(command), EntryPayload::Membership(members())];
    payloads
        .into_iter()
        .zip(300..)
        .map(|(payload, index)| RaftEntry { log_id: id(7, index), payload })
        .collect()
}

fn position() -> SnapshotMeta {
    SnapshotMeta {
        last_log_id: Some(id(7, 303)),
        last_membership: StoredMembership::new(Some(id(7, 302)), members()),
    }
}

fn bytes(hex: &str) -> Vec<u8> {
    (0..hex.len()).step_by(2).map(|at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap()).collect()
}

/// Checks that a message is sent as these bytes, and returns what its receiver reads.
#[track_caller]
fn sent_as<W: Serialize + DeserializeOwned>(message: W, hex: &str) -> W {
    assert_eq!(encode(&message), bytes(hex));
    decode(&bytes(hex)).unwrap()
}

/// Checks that a value is sent as these bytes in the wire type `W`, and arrives unchanged.
#[track_caller]
fn travels_as<W, T>(value: T, hex: &str)
where
    W: Serialize + DeserializeOwned + From<T> + Into<T>,
    T: Clone + Debug + PartialEq,
{
    assert_eq!(sent_as(W::from(value.clone()), hex).into(), value);
}

#[test]
fn entries_keep_their_bytes() {
    let golden = [
        "03078180808010ac0200",
        "03078180808010ad02010408030101020304ac02",
        "03078180808010ae020202018180808010028180808010818080802003818080801081808080208280808030",
    ];
    for (entry, hex) in entries().into_iter().zip(golden) {
        assert_eq!(encode_entry(&entry), bytes(hex));
        assert_eq!(decode_entry(&bytes(hex)), Ok(entry));
    }
}

#[test]
fn positions_keep_their_bytes() {
    let golden = [
        "0300000000",
        "0301078180808010af0201078180808010ae020201818080801002818080801081808080200381808080108180808020\
         8280808030",
    ];
    for (position, hex) in [SnapshotMeta::default(), position()].into_iter().zip(golden) {
        assert_eq!(encode_position(&position), bytes(hex));
        assert_eq!(decode_position(&bytes(hex)), Ok(position));
    }
}

#[test]
fn appends_keep_their_bytes() {
    let golden = [
        "0307818080801001000000",
        "030781808080100101068180808010ab0203078180808010ac0200078180808010ad02010408030101020304ac020781\
         80808010ae02020201818080801002818080801081808080200381808080108180808020828080803001068180808010\
         aa02",
    ];
    let sent = [(None, Vec::new(), None), (Some(id(6, 299)), entries(), Some(id(6, 298)))];
    for ((prev_log_id, entries, leader_commit), hex) in sent.into_iter().zip(golden) {
        let sent = AppendEntriesRequest { vote: leader(), prev_log_id, entries, leader_commit };
        let read = AppendEntriesRequest::from(sent_as(wire::AppendRequest::from(&sent), hex));
        assert_eq!((read.vote, read.prev_log_id, read.leader_commit), (leader(), prev_log_id, leader_commit));
        assert_eq!(read.entries, sent.entries);
    }
}

#[test]
fn replies_to_appends_keep_their_bytes() {
    let log_id = id(6, 299);
    let mut request = AppendEntriesRequest {
        vote: leader(),
        prev_log_id: Some(log_id),
        entries: entries(),
        leader_commit: None,
    };
    let conflict = |hint| Err(AppendError::Conflict { log_id, hint });
    for (result, hex) in [
        (Ok(Some(id(7, 302))), "0300"),
        (Ok(Some(id(7, 300))), "030101078180808010ac02"),
        (conflict(None), "0302"),
        (Err(AppendError::HigherVote(candidate())), "030308818080802000"),
    ] {
        let reply = sent_as(wire::AppendReply::new(result.clone(), request.last_log_id()), hex);
        assert_eq!(reply.result(&request), Some(result));
    }
    let hinted = conflict(Some(ConflictHint::new(vec![id(5, 200)])));
    let reply = sent_as(wire::AppendReply::new(hinted, request.last_log_id()), "0302");
    request.prev_log_id = None;
    assert_eq!(reply.result(&request), None, "nothing conflicts with the start of a log");
}

#[test]
fn requests_for_votes_and_pre_votes_keep_their_bytes() {
    for (leadership_transfer_from, hex) in [
        (None, "030881808080200001078180808010ae0200"),
        (Some(leader()), "030881808080200001078180808010ae0201"),
    ] {
        let request =
            VoteRequest { vote: candidate(), last_log_id: Some(id(7, 302)), leadership_transfer_from };
        assert_eq!(sent_as(wire::VoteRequest::from(request.clone()), hex).received(leader()), request);
    }
}

#[test]
fn a_transfer_overrides_only_the_lease_of_the_term_before_it() {
    let request =
        VoteRequest { vote: candidate(), last_log_id: None, leadership_transfer_from: Some(leader()) };
    let request = wire::VoteRequest::from(request);
    for own in [Vote::new_committed(8, LEADER), Vote::new_committed(6, LEADER), Vote::new(7, LEADER)] {
        assert_eq!(request.received(own).leadership_transfer_from, None, "{own}");
    }
}

#[test]
fn replies_to_votes_and_pre_votes_keep_their_bytes() {
    let check = travels_as::<wire::VoteReply, VoteResponse<RaftTypes>>;
    check(VoteResponse::new(candidate(), Some(id(7, 300)), true), "03088180808020000101078180808010ac02");
    check(VoteResponse::new(leader(), None, false), "03078180808010010000");
}

#[test]
fn transfers_of_leadership_keep_their_bytes() {
    let request = TransferLeaderRequest::<RaftTypes>::new(leader(), CANDIDATE, Some(id(7, 302)));
    travels_as::<wire::TransferRequest, _>(request, "0307818080801001818080802001078180808010ae02");
    let check = travels_as::<wire::TransferReply, TransferLeaderResponse<RaftTypes>>;
    check(Ok(()), "0300");
    let changed = TransferLeaderError::VoteChanged { expected: leader(), actual: candidate() };
    check(Err(changed), "0301000781808080100108818080802000");
    let behind = TransferLeaderError::LogNotFlushed { expected: Some(id(7, 302)), actual: Some(id(7, 300)) };
    check(Err(behind), "03010101078180808010ae0201078180808010ac02");
}

#[test]
fn witnesses_keep_their_bytes() {
    sent_as(wire::Witness { follower: CANDIDATE, vote: leader().into() }, "03818080802007818080801001");
}

#[test]
fn snapshots_keep_their_bytes() {
    let head = sent_as(
        wire::SnapshotHead::new(leader(), &position()),
        "030781808080100101078180808010af0201078180808010ae0202018180808010028180808010818080802003818080\
         80108180808020828080803000",
    );
    assert_eq!((Vote::from(head.vote), SnapshotMeta::from(head.position)), (leader(), position()));
    let reply = SnapshotResponse::<RaftTypes>::new(candidate());
    travels_as::<wire::SnapshotReply, _>(reply, "0308818080802000");
}
