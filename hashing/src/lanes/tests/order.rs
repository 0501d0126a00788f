//! Who is hashed when, and who waits: seen by a hash function that notes what it is given.

use super::*;
use crate::framing::{BLOCK_BYTES, Block};
use ashlar_runtime::sync::Mutex;
use futures_util::FutureExt;
use std::{
    sync::atomic::{AtomicUsize, Ordering},
    task::{Context, Wake, Waker},
};

/// Hashes nothing, notes the first byte of each block, and panics at a block of `POISON`.
#[derive(Clone, Copy, Debug)]
struct Notes {
    blocks: &'static Mutex<Vec<u8>>,
    lanes: usize,
}

const POISON: u8 = 0xff;

impl Notes {
    fn new(lanes: usize) -> Self {
        Self { blocks: Box::leak(Box::default()), lanes }
    }

    /// What was hashed so far, a letter for as many blocks as came in a row. Padding is no letter.
    fn order(self) -> String {
        let mut order = self.blocks.lock().unwrap().clone();
        order.dedup();
        order.into_iter().filter(u8::is_ascii).map(char::from).collect()
    }
}

impl BlockHash for Notes {
    type Chaining = ();
    type Digest = ();
    const START: () = ();

    fn lanes(self) -> usize {
        self.lanes
    }

    fn compress(self, _chaining: &mut [()], messages: &[&[Block]]) {
        for block in messages.iter().copied().flatten() {
            assert!(block[0] != POISON, "planned");
            self.blocks.lock().unwrap().push(block[0]);
        }
    }

    fn length_bytes(_bits: u64) -> [u8; 8] {
        [0; 8]
    }

    fn digest((): ()) {}
}

/// With one worker that runs when the test waits.
fn service(hash: Notes) -> Arc<Service<Notes>> {
    Arc::new(Service::new(&Tasks::new(Arc::new(OneThread)), "notes", 1, hash))
}

fn piece(letter: u8, len: usize) -> Bytes {
    vec![letter; len].into()
}

async fn let_the_worker_run() {
    for _ in 0..10 {
        tokio::task::yield_now().await;
    }
}

#[tokio::test]
async fn who_comes_first_is_hashed_first_and_long_pieces_take_turns() {
    let notes = Notes::new(1);
    let service = service(notes);
    let mut streams = Vec::new();
    for (letter, len) in
        [(b'a', 2 * TURN_BYTES), (b'b', BLOCK_BYTES), (b'c', TURN_BYTES + 1), (b'd', BLOCK_BYTES)]
    {
        let mut stream = Digester::new(Arc::clone(&service));
        stream.update(piece(letter, len)).now_or_never().unwrap().unwrap();
        streams.push(stream);
    }
    assert_eq!(notes.order(), "", "the worker did not run yet");
    let_the_worker_run().await;
    assert_eq!(notes.order(), "abcda");
}

#[tokio::test]
async fn a_stream_waits_when_too_many_of_its_pieces_do() {
    let service = service(Notes::new(1));
    let mut stream = Digester::new(service);
    for _ in 0..PIECES_WAITING_MAX {
        assert_eq!(stream.update(piece(b'a', BLOCK_BYTES)).now_or_never(), Some(Ok(())));
    }
    assert_eq!(stream.update(piece(b'b', BLOCK_BYTES)).now_or_never(), None);
    let_the_worker_run().await;
    assert_eq!(stream.update(piece(b'c', BLOCK_BYTES)).now_or_never(), Some(Ok(())));
}

#[tokio::test]
async fn what_a_dropped_stream_left_is_freed_at_once_and_not_hashed() {
    let notes = Notes::new(2);
    let service = service(notes);
    let (mut gone, mut stays) = (Digester::new(Arc::clone(&service)), Digester::new(service));
    let left = piece(b'a', BLOCK_BYTES);
    gone.update(left.clone()).await.unwrap();
    stays.update(piece(b'b', BLOCK_BYTES)).await.unwrap();
    drop(gone);
    assert!(left.is_unique());
    stays.finish().await.unwrap();
    assert!(!notes.order().contains('a'), "{}", notes.order());
}

#[tokio::test]
async fn a_panic_fails_the_streams_in_lanes_and_the_worker_lives_on() {
    let service = service(Notes::new(2));
    let [mut poisoned, mut beside, mut behind] = [(); 3].map(|()| Digester::new(Arc::clone(&service)));
    poisoned.update(piece(POISON, BLOCK_BYTES)).await.unwrap();
    beside.update(piece(b'b', BLOCK_BYTES)).await.unwrap();
    behind.update(piece(b'c', BLOCK_BYTES)).await.unwrap();
    assert_eq!(poisoned.finish().await, Err(Closed));
    assert_eq!(beside.update(piece(b'b', 1)).await, Err(Closed));
    assert_eq!(behind.finish().await, Ok(()));
}

#[tokio::test]
async fn workers_end_with_the_last_stream() {
    let tasks = Tasks::new(Arc::new(OneThread));
    let service = Arc::new(Service::new(&tasks, "notes", 3, Notes::new(1)));
    let queue = Arc::downgrade(&service.queue);
    let stream = Digester::new(service);
    let_the_worker_run().await;
    assert!(queue.upgrade().is_some());
    drop(stream);
    let_the_worker_run().await;
    assert!(queue.upgrade().is_none());
}

#[tokio::test]
async fn streams_that_arrive_together_wake_one_worker() {
    struct Wakes(AtomicUsize);
    impl Wake for Wakes {
        fn wake(self: std::sync::Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }
    let (service, wakes) = (service(Notes::new(4)), std::sync::Arc::new(Wakes(AtomicUsize::new(0))));
    let waker = Waker::from(std::sync::Arc::clone(&wakes));
    let mut workers = [(); 2].map(|()| Box::pin(service.queue.wait()));
    for worker in &mut workers {
        assert!(worker.poll_unpin(&mut Context::from_waker(&waker)).is_pending());
    }
    let mut streams = [(); 2].map(|()| Digester::new(Arc::clone(&service)));
    for stream in &mut streams {
        stream.update(piece(b'a', BLOCK_BYTES)).now_or_never().unwrap().unwrap();
    }
    assert_eq!(wakes.0.load(Ordering::Relaxed), 1);
}
