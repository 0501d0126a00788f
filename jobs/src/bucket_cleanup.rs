//! Finishes creating and deleting the buckets whose gateway stopped halfway.

use crate::{
    context::Context,
    runner::{Batch, Job, JobError, Scope, Spec, Step},
};
use ashlar_member::config::Times;
use ashlar_types::GroupId;

pub(crate) fn spec(times: &Times) -> Spec<Context> {
    let purpose = "finishes creating or deleting a bucket after its node stopped halfway";
    Spec {
        start_delay: times.groups,
        ..Spec::new("bucket-cleanup", purpose, "groups", Scope::Node, |_, _, _| BucketCleanup)
    }
}

struct BucketCleanup;

impl Job<Context> for BucketCleanup {
    /// The leader of the directory finishes creates, the leader of the bucket's group deletes.
    async fn step(&mut self, context: &Context, batch: &mut Batch) -> Result<Step, JobError> {
        let (buckets, mut result) =
            (&context.gateway.buckets, Ok(Step::Passed { again: context.member.times.groups }));
        for group in context.led_groups() {
            let finished = if group == GroupId::SYSTEM {
                buckets.finish_reserved().await
            } else {
                buckets.finish_sealed(group).await
            };
            match finished {
                Ok(()) => batch.done += 1,
                Err(error) => result = Err(format!("group {group}: {error}")),
            }
        }
        Ok(result?)
    }
}
