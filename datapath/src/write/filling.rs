//! Filling a row from a client, who may be slow.
//!
//! A row has the memory of its parity too, and others wait for it. So a client that does not fill its row at once loses it
//! again: its bytes are gathered as they come, in a budget of their own, and get a row when they are complete.
//!
//! No deadlock: memory to gather in is never waited for. Where there is none, the client keeps its row, unless several
//! tenants together have nearly used up the memory for rows.

use super::intake::Intake;
use crate::{rows::Row, store::Core};
use ashlar_runtime::{ClockExt, Reservation, request};
use ashlar_types::ObjectError;

/// With less than this share of the memory for rows free, slow uploads are refused. One tenant leaves a fifth.
const SCARCE_SHARE: u64 = 8;

/// Reads until the row is full or the body ends.
pub(crate) async fn fill(
    core: &Core,
    geometry: &ashlar_erasure::Geometry,
    intake: &mut Intake,
    mut row: Row,
) -> Result<Row, ObjectError> {
    let mut filled = 0;
    let fast = core.env.clock.timeout(core.settings.fill_max, intake.fill_on(row.room(), &mut filled)).await;
    if let Ok(done) = fast {
        done?;
        return Ok(row.filled(filled));
    }
    let capacity = row.room().len();
    let Ok(memory) = core.settings.memory.gathering.try_reserve(filled as u64) else {
        return fill_kept(core, intake, row, filled).await;
    };
    let mut gathered = Gathered { bytes: row.room()[..filled].to_vec(), memory };
    drop(row);
    let is_complete = gathered.fill(core, intake, capacity).await?;
    let mut row = core.row(geometry, capacity).await?;
    let filled = gathered.bytes.len();
    row.room()[..filled].copy_from_slice(&gathered.bytes);
    drop(gathered);
    if is_complete { Ok(row.filled(filled)) } else { fill_kept(core, intake, row, filled).await }
}

/// Fills the rest of a row that a slow client keeps.
async fn fill_kept(
    core: &Core,
    intake: &mut Intake,
    mut row: Row,
    mut filled: usize,
) -> Result<Row, ObjectError> {
    let (writes, patience) = (&core.settings.memory.writes, core.settings.silence_max);
    loop {
        if let Ok(done) = core.env.clock.timeout(patience, intake.fill_on(row.room(), &mut filled)).await {
            return done.map(|()| row.filled(filled));
        }
        if request::share().is_some_and(|share| share.has_neighbours())
            && writes.available() < writes.limit() / SCARCE_SHARE
        {
            return Err(ObjectError::SlowDown("slow uploads have used up the gateway's memory"));
        }
    }
}

struct Gathered {
    bytes: Vec<u8>,
    memory: Reservation,
}

impl Gathered {
    /// Whether these are all bytes of the row: else there is no memory for more.
    async fn fill(&mut self, core: &Core, intake: &mut Intake, capacity: usize) -> Result<bool, ObjectError> {
        while self.bytes.len() < capacity {
            let next = intake.next(capacity - self.bytes.len()).await?;
            if next.is_empty() {
                break;
            }
            self.bytes.reserve_exact(next.len());
            self.bytes.extend_from_slice(&next);
            match core.settings.memory.gathering.try_reserve(next.len() as u64) {
                Ok(more) => self.memory.join(more),
                // Over by one frame.
                Err(_) => return Ok(false),
            }
        }
        Ok(true)
    }
}
