//! Copies and appends, in a bucket of their own.
//!
//! Their keys have one writer each, so what they hold is known without a history: the copied bytes, or all that was appended. Where an
//! answer was lost there are two possibilities, and the key is left alone from then on.

use super::calls::{Caller, key, metadata};
use ashlar_runtime::ClockExt;
use ashlar_sim::check::history::{Body, Value};
use ashlar_types::{
    ObjectError, ReadCondition, WriteCondition,
    service::{CopyObject, CopySource, GetObject, PutObject, Selection},
};
use futures_util::StreamExt;
use std::{sync::Arc, time::Duration};

pub(super) const LIMIT: Duration = Duration::from_secs(60);
/// After which another key is begun.
const PIECES_MAX: usize = 6;

/// A key, and what it may hold. No values: it may not be there.
#[derive(Clone, Debug)]
pub(crate) struct Aside {
    pub(crate) key: String,
    pub(crate) either: Vec<Vec<Value>>,
}

/// The object that a client appends to.
#[derive(Debug, Default)]
pub(super) struct Growing {
    /// Its place among those that are kept.
    place: Option<usize>,
    len: u64,
    values: Vec<Value>,
}

impl Caller {
    pub(super) async fn copy(&mut self) {
        let (index, bucket) = self.bucket();
        let source = self.place(index);
        let (aside, name) = {
            let mut plan = self.shared.plan();
            let Some(aside) = plan.aside.clone() else { return };
            (aside, plan.next_aside("copy"))
        };
        let copy = CopyObject {
            bucket: aside,
            key: key(&name),
            source: CopySource {
                bucket,
                key: key(&source.key),
                version: None,
                condition: ReadCondition::default(),
                customer_key: None,
            },
            owner: crate::buckets::OWNER.to_owned(),
            acl: Default::default(),
            replace_metadata: None,
            condition: WriteCondition::default(),
            checksum: None,
            lock: Default::default(),
            seal: Default::default(),
        };
        if let Ok(Ok(copied)) = self.env.clock.timeout(LIMIT, Box::pin(self.store.copy_object(copy))).await {
            let mut plan = self.shared.plan();
            // An object that was uploaded in parts is one piece as a copy, and has another tag.
            let Some(body) = plan.tags.get(copied.written.etag.as_str()).cloned() else { return };
            let values = match body {
                Body::One(value) => vec![value],
                Body::Parts(values) => values,
            };
            plan.kept.push(Aside { key: name, either: vec![values] });
        }
    }

    pub(super) async fn append(&mut self) {
        let (value, bytes) = self.shared.plan().value(false);
        let (aside, name) = {
            let mut plan = self.shared.plan();
            let Some(aside) = plan.aside.clone() else { return };
            let name = match self.growing.place {
                Some(place) => plan.kept[place].key.clone(),
                None => plan.next_aside("append"),
            };
            (aside, name)
        };
        let put = PutObject {
            bucket: aside,
            key: key(&name),
            metadata: metadata(),
            condition: WriteCondition::default(),
            append_at: Some(self.growing.len),
            payload: self.payload(&bytes),
            seal: Default::default(),
        };
        let before = self.growing.values.clone();
        let after: Vec<Value> = before.iter().copied().chain([value]).collect();
        // Both outcomes are recorded first: this client may die with its machine between the commit and the answer.
        let place = {
            let mut plan = self.shared.plan();
            let place = *self.growing.place.get_or_insert_with(|| {
                plan.kept.push(Aside { key: name, either: Vec::new() });
                plan.kept.len() - 1
            });
            plan.kept[place].either = vec![before, after.clone()];
            place
        };
        let put = self.env.clock.timeout(LIMIT, Box::pin(self.store.put_object(put))).await;
        let is_sure = matches!(put, Ok(Ok(_)));
        if is_sure {
            self.shared.plan().kept[place].either = vec![after.clone()];
        }
        self.growing.values = after;
        self.growing.len += bytes.len() as u64;
        if !is_sure || self.growing.values.len() == PIECES_MAX {
            self.growing = Growing::default();
        }
    }

    /// All bytes of an object.
    pub(super) async fn whole(&self, get: GetObject) -> Result<Vec<u8>, ObjectError> {
        let mut body = self.store.get_object(get).await?.body;
        let mut bytes = Vec::new();
        while let Some(piece) = body.as_mut().expect("no head was asked for").next().await {
            bytes.extend_from_slice(&piece?);
        }
        Ok(bytes)
    }

    /// Holds every copy and every appended object against what it may be.
    pub(super) async fn check_aside(&self) {
        let (aside, kept) = {
            let plan = self.shared.plan();
            let Some(aside) = plan.aside.clone() else { return };
            (aside, plan.kept.clone())
        };
        for Aside { key: name, either } in kept {
            let get = GetObject {
                bucket: Arc::clone(&aside),
                key: key(&name),
                version: None,
                selection: Selection::Whole,
                condition: ReadCondition::default(),
                head: false,
                key_of_bytes: Default::default(),
            };
            let read = self.env.clock.timeout(LIMIT, self.whole(get)).await;
            let is_right = match &read {
                Ok(Ok(bytes)) => {
                    let plan = self.shared.plan();
                    either.iter().any(|values| {
                        !values.is_empty() && plan.bytes(&Body::Parts(values.clone())) == *bytes
                    })
                }
                Ok(Err(ObjectError::NoSuchKey { .. })) => either.contains(&Vec::new()),
                Ok(Err(_)) | Err(_) => false,
            };
            if !is_right {
                let len = read.map(|read| read.map(|bytes| bytes.len()));
                self.odd(format!(
                    "{name} is not what was copied or appended: {either:?}; its length: {len:?}"
                ));
            }
        }
    }
}
