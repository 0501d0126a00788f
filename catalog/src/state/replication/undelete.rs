//! A version that a delete by id has made current again.
//!
//! The paired site must serve it too. There it may be noncurrent, so that a lifecycle rule deletes it or has done so.

use crate::{
    replication::{Pending, PendingKind},
    state::{
        apply::{Applied, Apply},
        put::KeyContext,
    },
};

impl Apply<'_> {
    /// Offers the current version to the paired site. If the delete does not cross, a copy of it goes on top there.
    pub(in crate::state) fn queue_undeleted(&mut self, place: &KeyContext<'_>) -> Applied<()> {
        let (bucket, rules) = (place.bucket, self.replication_rules(place.bucket)?);
        let Some(rule) = rules.pair().filter(|_| !place.is_of_pair()) else { return Ok(()) };
        let lane = self.lanes(bucket)?.into_iter().find(|(_, lane)| lane.destination == rule.destination);
        let Some(((id, mut lane), current)) = lane.zip(self.current(bucket, place.key)?) else {
            return Ok(());
        };
        let (at, version) = ((bucket, id, &mut lane), (place.key, current.version_id));
        let kind = if rule.deletes { PendingKind::Written } else { PendingKind::Repeated(self.now()) };
        match self.row_of(bucket, id, version)? {
            Some(row) => {
                self.replace_row(at, &row, &Pending { number: 0, failure: None, kind, ..row.clone() })?
            }
            None => drop(self.track(bucket, version, |apply, tracked| apply.queue(at, tracked, &kind))?),
        }
        self.put_lane(bucket, id, &lane);
        Ok(())
    }
}
