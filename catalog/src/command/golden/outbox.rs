//! The commands of events and replication.

use super::*;

pub(super) fn notifications() -> Vec<(PartitionCommand, &'static str)> {
    let rule = EventRule {
        id: "i".into(),
        target: "t".into(),
        events: [EventName::Put, EventName::Delete].into_iter().collect(),
        prefix: "p".into(),
        suffix: "s".into(),
    };
    let cause = Cause {
        user: "u".into(),
        bucket_owner: "o".into(),
        client: "c".into(),
        user_agent: "a".into(),
        request_id: "r".into(),
        host_id: "h".into(),
        name: Some(EventName::Copy),
    };
    let notify = PartitionCommand::Notify;
    let command = Box::new(PartitionCommand::ChangeQuota { bucket: BUCKET, bytes: None, objects: None });
    vec![
        (
            notify(NotifyCommand::SetRules { bucket: BUCKET, rules: vec![rule], document: Some("d".into()) }),
            "030122 00 ac02 01 0169 0174 11 0170 0173 010164",
        ),
        (notify(NotifyCommand::Listen { bucket: Some(BUCKET), for_ms: 5 }), "030122 01 01ac02 05"),
        (
            notify(NotifyCommand::Remove { queue: "t".into(), through: 5, are_lost: true }),
            "030122 02 0174 05 01",
        ),
        (notify(NotifyCommand::SetLimit { bytes: 300 }), "030122 03 ac02"),
        (
            PartitionCommand::Caused { cause: Arc::new(cause), command },
            "030123 0175 016f 0163 0161 0172 0168 0102 1f ac02 00 00",
        ),
    ]
}

pub(super) fn replication() -> Vec<(PartitionCommand, &'static str)> {
    use crate::{
        import::{ImportCommand, Options, Phase, Position},
        replication::{Offer, Report},
    };
    use ashlar_types::{lineage::*, replication::*};
    let rule = Rule {
        destination: Destination { remote: Some("r".into()), bucket: name() },
        prefix: "p".into(),
        tags: vec![],
        delete_markers: true,
        existing: false,
        replica_changes: true,
        storage_class: None,
        key_name: Some("k".into()),
        deletes: false,
        is_pair: false,
    };
    let rules = Rules {
        rules: vec![rule],
        author: Author { user: "u".into(), limits: vec![], buckets: vec![BUCKET] },
        routes: Vec::new(),
    };
    let origin = Origin {
        version_id: VersionId::Null,
        time: Timestamp(5),
        size: 6,
        etag: ETag::parse("e"),
        crc64: 7,
        checksum: None,
        is_resent: true,
    };
    let offer = Offer {
        key: key(),
        origin,
        marker_of: None,
        changeable: Changeable::default(),
        grants: Grants::default(),
    };
    let import = |command| ReplicationCommand::Import(Box::new(command));
    let report =
        Report { number: 1, version: (key(), VersionId::Null), revision: 2, result: Err("e".into()) };
    let commands = [
        (
            ReplicationCommand::Configure(Some((rules, "d".into()))),
            "030124ac02 00 01 01 010172 03616263 0170 00 010001 00 01016b 0175 00 01ac02 0164",
        ),
        (ReplicationCommand::Advance(LaneId(5)), "030124ac02 01 05"),
        (ReplicationCommand::Acknowledge(LaneId(5), vec![report]), "030124ac02 02 05 01 01 016b00 02 010165"),
        (
            ReplicationCommand::Resend(LaneId(5), vec![(key(), VersionId::Null)]),
            "030124ac02 03 05 01 016b 00",
        ),
        (ReplicationCommand::Receive, "030124ac02 04"),
        (
            import(ImportCommand::Start(Options {
                remote: "r".into(),
                bucket: "b".into(),
                reads: true,
                ..Options::default()
            })),
            "030124ac02 06 00 0172 00 0162 00010000",
        ),
        (
            import(ImportCommand::Advance {
                run: 5,
                from: Position { phase: Phase::Local, after: "k".into() },
                progress: Box::default(),
            }),
            "030124ac02 06 01 05 02016b 0000 00000000 00000000 00000000 00000000 000000 00 00",
        ),
        (
            import(ImportCommand::Fail { run: 5, error: "e".into(), stops: true }),
            "030124ac02 06 02 05 0165 01",
        ),
        (
            import(ImportCommand::PutMarker {
                key: key(),
                lineage: Box::new(Lineage {
                    source: Source::Import { run: 5, time: Timestamp(6) },
                    ..Lineage::default()
                }),
                owner: "u".into(),
            }),
            "030124ac02 06 03 016b 030506 00 000000 00 0175",
        ),
        (
            import(ImportCommand::Change {
                run: 5,
                key: key(),
                version: VersionId::Null,
                time: Timestamp(6),
                to: None,
            }),
            "030124ac02 06 04 05 016b 00 06 00",
        ),
        (import(ImportCommand::Finish), "030124ac02 06 05"),
        (import(ImportCommand::Purge), "030124ac02 06 06"),
        (
            ReplicationCommand::Offer(Box::new(offer)),
            "030124ac02 05 016b 00 05 06 0165 07 00 01 00 000000 000000 0000",
        ),
    ];
    commands.map(|(command, bytes)| (PartitionCommand::Replication { bucket: BUCKET, command }, bytes)).into()
}
