//! One client: a request at a time, until the run is over.

use crate::{
    content::{Content, Random},
    exchange::{Exchange, Failure, Wanted, between},
    place::{BucketPrefix, encoded},
    plan::{Operation, Plan},
    samples::Sample,
    space::Allowance,
};
use ashlar_runtime::Clock;
use bytes::Bytes;
use futures_util::future::select;
use http::Method;
use std::{
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};
use tokio::sync::{mpsc, watch};

/// Samples are sent in batches at this interval.
const FLUSH: Duration = Duration::from_millis(250);
const PAGE_KEYS: &str = "1000";
/// After a failure, so that a store that is away is not asked a thousand times a second.
const AFTER_FAILURE: Duration = Duration::from_millis(50);

/// Plan, places, bytes and clock of a run, the same for all its clients.
pub(crate) struct Shared {
    pub(crate) plan: Plan,
    pub(crate) places: Vec<BucketPrefix>,
    /// Objects in each place that are there before the run, for clients to read.
    pub(crate) objects: u64,
    pub(crate) content: Content,
    pub(crate) allowance: Allowance,
    pub(crate) clock: Arc<dyn Clock>,
    /// When counting begins.
    pub(crate) counts_from: Duration,
    /// Requests that were due so far, where a rate is asked for.
    pub(crate) due: AtomicU64,
}

pub(crate) struct Client {
    pub(crate) number: usize,
    pub(crate) exchange: Exchange,
    pub(crate) shared: Arc<Shared>,
    pub(crate) place: BucketPrefix,
    pub(crate) random: Random,
    /// Objects that it has begun to write so far.
    pub(crate) written: u64,
    /// Numbers of its objects that the store has now.
    pub(crate) there: Vec<u64>,
}

/// Bytes and keys that a request transferred.
#[derive(Default)]
struct Brought {
    bytes: u64,
    keys: u64,
}

impl Client {
    /// Gives how many objects it has begun to write.
    pub(crate) async fn work(
        mut self,
        samples: mpsc::UnboundedSender<Vec<Sample>>,
        mut stop: watch::Receiver<bool>,
    ) -> u64 {
        let shared = Arc::clone(&self.shared);
        let (clock, end) = (&shared.clock, shared.counts_from + shared.plan.time);
        let (mut gathered, mut flushed) = (Vec::new(), clock.monotonic());
        loop {
            let began = match shared.next_due() {
                None => clock.monotonic(),
                Some(due) => {
                    let ahead = due.saturating_sub(clock.monotonic());
                    if due < end && !ahead.is_zero() {
                        select(clock.sleep(ahead), pin!(stop.wait_for(|stop| *stop))).await;
                    }
                    due
                }
            };
            if began >= end || *stop.borrow() || shared.allowance.is_used_up() {
                break;
            }
            let operation = self.choose();
            if matches!(operation, Operation::Put | Operation::Multipart) {
                let len = shared.len(&self.place.own(self.number, self.written));
                if began >= shared.counts_from {
                    if !shared.allowance.take(len) {
                        break;
                    }
                } else if !shared.allowance.take_for_warm_up(len) {
                    // Where a rate is asked for, the request is left out: later ones stay on time.
                    if shared.plan.rate.is_none() {
                        let ahead = shared.counts_from.saturating_sub(began);
                        select(clock.sleep(ahead), pin!(stop.wait_for(|stop| *stop))).await;
                    }
                    continue;
                }
            }
            // Also when the run is over meanwhile: a write that is given up could come after all has been removed.
            let brought = self.ask(operation).await;
            let now = clock.monotonic();
            let failure = brought.as_ref().err().map(|Failure(failure)| failure.clone());
            let is_failed = failure.is_some();
            if let Some(ended) = now.checked_sub(shared.counts_from) {
                let Brought { bytes, keys } = brought.unwrap_or_default();
                gathered.push(Sample {
                    operation,
                    ended,
                    took: now.saturating_sub(began),
                    bytes,
                    keys,
                    failure,
                });
            }
            if now >= flushed + FLUSH {
                flushed = now;
                // Nobody gathers any more: the run is over.
                if samples.send(std::mem::take(&mut gathered)).is_err() {
                    break;
                }
            }
            if is_failed {
                clock.sleep(AFTER_FAILURE).await;
            }
        }
        let _ = samples.send(gathered);
        self.written
    }

    fn choose(&mut self) -> Operation {
        let operation = self.shared.plan.mix.pick(self.random.next());
        // There is nothing to delete yet.
        if operation == Operation::Delete && self.there.is_empty() { Operation::Put } else { operation }
    }

