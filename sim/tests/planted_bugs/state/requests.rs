//! Requests that are not what their ids say: of a machine whose image runs twice, or of a history that a group has lost.

use super::group::Group;
use ashlar_catalog::command::Command;
use ashlar_types::Feature;

pub(super) fn are_known_by_their_commands() -> Result<(), String> {
    let mut group = Group::with_buckets();
    group.run(Command::SetFeatureLevel { level: Feature::RequestDigests.level() }).unwrap();
    let request = group.request();
    group.apply(Some(request), Command::DigestMark { mark: 1 }).unwrap();
    let other = group.apply(Some(request), Command::DigestMark { mark: 2 });
    if Group::is_expired(&other) {
        Ok(())
    } else {
        Err(format!("a command that was never applied is answered like another one: {other:?}"))
    }
}

pub(super) fn of_a_lost_history_have_expired() -> Result<(), String> {
    let mut group = Group::with_buckets();
    let request = group.request();
    group.recover_group();
    let late = group.apply(Some(request), Command::Nothing);
    if Group::is_expired(&late) {
        Ok(())
    } else {
        Err("a group that began anew applies a request of the history that it has lost".to_owned())
    }
}
