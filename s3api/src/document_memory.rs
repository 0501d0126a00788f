//! Memory for documents: requests that are parsed as a whole, and long replies until the client has read them.
//!
//! A document is charged to its user's share and to the node's budget as its bytes arrive, so a slow sender holds only
//! what it has sent. Half-read documents could then wait for each other for ever. Each pool therefore lets one
//! document at a time overdraw it.
//!
//! Invariant: one user alone holds at most three quarters of the node's budget: a quarter, and one document.

use crate::error::{ErrorCode, S3Result};
use ashlar_runtime::{ByteBudget, Clock, ClockExt, Reservation, buf::counted, sync::lock};
use bytes::Bytes;
use futures_util::FutureExt;
use std::{
    collections::BTreeMap,
    fmt,
    pin::pin,
    sync::{Arc, Mutex, Weak},
    time::Duration,
};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// A document up to this length is within what its connection may take.
const SHORT_LEN_MAX: usize = 64 << 10;
/// A text and its parsed form, in lengths of the text.
const PARSED: u64 = 3;
/// Longest wait for a turn: clients give up after 60 s without an answer, and send everything again.
const TURN_TIME_MAX: Duration = Duration::from_secs(45);

pub struct DocumentMemory {
    node: Arc<Pool>,
    /// It takes the place of `node` for unsigned requests, which every user can send beside their own.
    unsigned: Arc<Pool>,
    /// Only users who hold or await memory.
    users: Mutex<BTreeMap<String, Weak<Pool>>>,
    clock: Arc<dyn Clock>,
}

struct Pool {
    budget: ByteBudget,
    overdraft: Arc<Semaphore>,
}

/// One document's part of a pool.
struct Claim {
    pool: Arc<Pool>,
    held: Option<Reservation>,
    overdraft: Option<OwnedSemaphorePermit>,
}

/// The memory of one document, which is released when this is dropped.
pub struct Charge {
    memory: Arc<DocumentMemory>,
    user: String,
    /// The user's and the node's. `None` while the document is short.
    claims: Option<Box<[Claim; 2]>>,
}

impl fmt::Debug for Charge {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Charge").field("user", &self.user).finish_non_exhaustive()
    }
}

impl DocumentMemory {
    pub fn new(budget: ByteBudget, clock: Arc<dyn Clock>) -> Arc<Self> {
        Arc::new(Self {
            unsigned: Pool::new(ByteBudget::new(budget.limit() / 8)),
            node: Pool::new(budget),
            users: Mutex::default(),
            clock,
        })
    }

    /// For a new document, which holds nothing yet. `user` is empty for an unsigned request.
    pub fn charge(self: &Arc<Self>, user: &str) -> Charge {
        Charge { memory: Arc::clone(self), user: user.to_owned(), claims: None }
    }

    fn share(&self, user: &str) -> Arc<Pool> {
        let mut users = lock(&self.users);
        users.get(user).and_then(Weak::upgrade).unwrap_or_else(|| {
            let share = Pool::new(ByteBudget::new(self.node.budget.limit() / 4));
            users.retain(|_, share| share.strong_count() > 0);
            users.insert(user.to_owned(), Arc::downgrade(&share));
            share
        })
    }
}

impl Pool {
    fn new(budget: ByteBudget) -> Arc<Self> {
        Arc::new(Self { budget, overdraft: Arc::new(Semaphore::new(1)) })
    }
}

impl Claim {
    async fn grow_to(&mut self, bytes: u64) {
        let more = bytes.saturating_sub(self.held.as_ref().map_or(0, Reservation::bytes));
        if more == 0 || self.overdraft.is_some() {
            return;
        }
        tokio::select! {
            biased;
            Ok(more) = self.pool.budget.reserve(more) => match &mut self.held {
                Some(held) => held.join(more),
                None => self.held = Some(more),
            },
            turn = Arc::clone(&self.pool.overdraft).acquire_owned() => self.overdraft = turn.ok(),
        }
    }

    fn shrink_to(&mut self, bytes: u64) {
        self.held.iter_mut().for_each(|held| held.shrink(bytes));
        if self.held.is_none()
            && let Ok(held) = self.pool.budget.try_reserve(bytes)
        {
            (self.held, self.overdraft) = (Some(held), None);
        }
    }
}