    async fn ask(&mut self, operation: Operation) -> Result<Brought, Failure> {
        match operation {
            Operation::Put => {
                let (number, key, body) = self.new_object();
                let len = body.len() as u64;
                let path = self.place.path(&key);
                self.exchange.send(Method::PUT, &path, &[], body, Wanted::Len).await?;
                self.there.push(number);
                Ok(Brought { bytes: len, keys: 0 })
            }
            Operation::Get => {
                let key = self.any_shared();
                let written = self.shared.object(&key);
                let (path, len) = (self.place.path(&key), written.len() as u64);
                let wanted = if self.shared.plan.verify { Wanted::Same(written) } else { Wanted::Len };
                let answer = self.exchange.send(Method::GET, &path, &[], Bytes::new(), wanted).await?;
                if answer.len != len {
                    return Err(Failure("fewer bytes than written".to_owned()));
                }
                Ok(Brought { bytes: answer.len, keys: 0 })
            }
            Operation::Head => {
                let key = self.any_shared();
                let path = self.place.path(&key);
                self.exchange.send(Method::HEAD, &path, &[], Bytes::new(), Wanted::Len).await?;
                Ok(Brought::default())
            }
            Operation::List => self.list().await,
            Operation::Delete => {
                let Some(number) = self.there.pop() else { return Ok(Brought::default()) };
                let path = self.place.path(&self.place.own(self.number, number));
                self.exchange.send(Method::DELETE, &path, &[], Bytes::new(), Wanted::Len).await?;
                Ok(Brought::default())
            }
            Operation::Multipart => self.upload().await,
        }
    }

    fn new_object(&mut self) -> (u64, String, Bytes) {
        let number = self.written;
        self.written += 1;
        let key = self.place.own(self.number, number);
        let body = self.shared.object(&key);
        (number, key, body)
    }

    fn any_shared(&mut self) -> String {
        self.place.shared(self.random.next() % self.shared.objects.max(1))
    }

    async fn list(&mut self) -> Result<Brought, Failure> {
        let place = &self.place;
        let path = format!(
            "{}?list-type=2&max-keys={PAGE_KEYS}&prefix={}&start-after={}",
            place.bucket_path(),
            encoded(&place.shared_prefix()),
            encoded(&place.shared(self.random.next() % self.shared.objects.max(1)))
        );
        let answer = self.exchange.send(Method::GET, &path, &[], Bytes::new(), Wanted::Bytes).await?;
        let keys = memchr::memmem::find_iter(&answer.bytes, b"<Key>").count() as u64;
        Ok(Brought { bytes: answer.len, keys })
    }

    /// Its parts follow each other: several uploads at a time are several clients.
    async fn upload(&mut self) -> Result<Brought, Failure> {
        let (number, key, body) = self.new_object();
        let path = self.place.path(&key);
        let begun = self
            .exchange
            .send(Method::POST, &format!("{path}?uploads="), &[], Bytes::new(), Wanted::Bytes)
            .await?;
        let upload = between(&begun.bytes, "<UploadId>", "</UploadId>")
            .ok_or_else(|| Failure("an upload without an id".to_owned()))?;
        let upload = encoded(&upload);
        let part_size = usize::try_from(self.shared.plan.part_size).unwrap_or(usize::MAX);
        let (mut parts, mut at) = (String::new(), 0);
        for part in 1.. {
            let end = body.len().min(at + part_size);
            let bytes = body.slice(at..end);
            let part_path = format!("{path}?partNumber={part}&uploadId={upload}");
            let sent = self.exchange.send(Method::PUT, &part_path, &[], bytes, Wanted::Len).await?;
            parts += &format!("<Part><PartNumber>{part}</PartNumber><ETag>{}</ETag></Part>", sent.etag);
            at = end;
            if at == body.len() {
                break;
            }
        }
        let document = format!("<CompleteMultipartUpload>{parts}</CompleteMultipartUpload>");
        let complete = format!("{path}?uploadId={upload}");
        let done = self.exchange.send(Method::POST, &complete, &[], document.into(), Wanted::Bytes).await?;
        // S3 may find out after it has begun to answer.
        if let Some(code) = between(&done.bytes, "<Code>", "</Code>") {
            return Err(Failure(format!("200 {code}")));
        }
        self.there.push(number);
        Ok(Brought { bytes: body.len() as u64, keys: 0 })
    }
}

impl Shared {
    /// All of the object's bytes, the same each time.
    pub(crate) fn object(&self, key: &str) -> Bytes {
        self.content.of(key, self.len(key))
    }

    fn len(&self, key: &str) -> u64 {
        self.content.len(key, &self.plan.sizes)
    }

    /// When the next request has to begin; `None`: at once.
    fn next_due(&self) -> Option<Duration> {
        let rate = self.plan.rate?;
        let number = self.due.fetch_add(1, Ordering::Relaxed);
        let first = self.counts_from.saturating_sub(self.plan.warm_up);
        Some(first + Duration::try_from_secs_f64(number as f64 / rate).unwrap_or(Duration::MAX / 2))
    }
}
