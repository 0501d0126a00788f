//! Versions that have an end, in a bucket of their own: its rule deletes them when their time is over, no sooner, and keeps those that
//! are locked. Every other one is encrypted with its writer's key. Meanwhile the rule moves them to the profile of another storage class.

use super::{
    aside::LIMIT,
    calls::{Caller, key, metadata},
};
use crate::buckets::DAY;
use ashlar_runtime::ClockExt;
use ashlar_sim::check::history::{Body, Value};
use ashlar_types::{
    CustomerKey, Lock, ObjectError, OpenWith, ReadCondition, SealWith, VersionId, WriteCondition,
    service::{BucketInfo, GetObject, PutObject, Selection},
};
use md5::{Digest, Md5};
use std::{sync::Arc, time::Duration};

const LIFE: Duration = DAY.saturating_mul(2);
/// Clocks of machines differ by less.
const SKEW: Duration = Duration::from_secs(1);
/// Times are rounded up to tenths of a day, twice, and rules are looked at as often.
const ROUNDED: Duration = Duration::from_secs(6);
const POLL: Duration = Duration::from_secs(1);

/// A version that was written for sure.
#[derive(Clone, Debug)]
pub(crate) struct Ending {
    key: String,
    version: VersionId,
    value: Value,
    customer_key: Option<CustomerKey>,
    is_locked: bool,
    /// Simulated time: it was written between the two.
    asked: Duration,
    answered: Duration,
}

impl Caller {
    pub(super) async fn put_ending(&mut self) {
        let (value, bytes) = self.shared.plan().value(false);
        let (bucket, name) = {
            let mut plan = self.shared.plan();
            let Some(bucket) = plan.ending.clone() else { return };
            (bucket, plan.next_aside("ending"))
        };
        let customer_key = self.seed.chance(50).then(|| {
            let key = [u8::try_from(self.seed.index(256)).unwrap_or(0); 32];
            CustomerKey { key, md5: Md5::digest(key).into() }
        });
        let is_locked = self.seed.chance(30);
        let mut metadata = metadata();
        metadata.lock = Lock { legal_hold: is_locked.then_some(true), ..Lock::default() };
        let put = PutObject {
            bucket,
            key: key(&name),
            metadata,
            condition: WriteCondition::default(),
            append_at: None,
            payload: self.payload(&bytes),
            seal: customer_key.clone().map_or(SealWith::Nothing, SealWith::Customer),
        };
        let asked = self.shared.now();
        let put = self.env.clock.timeout(LIMIT, Box::pin(self.store.put_object(put))).await;
        let Ok(Ok(written)) = put else { return };
        let Some(version) = written.version_id else {
            return self.odd(format!("{name} was written without a version"));
        };
        let answered = self.shared.now();
        let ending = Ending { key: name, version, value, customer_key, is_locked, asked, answered };
        self.shared.plan().endings.push(ending);
    }

    /// Holds every such version against its time.
    pub(super) async fn check_endings(&self) {
        let (bucket, endings) = {
            let mut plan = self.shared.plan();
            let Some(bucket) = plan.ending.clone() else { return };
            (bucket, std::mem::take(&mut plan.endings))
        };
        for ending in endings {
            match self.is_there(&bucket, &ending).await {
                Ok(true) => self.shared.plan().endings.push(ending),
                Ok(false) => {}
                Err(wrong) => self.odd(format!("{wrong}: {ending:?}")),
            }
        }
    }

    async fn is_there(&self, bucket: &Arc<BucketInfo>, ending: &Ending) -> Result<bool, String> {
        let began = self.shared.now();
        loop {
            let asked = self.shared.now();
            let get = GetObject {
                bucket: Arc::clone(bucket),
                key: key(&ending.key),
                version: Some(ending.version),
                selection: Selection::Whole,
                condition: ReadCondition::default(),
                head: false,
                key_of_bytes: OpenWith::Request(ending.customer_key.clone()),
            };
            match self.env.clock.timeout(LIMIT, self.whole(get)).await {
                Ok(Ok(bytes)) if bytes != self.shared.plan().bytes(&Body::One(ending.value)) => {
                    return Err("other bytes than were written".to_owned());
                }
                Ok(Ok(_)) if ending.is_locked || asked < ending.answered + LIFE + ROUNDED => return Ok(true),
                Ok(Ok(_)) if asked < began + LIMIT => self.env.clock.sleep(POLL).await,
                Ok(Ok(_)) => return Err("the rule does not delete a version".to_owned()),
                Ok(Err(ObjectError::NoSuchVersion)) if ending.is_locked => {
                    return Err("a locked version is gone".to_owned());
                }
                Ok(Err(ObjectError::NoSuchVersion)) if self.shared.now() + SKEW < ending.asked + LIFE => {
                    return Err("a version is gone too soon".to_owned());
                }
                Ok(Err(ObjectError::NoSuchVersion)) => return Ok(false),
                Ok(Err(error)) => return Err(format!("a version cannot be read when all is well ({error})")),
                Err(_) => return Err("a version cannot be read in time when all is well".to_owned()),
            }
        }
    }
}
