//! The buckets of a run: their owner, their names and the lifecycle rules of one.

use std::time::Duration;

pub const OWNER: &str = "owner";
/// The second has versions, as the last.
pub const BUCKETS: [&str; 4] = ["plain", "versioned", ASIDE, ENDING];
/// For what is judged without a history.
pub const ASIDE: &str = "aside";
/// For what a rule deletes.
pub const ENDING: &str = "ending";

/// As long as rules take it to be.
pub(crate) const DAY: Duration = Duration::from_secs(20);
/// A day until a marker hides a version, and one until it is deleted.
pub(crate) const RULES: &str = "<LifecycleConfiguration><Rule><ID>over</ID><Filter><ObjectSizeGreaterThan>1</ObjectSizeGreaterThan></Filter><Status>Enabled</Status>\
    <Expiration><Days>1</Days></Expiration>\
    <Transition><Days>0</Days><StorageClass>STANDARD_IA</StorageClass></Transition>\
    <NoncurrentVersionTransition><NoncurrentDays>0</NoncurrentDays><StorageClass>STANDARD_IA</StorageClass></NoncurrentVersionTransition>\
    <NoncurrentVersionExpiration><NoncurrentDays>1</NoncurrentDays></NoncurrentVersionExpiration></Rule>\
    <Rule><ID>markers</ID><Filter></Filter><Status>Enabled</Status>\
    <Expiration><ExpiredObjectDeleteMarker>true</ExpiredObjectDeleteMarker></Expiration></Rule></LifecycleConfiguration>";
