//! The checks of `released`, on the stores of the releases before drive format 3.

use super::released::{all_open, is_early};
use anyhow::Result;
use ashlar_cluster_tests::story::Story;

pub(crate) async fn run(story: &Story) -> Result<()> {
    all_open(story, is_early).await
}
