//! The jobs that run while a restore waits for its confirmation: every drive is searched for shards that have moved
//! since the backup, and then every group checks its objects. `ashlar status` adds up their results.

pub(crate) mod check;
pub(crate) mod search;

use crate::{
    context::Context,
    runner::{JobError, Step},
};
use ashlar_member::cluster::hold::Hold;
use serde::Serialize;
use std::time::Duration;

const AGAIN: Duration = Duration::from_secs(1);

/// Whether a result is left of a hold that has ended.
fn is_stale(context: &Context, setting: &str) -> bool {
    context.member.restore_hold() == Hold::No && context.member.upkeep.get(setting).is_some()
}

/// Ends a pass without a hold.
async fn clean_up(context: &Context, setting: String) -> Result<Step, JobError> {
    if is_stale(context, &setting) {
        context.member.put_setting(setting, None).await?;
    }
    Ok(Step::Passed { again: AGAIN })
}

async fn publish(
    context: &Context,
    setting: String,
    result: &(impl Serialize + Sync),
) -> Result<Step, JobError> {
    context.member.put_setting(setting, Some(serde_json::to_string(result)?)).await?;
    Ok(Step::Passed { again: AGAIN })
}
