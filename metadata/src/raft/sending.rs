//! A snapshot on its way out, copied to a file before it is sent.
//!
//! While a view of the tables is open, each write also saves the old values of its rows. A transfer takes as long as the
//! network and the other side like, and a local copy is faster. So a task reads the view into
//! a file, as fast as the disk does it at half of its time, and what was copied is sent from there meanwhile.
//!
//! ```text
//! view -copying-> file -next-> call
//!      `-(no room)-> memory, two pieces -next-> call
//! ```
//! The file goes with this value, or when the replica is opened after a crash.

use super::spool::{Spool, Way};
use ashlar_catalog::state::StateSnapshot;
use ashlar_runtime::{Clock, Env, Pool, RngExt, TaskHandle};
use std::{io, path::Path, sync::Arc, time::Duration};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};

/// Pieces that wait in memory if there is no room for them in the file.
const HELD_PIECES: usize = 2;
/// Of what is free on the device a copy may take one part in so many.
const SHARE_OF_FREE: u64 = 2;
/// Between two pieces, however long the disk took.
const PAUSE_MAX: Duration = Duration::from_millis(100);

/// Where a piece is.
enum Copied {
    InFile { offset: u64, len: usize },
    Held { piece: Vec<u8>, _place: OwnedSemaphorePermit },
    End,
}

pub(crate) struct Sending {
    file: Option<Arc<Spool>>,
    pieces: mpsc::UnboundedReceiver<io::Result<Copied>>,
    pool: Pool,
    _copying: TaskHandle,
}

impl Sending {
    /// Begins to copy; `dir` is that of the replica.
    pub(crate) async fn begin(env: &Env, pool: &Pool, dir: &Path, view: StateSnapshot) -> Self {
        let made = {
            let (disk, dir, number) = (Arc::clone(&env.disk), dir.to_owned(), env.rng.u64());
            let closer = pool.clone();
            pool.run(move || {
                let room = disk.usage(&dir)?.available_bytes / SHARE_OF_FREE;
                Ok::<_, io::Error>((Arc::new(Spool::create(disk, closer, &dir, Way::Out, number)?), room))
            })
            .await
        };
        let (file, room) = match made.map_err(io::Error::other).flatten() {
            Ok((file, room)) => (Some(file), room),
            Err(error) => {
                tracing::warn!(
                    %error,
                    "cannot spool a snapshot to disk; sending it directly, which may slow commits"
                );
                (None, 0)
            }
        };
        Self::copied_to(env, pool, file, room, view)
    }

    fn copied_to(env: &Env, pool: &Pool, file: Option<Arc<Spool>>, room: u64, view: StateSnapshot) -> Self {
        let (copied, pieces) = mpsc::unbounded_channel();
        let copy = Copy { view, file: file.clone(), end: 0, room };
        let (clock, copy_pool) = (Arc::clone(&env.clock), pool.clone());
        let copying = env.tasks.spawn("metadata-snapshot", async move {
            // The receiver may have gone: nobody wants the rest then.
            if let Err(error) = copy.run(&*clock, &copy_pool, &copied).await {
                let _ = copied.send(Err(error));
            }
        });
        Self { file, pieces, pool: pool.clone(), _copying: copying }
    }

    /// The next piece; `None` after the last.
    pub(crate) async fn next(&mut self) -> io::Result<Option<Vec<u8>>> {
        let copied = self.pieces.recv().await;
        match copied.unwrap_or_else(|| Err(io::Error::other("spooling the tables was aborted")))? {
            Copied::End => Ok(None),
            Copied::Held { piece, .. } => Ok(Some(piece)),
            Copied::InFile { offset, len } => {
                let file = self.file.clone().ok_or_else(|| io::Error::other("there is no spool file"))?;
                let read = self.pool.run(move || file.read(offset, len)).await;
                read.map_err(io::Error::other)?.map(Some)
            }
        }
    }
}

/// What the task has.
struct Copy {
    view: StateSnapshot,
    file: Option<Arc<Spool>>,
    end: u64,
    room: u64,
}

impl Copy {
    async fn run(
        self,
        clock: &dyn Clock,
        pool: &Pool,
        copied: &mpsc::UnboundedSender<io::Result<Copied>>,
    ) -> io::Result<()> {
        let places = Arc::new(Semaphore::new(HELD_PIECES));
        let mut this = self;
        loop {
            let begun = clock.monotonic();
            let step;
            (this, step) = pool.run(move || this.step()).await.map_err(io::Error::other)??;
            let step = match step {
                Step::End => Copied::End,
                Step::Wrote { offset, len } => Copied::InFile { offset, len },
                Step::NoRoom(piece) => {
                    let place = Arc::clone(&places).acquire_owned().await.map_err(io::Error::other)?;
                    Copied::Held { piece, _place: place }
                }
            };
            let last = matches!(step, Copied::End);
            if copied.send(Ok(step)).is_err() || last {
                return Ok(());
            }
            let pause = (clock.monotonic() - begun).min(PAUSE_MAX);
            if pause > Duration::ZERO {
                clock.sleep(pause).await;
            }
        }
    }

    /// Blocks.
    fn step(mut self) -> io::Result<(Self, Step)> {
        let Some(piece) = self.view.next_piece().map_err(io::Error::other)? else {
            return Ok((self, Step::End));
        };
        let (offset, len) = (self.end, piece.len());
        let end = offset + len as u64;
        let Some(file) = self.file.as_ref().filter(|_| end <= self.room) else {
            return Ok((self, Step::NoRoom(piece)));
        };
        if let Err(error) = file.write(&piece, offset) {
            tracing::warn!(
                %error,
                "cannot spool the rest of a snapshot to disk; sending it directly, which may slow commits"
            );
            self.room = 0;
            return Ok((self, Step::NoRoom(piece)));
        }
        self.end = end;
        Ok((self, Step::Wrote { offset, len }))
    }
}

enum Step {
    Wrote { offset: u64, len: usize },
    NoRoom(Vec<u8>),
    End,
}

#[cfg(test)]
mod tests;
