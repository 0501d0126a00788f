//! Restores the metadata of a cluster from its archive on the drives.
//!
//! ```text
//! gather the shards -> choose a head -> (the operator agrees) -> replay each group -> identity -> as from a backup
//! ```

use super::{
    Home, Restored, Source,
    choice::{Chosen, Readable},
    identity,
    shards::Shards,
};
use anyhow::{Context, bail, ensure};
use ashlar_catalog::{
    archive::{LATE, Name, Object, Position},
    command::SystemCommand,
    encoding::decode,
    state::PieceRewriter,
};
use ashlar_member::{
    archive::{CONFIRMED_KEY, KEY, recovery_key::RecoveryKey, rewrite_entry},
    backup::{Manifest, Origin},
    cluster::{
        credentials::{ROOT_USER, access_key, root_user, totp_seed},
        entry::Entry,
        hold::FromArchive,
        identity::Identity,
        roster::Roster,
    },
    tls::{Authority, Certificates, NodeKey, Replacement},
};
use ashlar_metadata::{
    MetadataConfig,
    node::{
        archive::{Replay, Replayed},
        recover::Pieces,
    },
};
use ashlar_placement::ClusterMap;
use ashlar_runtime::{Disk, Env};
use ashlar_types::{ClusterId, GroupId, NodeId, Timestamp, service::AccessKey};
use bytes::Bytes;
use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

/// In the data directory: the input of `ashlar restore node` on the other nodes.
const IDENTITY_DIR: &str = "restored-identity";
const REPLAY_DIR: &str = "metadata.replay";
const COLLECT: &str =
    "run `ashlar restore collect DIR` there, and name a directory with the files of all nodes";

#[derive(Default)]
pub struct Wanted<'a> {
    /// The files of the other nodes' `ashlar restore collect`.
    pub collected: Option<&'a Path>,
    pub to: Option<Timestamp>,
    pub key: Option<RecoveryKey>,
}

/// A restore that has changed nothing yet.
pub struct Prepared {
    reader: Arc<Reader>,
    readable: Readable,
    chosen: Chosen,
    roster: Roster,
    lock: Box<dyn Send + Sync>,
}

/// The result, besides that of every restore.
pub struct FromDrives {
    pub restored: Restored,
    /// The state has no later change.
    pub time: Timestamp,
    /// `None`: there is no other node.
    pub identity_dir: Option<PathBuf>,
    /// If the secrets were lost.
    pub root_key: Option<AccessKey>,
    /// The first and last time that can be restored, for each history.
    pub histories: Vec<(Timestamp, Timestamp)>,
    pub warnings: Vec<String>,
}

/// Opens the objects of the archive.
struct Reader {
    env: Env,
    shards: Shards,
    key: Option<RecoveryKey>,
}

impl Reader {
    fn unseal(&self, object: &Object) -> io::Result<Option<Vec<Bytes>>> {
        let Some((key, sealed)) = self.key.as_ref().zip(object.sealed.as_ref()) else { return Ok(None) };
        let content = key.open(sealed).and_then(|content| decode(&content).ok());
        content.map(Some).ok_or_else(|| io::Error::other("the recovery key does not open the archive"))
    }

    /// Without the key, `rewrite` replaces the placeholders of group 0's secrets.
    fn read(
        &self,
        name: &Name,
        mut rewrite: impl FnMut(&[u8]) -> io::Result<Vec<u8>>,
    ) -> io::Result<Vec<Vec<u8>>> {
        let object = self.shards.read(name)?;
        let is_whole = name.group != GroupId::SYSTEM || self.key.is_some();
        let parts = self.unseal(&object)?.unwrap_or(object.public);
        parts.iter().map(|part| if is_whole { Ok(part.to_vec()) } else { rewrite(part) }).collect()
    }

    /// Base32, because an MFA seed must be.
    fn random_secret(&self) -> String {
        totp_seed(&*self.env.rng) + &totp_seed(&*self.env.rng)
    }

    fn base(self: &Arc<Self>, group: GroupId, position: &Position) -> Pieces {
        let (reader, mut rewriter) = (Arc::clone(self), PieceRewriter::default());
        Box::new(Readable::base(group, position).flat_map(move |name| {
            let rewrite = |piece: &[u8]| {
                rewriter.rewrite(piece, &|| reader.random_secret()).ok_or(io::ErrorKind::InvalidData.into())
            };
            reader
                .read(&name, rewrite)
                .map_or_else(|error| vec![Err(error)], |all| all.into_iter().map(Ok).collect())
        }))
    }
}

