//! Multipart uploads that a fault has left open. They keep a closed profile in use until somebody aborts them.

use super::{aside::LIMIT, calls::Caller};
use ashlar_runtime::ClockExt;
use ashlar_sim::check::history::{Operation, Outcome, Place, Reply, UploadName};
use ashlar_types::{UploadQuery, service::BucketInfo};

const PAGE: u32 = 1000;

impl Caller {
    /// Aborts the first page of open uploads in each bucket, as `ashlar cluster restripe` advises.
    pub(super) async fn abort_uploads(self) {
        let buckets = self.shared.plan().buckets.clone();
        for bucket in buckets {
            self.abort_uploads_in(&bucket).await;
        }
    }

    async fn abort_uploads_in(&self, bucket: &BucketInfo) {
        let query = UploadQuery { max_entries: PAGE, ..UploadQuery::default() };
        let listed = self.env.clock.timeout(LIMIT, self.store.list_uploads(bucket, query)).await;
        let Ok(Ok(page)) = listed else { return };
        for open in page.uploads {
            let place = Place::new(bucket.name.as_str(), open.key.as_str().to_owned());
            let pending =
                self.invoke(Operation::Abort { place, upload: UploadName(open.upload.to_string()) });
            let aborted =
                self.in_time("an abort", self.store.abort_upload(bucket, &open.key, open.upload)).await;
            self.finish(pending, aborted.map_or_else(|outcome| outcome, |()| Outcome::Done(Reply::Aborted)));
        }
    }
}
