//! Sends a metadata backup to a caller that requests it piece by piece.
//!
//! A task reads one group at a time into a short queue, so the node needs disk space only for one group of
//! which it has no replica. The task holds a snapshot of a group's tables, so it ends when the caller stops
//! asking.

use super::{BackupError, IDENTITY, check_layout, read, stand_still};
use crate::{member::Member, text::with_causes};
use ashlar_metadata::{MetadataNode, ranges::Router};
use ashlar_placement::ClusterMap;
use ashlar_proto::admin::ReceiveBackupReply as Reply;
use ashlar_runtime::{ClockExt, Env, RngExt, TaskHandle, sync::lock};
use ashlar_types::GroupId;
use base64::{Engine, engine::general_purpose::STANDARD};
use std::{
    collections::BTreeMap,
    path::PathBuf,
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};
use tokio::sync::mpsc;
use tonic::Status;

/// In Base64 it stays well below the 4 MiB of a gRPC message.
const PIECE_BYTES: usize = 1 << 20;
/// A caller that is idle for this long is considered gone.
const IDLE_MAX: Duration = Duration::from_secs(60);
/// After this time a call returns without a piece, before the caller times out: fetching a large group is
/// slow.
const WAIT_MAX: Duration = Duration::from_secs(20);
/// A further session evicts the least recently used one.
const SESSIONS_MAX: usize = 4;

type Piece = Result<Reply, BackupError>;

/// Backups that are being sent, by their id.
#[derive(Default)]
pub struct Sessions(Mutex<BTreeMap<String, Session>>);

struct Session {
    pieces: mpsc::Receiver<Piece>,
    task: TaskHandle,
    /// Monotonic time of the last request for a piece.
    used: Duration,
}

impl Drop for Session {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Sessions {
    pub fn begin(&self, member: &Member, kept: Vec<String>) -> Reply {
        let env = &member.env;
        let (queue, pieces) = mpsc::channel(2);
        let made_ms = env.clock.wall().0;
        let sender = Sender {
            env: env.clone(),
            metadata: Arc::clone(&member.metadata_node),
            data_dir: member.data_dir.clone(),
            kept,
            queue,
        };
        let map = member.map.borrow().clone();
        let task = env.tasks.spawn("backup", sender.run(map, Arc::clone(&member.router)));
        let session = format!("{:032x}", env.rng.u128());
        let mut sessions = self.lock();
        if sessions.len() >= SESSIONS_MAX
            && let Some(idle) =
                sessions.iter().min_by_key(|(_, session)| session.used).map(|(id, _)| id.clone())
        {
            sessions.remove(&idle);
        }
        sessions.insert(session.clone(), Session { pieces, task, used: env.clock.monotonic() });
        let (cluster, node) = (member.identity.cluster.to_string(), member.identity.node.0);
        Reply { session, cluster, node, made_ms, build: member.build.into(), ..Reply::default() }
    }

    /// Dropping the future ends the session, because the piece that it was taking would be lost.
    #[ashlar_runtime::boxed]
    pub async fn next(&self, env: &Env, id: String) -> Result<Reply, Status> {
        let ended = || Status::not_found("the backup session has ended on the node; run the command again");
        let mut session = self.lock().remove(&id).ok_or_else(ended)?;
        let reply = match env.clock.timeout(WAIT_MAX, session.pieces.recv()).await {
            Ok(piece) => {
                piece.ok_or_else(ended)?.map_err(|error| Status::unavailable(with_causes(&error)))?
            }
            Err(_) => Reply::default(),
        };
        if !reply.done {
            session.used = env.clock.monotonic();
            self.lock().insert(id, session);
        }
        Ok(reply)
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, Session>> {
        lock(&self.0)
    }
}

struct Sender {
    env: Env,
    metadata: Arc<MetadataNode>,
    data_dir: PathBuf,
    kept: Vec<String>,
    queue: mpsc::Sender<Piece>,
}

impl Sender {
    async fn run(self, map: Arc<ClusterMap>, client: Arc<Router>) {
        let Some(still) = self.or_report(stand_still(&client, &map).await).await else { return };
        for group in map.groups.keys() {
            if self.group(*group).await.is_none() {
                return;
            }
        }
        if self.or_report(check_layout(&*client, &map, still).await).await.is_none() {
            return;
        }
        for name in IDENTITY {
            if self.identity_file(name).await.is_none() {
                return;
            }
        }
        self.send(Ok(Reply { done: true, ..Reply::default() })).await;
    }

    /// `None`, here and below: the backup has failed, or the caller has gone.
    async fn group(&self, group: GroupId) -> Option<()> {
        let failed = |source| BackupError::Group { group, source };
        let mut export = self.or_report(self.metadata.export(group).await.map_err(failed)).await?;
        let mut file = Reply { file: export.name.clone(), group: Some(group.0), ..Reply::default() };
        file.kept = self.kept.contains(&file.file);
        while !file.kept
            && let Some((bytes, rest)) =
                self.or_report(self.metadata.read_export(export).await.map_err(failed)).await?
        {
            export = rest;
            self.append(&mut file, &bytes).await?;
        }
        self.send(Ok(Reply { ends_file: true, ..file })).await
    }

    async fn identity_file(&self, name: &str) -> Option<()> {
        let Some(bytes) = self.or_report(read(&*self.env.disk, &self.data_dir.join(name))).await? else {
            return Some(());
        };
        let mut file = Reply { file: name.to_owned(), ..Reply::default() };
        self.append(&mut file, &bytes).await?;
        self.send(Ok(Reply { ends_file: true, ..file })).await
    }

    async fn append(&self, file: &mut Reply, bytes: &[u8]) -> Option<()> {
        for piece in bytes.chunks(PIECE_BYTES) {
            self.send(Ok(Reply { data: STANDARD.encode(piece), ..file.clone() })).await?;
            file.offset += piece.len() as u64;
        }
        Some(())
    }

    async fn or_report<T>(&self, result: Result<T, BackupError>) -> Option<T> {
        match result {
            Ok(value) => Some(value),
            Err(error) => self.send(Err(error)).await.and(None),
        }
    }

    async fn send(&self, piece: Piece) -> Option<()> {
        self.env.clock.timeout(IDLE_MAX, self.queue.send(piece)).await.ok()?.ok()
    }
}