/// The times of a history as `--to` takes them: the end of the second of its first and last state.
pub fn span((first, last): (Timestamp, Timestamp)) -> String {
    let [first, last] = [first, last].map(|time| Timestamp(time.0.next_multiple_of(1000)).rfc3339());
    format!("{first} to {last}")
}

pub fn prepare(env: &Env, home: Home<'_>, wanted: Wanted<'_>) -> anyhow::Result<Prepared> {
    let lock = super::lock(&*env.disk, home.data_dir)?;
    let shards = Shards::gather(env, home, wanted.collected)?;
    let (readable, mut roster) =
        (Readable::of(&shards), Roster::gather(&*env.disk, shards.headers[0].cluster, []));
    shards.headers.iter().filter_map(|header| header.roster.clone()).for_each(|found| roster.merge(found));
    let Some(chosen) = readable.choose(&shards, wanted.to) else {
        let (spans, missing) =
            (Vec::from_iter(readable.histories(&shards).into_iter().map(span)), missing(&roster, &shards));
        ensure!(
            shards.names().next().is_some(),
            "the drives have no metadata archive; restore a backup instead"
        );
        match (wanted.to.filter(|_| !spans.is_empty()), missing) {
            (Some(to), _) => bail!(
                "the archive has no complete state of {}; it has {}",
                to.rfc3339(),
                spans.join(", and ")
            ),
            (None, Some(missing)) => bail!("the archive is incomplete: {missing}; {COLLECT}"),
            (None, None) => bail!("the archive has no complete state; restore a backup instead"),
        }
    };
    if let Some(key) = &wanted.key {
        ensure!(
            sealed_for(&chosen) == Some(key.public()),
            "the state of {} was archived {}. Use another key, leave out --recovery-key to restore without secrets, or \
             choose another state with --to: {}",
            chosen.head.time.rfc3339(),
            if sealed_for(&chosen).is_some() {
                "with another recovery key"
            } else {
                "without a recovery key"
            },
            Vec::from_iter(readable.histories(&shards).into_iter().map(span)).join(", or ")
        );
    }
    Ok(Prepared {
        reader: Arc::new(Reader { env: env.clone(), shards, key: wanted.key }),
        readable,
        chosen,
        roster,
        lock,
    })
}

/// Gives the directory the restored map, and then the manifest that makes it usable. A single node needs none.
fn complete_identity(
    disk: &dyn Disk,
    home: Home<'_>,
    dir: PathBuf,
    at: Timestamp,
) -> anyhow::Result<Option<PathBuf>> {
    let entry = Entry::load(disk, home.data_dir)?;
    if entry.clone().into_map().is_some_and(|map| map.nodes.len() == 1) {
        return Ok(disk.remove_tree(&dir).map(|()| None)?);
    }
    let maker = Identity::load(disk, &dir)?.context("the restored identity is gone")?;
    entry.store(&maker, disk, &dir)?;
    let origin = Origin { cluster: maker.cluster.to_string(), node: maker.node.0, at, build: String::new() };
    Manifest::store_without_groups(disk, &dir, origin)?;
    Ok(Some(dir))
}

fn sealed_for(chosen: &Chosen) -> Option<[u8; 32]> {
    chosen.head.groups.get(&GroupId::SYSTEM)?.position?.base.key
}

/// Names the nodes of which drives were not read.
fn missing(roster: &Roster, shards: &Shards) -> Option<String> {
    let nodes = nodes(roster, |uuid| shards.headers.iter().all(|header| header.drive != uuid))?;
    Some(format!("drives of node {nodes} were not read"))
}

/// The nodes with such a drive in use, as a list.
fn nodes(roster: &Roster, has: impl Fn(ashlar_types::DriveUuid) -> bool) -> Option<String> {
    let nodes = roster.drives_in_use().filter(|(uuid, _)| has(*uuid)).map(|(_, node)| node);
    let nodes = Vec::from_iter(std::collections::BTreeSet::from_iter(nodes).iter().map(NodeId::to_string));
    (!nodes.is_empty()).then(|| nodes.join(", "))
}

