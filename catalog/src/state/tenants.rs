//! Group 0: applies and reads the rows of [`crate::tenants`].

use super::{
    StateError, StateMachine,
    apply::{Applied, Apply},
    identities::row_key,
    query::Reader,
};
use crate::{
    command::{Done, NAME_LEN_MAX},
    rights::RightsRefusal,
    tables,
    tenants::{NEW_USERS, Period, USAGE_PAGE, UsageQuery, Used, UsedBy},
};
use ashlar_kv::{KeyRange, Table::Identities};
use ashlar_types::{
    Timestamp,
    tenant::{Limit, Limits},
};
use std::collections::BTreeMap;

fn period_key(period: Period, name: &str) -> Vec<u8> {
    tables::identity(if period == Period::Day { tables::DAILY_USAGE } else { tables::MONTHLY_USAGE }, name)
}

fn usage_key(period: &[u8], user: &str, bucket: &str) -> Vec<u8> {
    let UsedBy { user, bucket } = UsedBy::new(user, bucket);
    [period, user.as_bytes(), &[0], bucket.as_bytes()].concat()
}

impl Apply<'_> {
    pub(super) fn set_limits(&mut self, user: &str, changes: &[(Limit, Option<u64>)]) -> Applied {
        let before: Limits = self.record(Identities, &row_key(tables::LIMITS, user)?)?.unwrap_or_default();
        let mut limits = before.clone();
        for (limit, value) in changes {
            limits.0.remove(limit);
            limits.0.extend(value.map(|value| (*limit, value)));
        }
        self.check_limited(user)?;
        if limits == before { Err(RightsRefusal::Unchanged.into()) } else { self.put_limits(user, &limits) }
    }

    pub(super) fn check_limited(&self, user: &str) -> Applied<()> {
        if user == NEW_USERS { Ok(()) } else { self.user(user).map(drop) }
    }

    /// Stores a user's limits. A user without any has no row.
    pub(super) fn put_limits(&mut self, user: &str, limits: &Limits) -> Applied {
        let row = row_key(tables::LIMITS, user)?;
        if !limits.0.is_empty() {
            self.put(Identities, row, limits);
        } else if self.record::<Limits>(Identities, &row)?.is_some() {
            self.remove(Identities, row);
        }
        Ok(Done::Nothing)
    }

    pub(super) fn give_default_limits(&mut self, user: &str) -> Applied {
        let defaults = self.record(Identities, &row_key(tables::LIMITS, NEW_USERS)?)?;
        self.put_limits(user, &defaults.unwrap_or_default())
    }

    /// Adds to the rows of a day and its month, and deletes more expired rows than it can add.
    pub(super) fn add_usage(&mut self, time: Timestamp, rows: &[(UsedBy, Used)]) -> Applied {
        // A node with a wrong clock must not leave rows that never expire.
        let time = time.min(self.now().plus(std::time::Duration::from_mins(15)));
        for period in [Period::Day, Period::Month] {
            let expired = KeyRange {
                from: period_key(period, ""),
                to: Some(period_key(period, &period.oldest(self.now()))),
            };
            for key in self.keys(Identities, &expired, 2 * rows.len())? {
                self.remove(Identities, key);
            }
            let prefix = period_key(period, &period.name(time));
            for (by, more) in rows {
                let key = usage_key(&prefix, &by.user, &by.bucket);
                let mut used: Used = self.record(Identities, &key)?.unwrap_or_default();
                used.add(more);
                self.put(Identities, key, &used);
            }
        }
        Ok(Done::Nothing)
    }
}

impl Reader<'_> {
    pub(super) fn limits(&self, user: &str) -> Result<Limits, StateError> {
        if user.len() > NAME_LEN_MAX {
            return Ok(Limits::default());
        }
        Ok(self.record(Identities, &tables::identity(tables::LIMITS, user))?.unwrap_or_default())
    }

    pub(super) fn usage(&self, query: &UsageQuery) -> Result<Vec<(UsedBy, Used)>, StateError> {
        let prefix = period_key(query.period, &query.name);
        let of_user = query.user.as_ref().map(|user| usage_key(&prefix, user, ""));
        let mut range = KeyRange::prefix(of_user.as_ref().unwrap_or(&prefix));
        if let Some(after) = &query.after {
            range.from = range.from.max([usage_key(&prefix, &after.user, &after.bucket), vec![0]].concat());
        }
        if range.to.as_ref().is_some_and(|to| range.from >= *to) {
            return Ok(Vec::new());
        }
        self.collect(Identities, &range, USAGE_PAGE.try_into().unwrap_or(u32::MAX), |key, used| {
            let (user, bucket) = std::str::from_utf8(key.get(prefix.len()..)?).ok()?.split_once('\0')?;
            Some((UsedBy::new(user, bucket), used))
        })
    }

    pub(super) fn usage_of_all_buckets(
        &self,
        state: &StateMachine,
        query: &UsageQuery,
    ) -> Result<Vec<(UsedBy, Used)>, StateError> {
        let mut rows = BTreeMap::from_iter(self.usage(query)?);
        for by in state.owners.selected(&*state.kv, query)? {
            rows.entry(by).or_default();
        }
        Ok(rows.into_iter().take(USAGE_PAGE).collect())
    }
}
