//! The commands of group 0.

use super::*;

pub(super) fn commands() -> Vec<(SystemCommand, &'static str)> {
    let join = JoinNode {
        token_hash: [7; 32],
        rpc: "r".into(),
        s3: "s".into(),
        labels: Labels { rack: "k".into(), zone: "z".into() },
        drives: vec![JoinDrive { uuid: DriveUuid(8), capacity_bytes: 9 }],
    };
    let user = User { id: "u".into(), display_name: "d".into(), email: "e".into() };
    vec![
        (SystemCommand::Form { map: map() }, "03000001010001010172017300000000 0000000100010101000180dddb01"),
        (
            SystemCommand::UpdateMap { expected: MapEpoch(2), map: map() },
            "03000102010100010101720173000000 000000000100010101000180dddb01",
        ),
        (
            SystemCommand::JoinNode(join),
            "0300020707070707 0707070707070707 0707070707070707 0707070707070707 0707070172017301 \
             6b017a010809",
        ),
        (
            SystemCommand::PutJoinToken { token_hash: [7; 32], expires: Timestamp(300) },
            "03000307070707070707070707070707 07070707070707070707070707070707 070707ac02",
        ),
        (
            SystemCommand::ReserveBucket {
                name: name(),
                owner: "o".into(),
                location: "l".into(),
                group: GroupId(3),
                documents: BTreeMap::from([("n".into(), "d".into())]),
            },
            "0300040361626301 6f016c0301016e01 64",
        ),
        (SystemCommand::ActivateBucket { bucket: BUCKET }, "030005ac02"),
        (SystemCommand::RemoveBucket { bucket: BUCKET }, "030006ac02"),
        (
            SystemCommand::PutAccessKey { id: "i".into(), secret: "s".into(), user: "u".into() },
            "030007016901730175",
        ),
        (SystemCommand::DeleteAccessKey { id: "i".into() }, "0300080169"),
        (SystemCommand::AbandonBucket { bucket: BUCKET }, "030009ac02"),
        (SystemCommand::SetETagPolicy { bucket: BUCKET, etags: ETagPolicy::Opaque }, "03000aac0201"),
        (
            SystemCommand::SetBucketDocument { bucket: BUCKET, name: "n".into(), document: Some("d".into()) },
            "03000bac02016e010164",
        ),
        (SystemCommand::PutUser { user: user.clone() }, "03000c017501640165"),
        (SystemCommand::DeleteUser { id: "u".into() }, "03000d0175"),
        (SystemCommand::PutPolicy { name: "n".into(), text: "t".into() }, "03000e016e0174"),
        (SystemCommand::DeletePolicy { name: "n".into() }, "03000f016e"),
        (SystemCommand::SetUserPolicies { user: "u".into(), policies: vec!["n".into()] }, "030010017501016e"),
        (SystemCommand::RestoreUser { user: user.clone() }, "030011017501640165"),
        (SystemCommand::PutSetting { name: "n".into(), value: Some("v".into()) }, "030012016e010176"),
        (
            SystemCommand::CreateUser {
                user: user.clone(),
                access_key: "i".into(),
                secret: "s".into(),
                restore: true,
            },
            "030013 017501640165 0169 0173 01",
        ),
        (
            SystemCommand::AddAccessKey { user, access_key: "i".into(), secret: "s".into() },
            "030014 017501640165 0169 0173",
        ),
        (SystemCommand::RemoveAccessKey { id: "i".into() }, "030015 0169"),
        (SystemCommand::RemovePolicy { name: "n".into() }, "030016 016e"),
        (SystemCommand::AttachPolicy { user: "u".into(), policy: "n".into() }, "030017 0175 016e"),
        (SystemCommand::DetachPolicy { user: "u".into(), policy: "n".into() }, "030018 0175 016e"),
        (
            SystemCommand::ReplaceBucketDocument {
                bucket: BUCKET,
                name: "n".into(),
                expected: "d".into(),
                document: "e".into(),
            },
            "030019 ac02 016e 0164 0165",
        ),
        (
            SystemCommand::ListRecovered {
                group: GroupId(2),
                replica: ReplicaId {
                    node: ashlar_types::NodeId(3),
                    incarnation: ashlar_types::Incarnation(300),
                },
            },
            "03001a 02 03 ac02",
        ),
        (
            SystemCommand::Rights(crate::rights::RightsChange::RevokeSessions { user: "u".into() }),
            "03001b 02 0175",
        ),
        (
            SystemCommand::PutTarget {
                name: "t".into(),
                config: "c".into(),
                secret: Secret("s".into()),
                replace: true,
            },
            "03001c 0174 0163 0173 01",
        ),
        (SystemCommand::DeleteTarget { name: "t".into() }, "03001d 0174"),
        (
            SystemCommand::PutRemote {
                name: "r".into(),
                config: "c".into(),
                secret: Secret("s".into()),
                replace: true,
            },
            "03001e 0172 0163 0173 01",
        ),
        (SystemCommand::DeleteRemote { name: "r".into() }, "03001f 0172"),
        (
            SystemCommand::ChangeRemote { name: "r".into(), expected: "b".into(), config: "c".into() },
            "030020 0172 0162 0163",
        ),
        (
            SystemCommand::replace_map(
                &ClusterMap { feature_level: 5, nodes: [].into(), ..*map() },
                &ClusterMap { epoch: MapEpoch(2), groups: [].into(), ..*map() },
            ),
            "030021 0102 01 00 00 01 80dddb01 0000 0101 01720173000000 00 0000 0000 0000 000100 0000 0000 0000 0000 0000 0000",
        ),
        (
            SystemCommand::ReplaceRemote {
                name: "r".into(),
                expected: "b".into(),
                config: "c".into(),
                secret: Secret("s".into()),
            },
            "030022 0172 0162 0163 0173",
        ),
        (SystemCommand::Site(SiteCommand::Changed(BUCKET, "n".into())), "030023 01 ac02 016e"),
        (
            SystemCommand::Following {
                pass: crate::site::Pass { promotion: 2, change: 7 },
                command: Box::new(SystemCommand::Site(SiteCommand::Copy(vec![]))),
            },
            "030024 0207 23 03 00",
        ),
        (
            SystemCommand::AddUsage(ashlar_types::Timestamp(9), vec![Default::default()]),
            "030025 09 01 0000 0000000000",
        ),
        (
            SystemCommand::History {
                bucket: ashlar_types::BucketId(7),
                command: crate::history::DirectoryCommand::Forget { deletion: 9 },
            },
            "030026 07 02 09",
        ),
    ]
}
