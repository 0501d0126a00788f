//! The concurrent writes of one archive. Only the newest one is still being fed; the others are committing.

use crate::error::S3Result;
use ashlar_types::{BodyError, BodyFrame, BodyStream, ObjectKey};
use bytes::Bytes;
use futures_util::{
    StreamExt,
    stream::{self, FuturesUnordered},
};
use std::{
    collections::BTreeSet,
    pin::pin,
    task::{Poll, ready},
};
use tokio::sync::mpsc;

const WRITES_AT_ONCE: usize = 16;

/// A write returns its key. The first failure is returned by whichever method is running.
pub(super) struct Writes<F> {
    running: FuturesUnordered<F>,
    keys: BTreeSet<ObjectKey>,
    /// The body of the newest write.
    body: Option<mpsc::Sender<Bytes>>,
}

impl<F: Future<Output = S3Result<ObjectKey>>> Writes<F> {
    pub(super) fn new() -> Self {
        Self { running: FuturesUnordered::new(), keys: BTreeSet::new(), body: None }
    }

    /// Waits until a write of `key` may start, and returns its body. Of two files with one name, the last is written
    /// last.
    pub(super) async fn next_body(&mut self, key: &ObjectKey, mut len: u64) -> S3Result<BodyStream> {
        while self.keys.len() == WRITES_AT_ONCE || self.keys.contains(key) {
            let done = self.running.next().await.expect("each key has a running write")?;
            self.keys.remove(&done);
        }
        self.keys.insert(key.clone());
        let (sender, mut pieces) = mpsc::channel::<Bytes>(1);
        self.body = Some(sender);
        Ok(Box::pin(stream::poll_fn(move |context| {
            if len == 0 {
                return Poll::Ready(None);
            }
            let piece = ready!(pieces.poll_recv(context));
            len = piece.as_ref().map_or(0, |piece| len - piece.len() as u64);
            Poll::Ready(Some(piece.map(BodyFrame::Data).ok_or(BodyError::Incomplete)))
        })))
    }

    /// Starts the write that has the newest body.
    pub(super) fn start(&mut self, write: F) {
        self.running.push(write);
    }

    pub(super) async fn feed(&mut self, piece: Bytes) -> S3Result<()> {
        let body = self.body.clone().expect("data follows its file");
        // A write that drops its body is failing, and will say why.
        self.during(body.send(piece)).await.map(drop)
    }

    /// Keeps the writes running while `work` is awaited.
    pub(super) async fn during<T>(&mut self, work: impl Future<Output = T>) -> S3Result<T> {
        let mut work = pin!(work);
        loop {
            let done = tokio::select! {
                biased;
                Some(done) = self.running.next() => done?,
                outcome = &mut work => return Ok(outcome),
            };
            self.keys.remove(&done);
        }
    }

    pub(super) async fn finish(mut self) -> S3Result<()> {
        while let Some(done) = self.running.next().await {
            done?;
        }
        Ok(())
    }
}