impl Prepared {
    /// The warning that a node still has metadata, which the restore discards.
    pub fn survivors(&self) -> Option<String> {
        let headers = &self.reader.shards.headers;
        let nodes = nodes(&self.roster, |uuid| headers.iter().any(|is| is.drive == uuid && is.has_metadata))?;
        Some(format!(
            "metadata survives on these nodes: {nodes}. It may be newer than the archive's state of {}, and is moved \
             aside. To continue from it instead, see `ashlar group recover`",
            self.chosen.head.complete_until().rfc3339()
        ))
    }

    /// Other reasons why the operator may get less than is possible.
    pub fn doubts(&self) -> Vec<String> {
        let skipped = self.chosen.skipped.and_then(|time| {
            let cause = match missing(&self.roster, &self.reader.shards) {
                Some(missing) => format!("{missing}; {COLLECT}"),
                // The last head may have been cut off by the loss itself.
                None if time.since(self.chosen.head.time) <= LATE => return None,
                None => format!("the restore goes back to {}", self.chosen.head.time.rfc3339()),
            };
            Some(format!("the newer state of {} is incomplete: {cause}", time.rfc3339()))
        });
        let keyless = self.reader.key.is_none().then(|| match sealed_for(&self.chosen) {
            Some(_) => "without --recovery-key FILE, all secret keys and passwords are lost".to_owned(),
            None => {
                "this state was archived without a recovery key, so all secret keys and passwords are lost"
                    .to_owned()
            }
        });
        skipped.into_iter().chain(keyless).collect()
    }

    pub async fn run(
        self,
        home: Home<'_>,
        hosting: MetadataConfig,
        progress: &(dyn Fn(String) + Sync),
    ) -> anyhow::Result<FromDrives> {
        let (env, head) = (self.reader.env.clone(), &self.chosen.head);
        let root_key = self.reader.key.is_none().then(|| access_key(&*env.rng, root_user(), "", ""));
        let (map, Replayed { tables, split, is_accepted }) =
            self.replay(home, &hosting, root_key.as_ref(), progress)?;
        let identity_dir = home.data_dir.join(IDENTITY_DIR);
        let identity = self.restore_identity(home, &identity_dir, &map)?;
        let freed = self.reader.shards.headers.iter().filter_map(|header| header.freed).max();
        let (made, has_lost_secrets) = (head.complete_until(), root_key.is_some());
        let is_overtaken = freed > Some(made);
        let archive = Some(FromArchive { complete_until: made, is_overtaken, has_lost_secrets });
        let source = Source { made, split, archive };
        let mut warnings = self.reader.shards.problems.clone();
        warnings.extend(missing(&self.roster, &self.reader.shards));
        warnings.extend(
            self.chosen.skipped.map(|time| format!("the newer state of {} is incomplete", time.rfc3339())),
        );
        warnings.extend(freed.filter(|_| is_overtaken).map(|time| {
            format!(
                "at {}, full drives made the cluster free deleted objects that this state still has",
                time.rfc3339()
            )
        }));
        warnings.extend(
            (!is_accepted).then(|| "root has no key; create one with `ashlar user key add`".to_owned()),
        );
        let root_key = root_key.filter(|_| is_accepted);
        let (time, histories) = (head.time, self.readable.histories(&self.reader.shards));
        // The drives are locked while they are open.
        drop(self.reader);
        let restored = super::install(&env, home, (&identity_dir, identity), tables, source, hosting).await?;
        env.disk.remove_tree(&home.data_dir.join(REPLAY_DIR))?;
        let identity_dir = complete_identity(&*env.disk, home, identity_dir, time)?;
        drop(self.lock);
        Ok(FromDrives { restored, time, identity_dir, root_key, histories, warnings })
    }

