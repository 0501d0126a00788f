//! A note on a drive: garbage was freed although the metadata archive was behind. It has the time, in decimal.

use crate::{cluster::identity::write_durably, member::Member};
use ashlar_runtime::Disk;
use ashlar_types::Timestamp;
use std::path::Path;

const FILE: &str = "archive-overtaken";

/// Best effort: a drive whose device is full may refuse even this.
pub fn note(member: &Member, time: Timestamp) {
    for dir in member.drives.iter().filter_map(|(id, _)| member.drive_path(id)) {
        let (new, text) = (dir.join(format!("{FILE}.new")), time.0.to_string());
        if let Err(error) = write_durably(&*member.env.disk, &new, &dir.join(FILE), text.as_bytes()) {
            tracing::warn!(%error, dir = %dir.display(), "cannot note on a drive that the metadata archive is behind");
        }
    }
}

pub fn read(disk: &dyn Disk, drive: &Path) -> Option<Timestamp> {
    let bytes = crate::backup::read(disk, &drive.join(FILE)).ok()??;
    String::from_utf8(bytes).ok()?.parse().ok().map(Timestamp)
}
