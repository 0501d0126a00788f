//! Buckets with a quota: few keys, puts that do not always fit, a limit that clients change, counters that they read.
//!
//! Each bucket gets few calls, then another one takes its place: its whole history is judged at once.

use super::{
    Inner,
    caller::{Caller, Failed, Pace},
    words,
};
use crate::check::{
    history::{Condition, Moment},
    quota::{self, Admitted, QuotaCall},
    search::Span,
};
use ashlar_catalog::{
    ask,
    command::{Command, Done, PartitionCommand, PutVersion, Refusal},
};
use ashlar_runtime::sync::lock;
use ashlar_types::{
    GroupId, ObjectMetadata, VersionUid,
    service::{BucketInfo, DeleteKey, Quota},
};
use std::sync::{Mutex, MutexGuard};

const CALLS_PER_BUCKET: usize = 40;
const KEYS: u64 = 4;
/// Of what is put: so that a handful fills a bucket.
const UNIT_BYTES: u64 = 10;

#[derive(Default)]
pub(crate) struct Quotas(Mutex<State>);

#[derive(Default)]
struct State {
    moment: u64,
    /// Somebody makes the next bucket.
    making: bool,
    buckets: Vec<Bucket>,
}

struct Bucket {
    info: BucketInfo,
    /// `None`: it surely was not done.
    calls: Vec<Option<(Span, QuotaCall)>>,
    begun: usize,
}

/// What a client does next.
enum Turn {
    Call(BucketInfo, usize),
    Make(usize),
    Wait,
}

impl Quotas {
    fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.0)
    }

    fn turn(&self) -> Turn {
        let mut state = self.state();
        let number = state.buckets.len();
        if let Some(bucket) = state.buckets.last_mut().filter(|bucket| bucket.begun < CALLS_PER_BUCKET) {
            bucket.begun += 1;
            return Turn::Call(bucket.info.clone(), number - 1);
        }
        if std::mem::replace(&mut state.making, true) { Turn::Wait } else { Turn::Make(number) }
    }

    fn made(&self, info: Option<BucketInfo>) {
        let mut state = self.state();
        state.making = false;
        state.buckets.extend(info.map(|info| Bucket { info, calls: Vec::new(), begun: 0 }));
    }

    fn moment(&self) -> Moment {
        let mut state = self.state();
        state.moment += 1;
        Moment(state.moment)
    }

    /// Writes the call down as one that may take effect at any time. Returns its place.
    fn invoke(&self, bucket: usize, call: QuotaCall) -> usize {
        let invoked = self.moment();
        let calls = &mut self.state().buckets[bucket].calls;
        calls.push(Some((Span { invoked, returned: None }, call)));
        calls.len() - 1
    }

    fn finish(&self, bucket: usize, place: usize, call: QuotaCall) {
        let returned = Some(self.moment());
        if let Some((span, known)) = &mut self.state().buckets[bucket].calls[place] {
            (span.returned, *known) = (returned, call);
        }
    }

    fn not_done(&self, bucket: usize, place: usize) {
        self.state().buckets[bucket].calls[place] = None;
    }

    /// Violations, and how many buckets were judged and how many not.
    pub(crate) fn judge(&self) -> (Vec<String>, usize, usize) {
        let state = self.state();
        let (mut violations, mut undecided) = (Vec::new(), 0);
        for bucket in &state.buckets {
            let calls: Vec<_> = bucket.calls.iter().flatten().copied().collect();
            match quota::judge(bucket.info.name.as_str(), &calls) {
                Ok(true) => {}
                Ok(false) => undecided += 1,
                Err(violation) => violations.push(violation.to_string()),
            }
        }
        (violations, state.buckets.len(), undecided)
    }

    /// Puts that a quota refused.
    pub(crate) fn refused(&self) -> usize {
        let refused = |(_, call): &&(Span, QuotaCall)| {
            matches!(call, QuotaCall::Put { answer: Some(Admitted::No), .. })
        };
        self.state().buckets.iter().map(|bucket| bucket.calls.iter().flatten().filter(refused).count()).sum()
    }
}

impl Caller {
    pub(super) async fn quota(&mut self) {
        let shared = std::sync::Arc::clone(&self.shared);
        let quotas = &shared.quotas;
        match quotas.turn() {
            Turn::Wait => {}
            Turn::Make(number) => {
                let groups = u64::from(self.shared.groups);
                let group = GroupId(u32::try_from(self.seed.between(1, groups)).expect("few groups"));
                let making = Making(&shared);
                let made = self.make_bucket(&format!("quota-{number}"), group).await;
                making.end(made.ok());
            }
            Turn::Call(info, bucket) => match self.seed.below(10) {
                0 => self.limit(&info, bucket).await,
                1..6 => self.put_limited(&info, bucket).await,
                6..8 => self.delete_limited(&info, bucket).await,
                _ => self.count_limited(&info, bucket).await,
            },
        }
    }