    fn replay(
        &self,
        home: Home<'_>,
        hosting: &MetadataConfig,
        root_key: Option<&AccessKey>,
        progress: &dyn Fn(String),
    ) -> anyhow::Result<(Arc<ClusterMap>, Replayed)> {
        let mut replay = Replay::new(hosting, &*self.reader.env.disk, &home.data_dir.join(REPLAY_DIR))?;
        let map = self
            .replay_group(&mut replay, GroupId::SYSTEM, progress)?
            .context("the archive has no cluster map")?;
        for group in map.groups.keys().filter(|group| **group != GroupId::SYSTEM) {
            self.replay_group(&mut replay, *group, progress)?;
        }
        let without_secrets = root_key.into_iter().flat_map(|key| {
            let (id, secret, user) = (key.id.clone(), key.secret.clone(), ROOT_USER.to_owned());
            // The key may be lost, and would only open random secrets.
            let unset = |name: &str| SystemCommand::PutSetting { name: name.to_owned(), value: None };
            [SystemCommand::PutAccessKey { id, secret, user }, unset(KEY), unset(CONFIRMED_KEY)]
        });
        Ok((map, replay.finish(without_secrets.collect())?))
    }

    fn replay_group(
        &self,
        replay: &mut Replay<'_>,
        group: GroupId,
        progress: &dyn Fn(String),
    ) -> anyhow::Result<Option<Arc<ClusterMap>>> {
        let Some(position) = self.chosen.head.groups.get(&group).and_then(|listed| listed.position) else {
            return Ok(replay.group(group, None, &mut std::iter::empty())?);
        };
        let (reader, cut, mut next) = (&self.reader, position.cut.index, position.base.index + 1);
        let size = ashlar_member::size::show_size(position.base.bytes);
        progress(format!("metadata group {group}: a base of {size}, and {} entries", cut + 1 - next));
        let mut entries =
            self.readable.entries(group, &position).into_iter().map_while(|(name, first, last)| {
                let wanted = std::mem::replace(&mut next, last + 1)..=cut;
                let read = || {
                    let entries =
                        reader.read(&name, |entry| rewrite_entry(entry, &|| reader.random_secret()))?;
                    Ok(entries
                        .into_iter()
                        .zip(first..)
                        .filter(|(_, index)| wanted.contains(index))
                        .map(|(it, _)| it)
                        .collect())
                };
                (!wanted.is_empty()).then(read)
            });
        Ok(replay.group(group, Some(reader.base(group, &position)), &mut entries)?)
    }

    /// Writes the directory from which each node gets its identity, and gives this node its own.
    fn restore_identity(&self, home: Home<'_>, dir: &Path, map: &ClusterMap) -> anyhow::Result<Identity> {
        let (env, cluster) = (&self.reader.env, map.cluster);
        let (disk, known) = (&*env.disk, Identity::load(&*env.disk, home.data_dir)?);
        if let Some(known) = known.as_ref().filter(|known| known.cluster != cluster) {
            bail!(
                "{} belongs to another cluster ({}) than the drives",
                home.data_dir.display(),
                known.cluster
            );
        }
        let node = map.nodes.keys().next().copied().unwrap_or_default();
        let certificates = match &known {
            Some(_) => Certificates::load(disk, home.data_dir, cluster)?.reissue(env, node)?,
            None => {
                let (authority, is_unconfirmed) = self.authority(cluster)?;
                Certificates::issue(
                    env,
                    node,
                    authority,
                    Replacement { is_unconfirmed, ..Replacement::default() },
                )?
            }
        };
        if disk.list_dir(dir).is_ok() {
            disk.remove_tree(dir)?;
        }
        disk.create_dir_all(dir)?;
        certificates.store(disk, dir)?;
        self.roster.store(disk, dir)?;
        let maker = Identity { cluster, node, drives: Vec::new() };
        Entry::Member(Box::new(map.clone())).store(&maker, disk, dir)?;
        Ok(known.map_or_else(|| identity::reissue(env, home, dir), Ok)?)
    }

    /// The cluster's CA. A new one without the recovery key, or if a replacement was unconfirmed. In that case the
    /// flag is set, because the restored secrets may be known to a thief.
    fn authority(&self, cluster: ClusterId) -> anyhow::Result<(Authority, bool)> {
        let env = &self.reader.env;
        Ok(match self.reader.unseal(&self.chosen.object)?.as_deref() {
            Some([seed, certificate]) => {
                let key = NodeKey::from_seed(seed[..].try_into()?)?;
                (Authority::restore(cluster, key, certificate.to_vec()), false)
            }
            unsealed => {
                (Authority::make_replacement(&*env.rng, cluster, env.clock.wall())?, unsealed.is_some())
            }
        })
    }
}
