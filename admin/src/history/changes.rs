//! `ashlar deleted`, and the keys and page positions of requests.

use super::{History, time};
use crate::pages;
use ashlar_catalog::history::{Actor, Change, ChangeKind, Cursor, Keys};
use ashlar_proto::admin as wire;
use ashlar_types::{ObjectKey, Timestamp, limits::KEY_MAX_LEN};
use tonic::Status;

pub(super) const PAGE: u32 = 1000;

impl History<'_> {
    pub(crate) async fn changes(
        self,
        request: wire::ShowChangesRequest,
    ) -> Result<wire::ShowChangesReply, Status> {
        self.require_history()?;
        let limit = u32::try_from(pages::bounded(request.limit, PAGE as usize)?).unwrap_or(PAGE);
        let (since, from) = (self.since(request.since.as_deref())?, parse_cursor(request.after())?);
        let keys = parse_keys(None, Some(request.prefix))?;
        let page =
            self.running.store.changes(&self.info, keys, since.unwrap_or(Timestamp(0)), from, limit).await;
        let page = page.map_err(|error| self.refused(error))?;
        Ok(wire::ShowChangesReply {
            changes: page.entries.into_iter().map(show_change).collect(),
            since: since.map(time::fixed),
            warnings: self.blind_spots(since),
            next: page.next.as_ref().map(show_cursor).unwrap_or_default(),
        })
    }
}

fn show_change(change: Change) -> wire::ObjectChange {
    let kind = match change.kind {
        ChangeKind::Deleted => "deleted",
        ChangeKind::Overwritten => "overwritten",
        ChangeKind::Appended => "appended",
        ChangeKind::VersionDeleted => "version-deleted",
    };
    let (by, user) = match &change.by {
        Actor::User(user) if user.is_empty() => ("anonymous", ""),
        Actor::User(user) => ("user", user.as_str()),
        Actor::Lifecycle => ("lifecycle", ""),
        Actor::Replication => ("replication", ""),
        Actor::Import => ("import", ""),
        Actor::System => ("system", ""),
    };
    wire::ObjectChange {
        key: change.key.as_str().into(),
        id: change.id.to_string(),
        time_ms: change.id.time.0,
        kind: kind.into(),
        by: by.into(),
        user: user.into(),
        version_id: change.version_id.to_string(),
        size: change.size,
        last_modified_ms: change.last_modified.0,
    }
}

/// A request with neither is refused, so that a forgotten field cannot select the whole bucket.
pub(super) fn parse_keys(key: Option<String>, prefix: Option<String>) -> Result<Keys, Status> {
    let keys = match (key, prefix) {
        (Some(key), None) => ObjectKey::parse(&key).map(Keys::One).map_err(|error| error.to_string()),
        (None, Some(prefix)) if prefix.len() <= KEY_MAX_LEN => Ok(Keys::Prefix(prefix)),
        (None, Some(_)) => Err(format!("a prefix has at most {KEY_MAX_LEN} bytes")),
        _ => Err("give either `key` or `prefix`; the empty prefix is the whole bucket".into()),
    };
    keys.map_err(Status::invalid_argument)
}

pub(super) fn show_cursor(cursor: &Cursor) -> String {
    let within = Vec::from_iter(cursor.within.iter().map(|byte| format!("{byte:02x}")));
    format!("{}/{}", within.concat(), cursor.key)
}

pub(super) fn parse_cursor(text: &str) -> Result<Cursor, Status> {
    if text.is_empty() {
        return Ok(Cursor::default());
    }
    let parsed = text.split_once('/').filter(|_| text.len() <= 2 * KEY_MAX_LEN).and_then(|(hex, key)| {
        let bytes = (0..hex.len()).step_by(2).map(|at| u8::from_str_radix(hex.get(at..at + 2)?, 16).ok());
        Some(Cursor { key: key.into(), within: bytes.collect::<Option<_>>()? })
    });
    parsed.ok_or_else(|| Status::invalid_argument("`after` must be the `next` of the previous page"))
}
