//! Coding of a blob: its profile, and the geometry and codec that follow from it.

use crate::store::Core;
use ashlar_erasure::{Codec, Geometry};
use ashlar_types::{ObjectError, Profile, ProfileId};
use std::{sync::Arc, time::Duration};

const MAP_WAIT_MAX: Duration = Duration::from_secs(5);
const MAP_POLL: Duration = Duration::from_millis(20);

/// Profile of new blobs and what follows from it.
#[derive(Clone)]
pub(crate) struct Coding {
    pub(crate) profile_id: ProfileId,
    pub(crate) profile: Profile,
    pub(crate) geometry: Geometry,
    pub(crate) codec: Arc<Codec>,
}

impl Coding {
    pub(crate) fn of(core: &Core, profile_id: ProfileId) -> Result<Self, ObjectError> {
        let map = core.map();
        let profile = *map.profiles.get(&profile_id).ok_or(ObjectError::Unavailable(
            "this node's cluster map does not have the object's profile yet",
        ))?;
        let (k, m) = (profile.k(), profile.m());
        let broken = ObjectError::Internal("a profile is invalid for erasure coding");
        let geometry = Geometry::new(k, m, profile.stripe_unit()).map_err(|_| broken.clone())?;
        let codec = Arc::new(Codec::new(k, m).map_err(|_| broken)?);
        Ok(Self { profile_id, profile, geometry, codec })
    }

    /// Waits briefly for a newer map: another node may have written the blob under a profile that was just added.
    pub(crate) async fn for_reading(core: &Core, profile_id: ProfileId) -> Result<Self, ObjectError> {
        let mut waited = Duration::ZERO;
        loop {
            match Self::of(core, profile_id) {
                Err(ObjectError::Unavailable(_)) if waited < MAP_WAIT_MAX => waited += MAP_POLL,
                result => return result,
            }
            core.env.clock.sleep(MAP_POLL).await;
        }
    }

    /// Bytes of the longest row of a blob of `len` bytes, with its parity.
    pub(crate) fn coded_len(&self, len: u64) -> u64 {
        let row_len = len.clamp(1, self.profile.row_len());
        u64::from(self.geometry.stripe(row_len, 0).unit_len) * u64::from(self.profile.slots())
    }
}