impl Charge {
    /// Waits until the document may have this length. Fails with `SlowDown` after a long wait.
    pub async fn grow_to(&mut self, len: usize) -> S3Result<()> {
        if len <= SHORT_LEN_MAX {
            Ok(())
        } else {
            self.wait([PARSED * len.next_multiple_of(SHORT_LEN_MAX) as u64; 2]).await
        }
    }

    /// Like [`Self::grow_to`], for so many bytes of buffers.
    pub async fn hold(&mut self, bytes: u64) -> S3Result<()> {
        if bytes <= SHORT_LEN_MAX as u64 { Ok(()) } else { self.wait([bytes; 2]).await }
    }

    /// Waits for the user's turn to build a list of about this length. Other users cannot delay that.
    pub async fn begin_list(&mut self, len: usize) -> S3Result<()> {
        self.wait([len as u64, 0]).await
    }

    /// [`Self::reply`] for a list, which is now charged with its real length.
    pub async fn end_list(mut self, list: Bytes) -> S3Result<Bytes> {
        if list.len() > SHORT_LEN_MAX {
            self.wait([list.len() as u64; 2]).await?;
        }
        Ok(self.reply(list))
    }

    /// For so many bytes of the user's share, and of the node's budget.
    #[ashlar_runtime::boxed]
    async fn wait(&mut self, bytes: [u64; 2]) -> S3Result<()> {
        let memory = &self.memory;
        // The longest document has to fit the smallest node, and leave room for other users.
        let [of_user, of_node] = bytes.map(|bytes| bytes.min(memory.node.budget.limit() / 2));
        let [user, node] = &mut **self.claims.get_or_insert_with(|| {
            let common = if self.user.is_empty() { &memory.unsigned } else { &memory.node };
            let pools = [memory.share(&self.user), Arc::clone(common)];
            Box::new(pools.map(|pool| Claim { pool, held: None, overdraft: None }))
        });
        // Other documents of its user may be waiting for the one that overdraws the node.
        if node.overdraft.is_some() {
            return Ok(());
        }
        let mut growing = pin!(async {
            user.grow_to(of_user).await;
            node.grow_to(of_node).await;
        });
        if growing.as_mut().now_or_never().is_some() {
            return Ok(());
        }
        memory.clock.timeout(TURN_TIME_MAX, growing).await.map_err(|_| ErrorCode::SlowDown.into())
    }

    /// The same bytes, which keep their part of the charge until the connection has sent them.
    pub fn reply(mut self, bytes: Bytes) -> Bytes {
        let Some(claims) = self.claims.as_mut().filter(|_| bytes.len() > SHORT_LEN_MAX) else { return bytes };
        claims.iter_mut().for_each(|claim| claim.shrink_to(bytes.len() as u64));
        counted(bytes, self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ashlar_runtime::RealClock;
    use futures_util::future::try_join_all;

    const LIMIT: u64 = 6 << 20;

    fn memory() -> (Arc<DocumentMemory>, ByteBudget) {
        let budget = ByteBudget::new(LIMIT);
        (DocumentMemory::new(budget.clone(), Arc::new(RealClock::new())), budget)
    }

    #[tokio::test(start_paused = true)]
    async fn an_unread_reply_delays_only_its_own_user() {
        let (memory, budget) = memory();
        let is_served = |user| memory.charge(user).begin_list(8 << 20).now_or_never().is_some();
        let mut charge = memory.charge("ann");
        charge.begin_list(8 << 20).await.unwrap();
        let unread = charge.end_list(vec![0; 2 << 20].into()).await.unwrap();
        assert_eq!(budget.available(), LIMIT - (2 << 20));
        assert_eq!((is_served("ann"), is_served("ben")), (false, true));
        assert_eq!(memory.charge("ann").begin_list(8 << 20).await.unwrap_err().code, ErrorCode::SlowDown);
        memory.charge("ann").grow_to(SHORT_LEN_MAX).await.unwrap();
        drop(unread);
        assert!(is_served("ann"));
        assert_eq!(budget.available(), LIMIT);
    }

    #[tokio::test]
    async fn documents_that_arrive_together_all_end() {
        let (memory, budget) = memory();
        let documents = (0..60).map(|number| {
            let mut charge = memory.charge(&format!("user {}", number % 6));
            async move {
                for len in (0..2 << 20).step_by(50_000) {
                    charge.grow_to(len).await?;
                    tokio::task::yield_now().await;
                }
                S3Result::Ok(())
            }
        });
        try_join_all(documents).await.unwrap();
        assert_eq!(budget.available(), LIMIT);
    }
}
