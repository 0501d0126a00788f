//! Encrypted objects against a map of their bytes and keys, under random puts, appends, copies and reads.

use crate::{
    sealed::{SEGMENT, assert_silent, canaries, customer, opening},
    world::{Choice, World, body, bucket, collect, key, profile, put},
};
use ashlar_datapath::{Keyring, StoreKey};
use ashlar_hashing::checksum;
use ashlar_types::{
    ChecksumAlgorithm, CustomerKey, NamedKey, RangeRequest, SealWith,
    service::{CopyObject, CopySource, PutObject, Selection},
};
use bytes::Bytes;
use proptest::{prelude::*, sample::Index, test_runner::RngSeed};
use std::collections::BTreeMap;

const NAMES: [&str; 2] = ["a", "b"];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Way {
    Store,
    Named,
    Client(u8),
}

impl Way {
    fn seal(self) -> SealWith {
        match self {
            Self::Store => SealWith::Store,
            Self::Named => SealWith::Named(NamedKey { id: "n".into(), ..NamedKey::default() }),
            Self::Client(byte) => SealWith::Customer(customer(byte)),
        }
    }

    /// The key that readers send.
    fn key(self) -> Option<CustomerKey> {
        if let Self::Client(byte) = self { Some(customer(byte)) } else { None }
    }
}

#[derive(Clone, Debug)]
enum Step {
    Put {
        len: usize,
        frame: usize,
    },
    Append {
        len: usize,
        frame: usize,
    },
    /// Copies the other object, and opens it with the key of this way.
    Copy(Way),
    Read(Index, Index),
}

fn way() -> impl Strategy<Value = Way> {
    prop::sample::select(&[Way::Store, Way::Named, Way::Client(1), Way::Client(2)][..])
}

fn step() -> impl Strategy<Value = Step> {
    let at_an_edge =
        (0..3_usize, 0..5_usize).prop_map(|(whole, off)| (whole * SEGMENT + off).saturating_sub(2));
    let len = prop_oneof![at_an_edge, 0..3 * SEGMENT];
    let sent = (len, prop_oneof![Just(SEGMENT), 1000..3 * SEGMENT]);
    prop_oneof![
        1 => sent.clone().prop_map(|(len, frame)| Step::Put { len, frame }),
        3 => sent.prop_map(|(len, frame)| Step::Append { len, frame }),
        2 => way().prop_map(Step::Copy),
        2 => any::<(Index, Index)>().prop_map(|(a, b)| Step::Read(a, b)),
    ]
}

struct Model {
    world: World,
    objects: BTreeMap<&'static str, (Way, Vec<u8>)>,
}

impl Model {
    async fn write(&mut self, name: &'static str, way: Way, len: usize, frame: usize, appends: bool) {
        let known = self.objects.get(name).filter(|_| appends);
        let mut whole = known.map(|(_, bytes)| bytes.clone()).unwrap_or_default();
        let bytes = [canaries(len / 2), self.world.bytes(len - len / 2)].concat();
        let payload = body(bytes.chunks(frame).map(Bytes::copy_from_slice).collect(), Some(len));
        let append_at = known.map(|_| whole.len() as u64);
        let put = PutObject { append_at, seal: way.seal(), ..put(name, payload) };
        let written = self.world.store.put_object(put).await;
        assert_eq!(written.is_ok(), known.is_none_or(|(has, _)| *has == way), "{written:?}");
        if let Ok(written) = written {
            whole.extend(bytes);
            assert_eq!(written.checksum.unwrap().checksum, checksum(ChecksumAlgorithm::Crc64Nvme, &whole));
            self.objects.insert(name, (way, whole));
        }
    }

    async fn copy(&mut self, from: &str, opened_by: Way, to: &'static str, way: Way) {
        let source = CopySource {
            bucket: bucket(),
            key: key(from),
            version: None,
            condition: Default::default(),
            customer_key: opened_by.key(),
        };
        let copy = CopyObject {
            source,
            bucket: bucket(),
            key: key(to),
            replace_metadata: None,
            owner: "me".to_owned(),
            acl: Default::default(),
            lock: Default::default(),
            seal: way.seal(),
            condition: Default::default(),
            checksum: None,
        };
        let copied = self.world.store.copy_object(copy).await.map(drop);
        let opened = self.objects.get(from).filter(|(has, _)| has.key() == opened_by.key());
        assert_eq!(copied.is_ok(), opened.is_some(), "{copied:?}");
        if let Some((_, bytes)) = opened {
            self.objects.insert(to, (way, bytes.clone()));
        }
    }

    async fn read(&self, name: &str, way: Way, between: Option<(Index, Index)>) {
        let opened = self.objects.get(name).filter(|(has, _)| has.key() == way.key());
        let (selection, expected) = match (between, opened.map(|(_, bytes)| &bytes[..])) {
            (Some((a, b)), Some(bytes)) if !bytes.is_empty() => {
                let (a, b) = (a.index(bytes.len()), b.index(bytes.len()));
                let range = RangeRequest::Between { first: a.min(b) as u64, last: a.max(b) as u64 };
                (Selection::Range(range), Some(&bytes[a.min(b)..=a.max(b)]))
            }
            (_, bytes) => (Selection::Whole, bytes),
        };
        let found = match self.world.store.get_object(opening(name, selection, way.key())).await {
            Ok(read) => Some(collect(read.body.unwrap()).await.unwrap()),
            Err(_) => None,
        };
        assert!(
            found.as_deref() == expected,
            "{name} by {way:?}: {:?} bytes",
            found.map(|bytes| bytes.len())
        );
    }
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::with_cases(40) })]
    /// A step without a way takes that of its object.
    #[test]
    fn encrypted_objects_are_their_bytes_and_open_with_their_key_alone(
        seed: u64,
        steps in prop::collection::vec((0..NAMES.len(), prop::option::weighted(0.4, way()), step()), 1..20),
    ) {
        let tune = |settings: &mut ashlar_datapath::Settings| {
            let keys = [(None, 1), (Some("n".to_owned()), 2)];
            settings.keyring = Keyring::new(keys.map(|(name, byte)| StoreKey { name, key: [byte; 32] }));
        };
        tokio::runtime::Builder::new_current_thread().build().unwrap().block_on(async {
            let world = World::new(Choice { seed, tune, ..Choice::of(profile(4, 2, 2, 2048)) });
            world.metadata.raise_level();
            let mut model = Model { world, objects: BTreeMap::new() };
            for (index, way, step) in steps {
                let name = NAMES[index];
                let way = way.or(model.objects.get(name).map(|(way, _)| *way)).unwrap_or(Way::Store);
                match step {
                    Step::Put { len, frame } => model.write(name, way, len, frame, false).await,
                    Step::Append { len, frame } => model.write(name, way, len, frame, true).await,
                    Step::Copy(opened_by) => model.copy(NAMES[1 - index], opened_by, name, way).await,
                    Step::Read(a, b) => model.read(name, way, Some((a, b))).await,
                }
            }
            for (name, (way, _)) in &model.objects {
                model.read(name, *way, None).await;
            }
            assert_silent(&model.world);
        });
    }
}
