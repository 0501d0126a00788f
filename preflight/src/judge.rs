//! Rules from what was seen to what is said: pure, so that a machine can be made up.

pub mod device;
pub mod machine;
pub mod peer;
pub mod place;
pub mod sizing;