    async fn limit(&mut self, info: &BucketInfo, bucket: usize) {
        let bytes_max = self.seed.chance(80).then(|| UNIT_BYTES * self.seed.between(2, 12));
        let call = QuotaCall::Limit { bytes_max };
        let quota = Quota { bytes: bytes_max, objects: None };
        let command = PartitionCommand::SetQuota { bucket: info.id, quota };
        self.change(info, bucket, call, command, |answered| match answered {
            Ok(_) => Some(call),
            Err(_) => None,
        })
        .await;
    }

    async fn put_limited(&mut self, info: &BucketInfo, bucket: usize) {
        let key = u8::try_from(self.seed.below(KEYS)).expect("few keys");
        let bytes = UNIT_BYTES * self.seed.between(1, 5);
        let value = self.shared.plan().value();
        let content = words::inline_of(value, 0, usize::try_from(bytes).expect("few bytes"));
        let command = PartitionCommand::PutVersion(Box::new(PutVersion {
            bucket: info.id,
            key: words::key(&key.to_string()),
            uid: VersionUid(self.seed.u128()),
            salt: self.seed.u128(),
            condition: words::condition(&Condition::Nothing),
            metadata: ObjectMetadata::default(),
            size: bytes,
            etag: words::tag(value),
            crc64: value.0,
            checksum: None,
            content,
        }));
        let answered = |answer| QuotaCall::Put { key, bytes, answer };
        self.change(info, bucket, answered(None), command, |outcome| match outcome {
            Ok(Done::Written(_)) => Some(answered(Some(Admitted::Yes))),
            Err(Refusal::QuotaExceeded) => Some(answered(Some(Admitted::No))),
            Ok(_) | Err(_) => None,
        })
        .await;
    }

    async fn delete_limited(&mut self, info: &BucketInfo, bucket: usize) {
        let key = u8::try_from(self.seed.below(KEYS)).expect("few keys");
        let command = PartitionCommand::DeleteVersions {
            bucket: info.id,
            keys: vec![DeleteKey {
                key: words::key(&key.to_string()),
                version: None,
                condition: words::condition(&Condition::Nothing),
            }],
            owner: words::OWNER.to_owned(),
            salt: self.seed.u128(),
        };
        let call = QuotaCall::Delete { key };
        self.change(info, bucket, call, command, |answered| answered.is_ok().then_some(call)).await;
    }

    async fn count_limited(&mut self, info: &BucketInfo, bucket: usize) {
        let shared = std::sync::Arc::clone(&self.shared);
        let invoked = shared.quotas.moment();
        let Some(counters) = self.ask(info.group, ask::Counters { bucket: info.id }).await else {
            return;
        };
        let call = QuotaCall::Counted { objects: counters.objects, bytes: counters.bytes };
        let returned = Some(shared.quotas.moment());
        shared.quotas.state().buckets[bucket].calls.push(Some((Span { invoked, returned }, call)));
    }

    /// Proposes a change and records its outcome; `told` returns `None` for an unexpected one.
    async fn change(
        &mut self,
        info: &BucketInfo,
        bucket: usize,
        unknown: QuotaCall,
        command: PartitionCommand,
        told: impl Fn(&Result<Done, Refusal>) -> Option<QuotaCall>,
    ) {
        let shared = std::sync::Arc::clone(&self.shared);
        let place = shared.quotas.invoke(bucket, unknown);
        match self.propose(info.group, Command::Partition(command), Pace::Usual).await {
            Ok(outcome) => match told(&outcome) {
                Some(call) => shared.quotas.finish(bucket, place, call),
                None => self.odd(format!("{unknown:?} was answered {outcome:?}")),
            },
            Err(Failed::NotDone) => shared.quotas.not_done(bucket, place),
            Err(Failed::Unknown) => {}
        }
    }
}

/// The task that makes a bucket may end with its host; somebody else makes the next one then.
struct Making<'a>(&'a Inner);

impl Making<'_> {
    fn end(self, info: Option<BucketInfo>) {
        self.0.quotas.made(info);
        std::mem::forget(self);
    }
}

impl Drop for Making<'_> {
    fn drop(&mut self) {
        self.0.quotas.made(None);
    }
}
