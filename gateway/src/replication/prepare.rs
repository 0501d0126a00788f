//! Creates the destination of `ashlar bucket replicate`, and enables its versioning.

use super::{
    foreign::with_md5,
    link::{Failure, Link, Peer},
};
use crate::{gateway::Gateway, remotes::Remote};
use ashlar_hashing::EtagHasher;
use ashlar_member::cluster::upkeep::NewBuckets;
use ashlar_s3api::public_access_block;
use ashlar_types::{
    BucketName, ObjectError, Versioning,
    replication::{Destination, Rules},
    service::{BucketInfo, CreateBucket},
};
use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Method};

/// The settings that a new destination gets from its source, each with its name in messages.
const INHERITED: [(&str, &str); 2] =
    [("object-lock", "default retention"), ("encryption", "default encryption")];
const VERSIONING: &str = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";

impl Gateway {
    /// Returns whether it has created the bucket, and what it has changed, in words.
    #[ashlar_runtime::boxed]
    pub async fn prepare_destination(
        &self,
        bucket: &BucketInfo,
        to: &Destination,
    ) -> Result<(bool, Vec<String>), Failure> {
        let (mut is_new, mut is_enabled, mut warnings) = (false, false, Vec::new());
        if to.remote.is_none() && to.bucket != bucket.name {
            let info = match self.buckets.get_fresh(&to.bucket).await {
                Err(ObjectError::NoSuchBucket) => {
                    is_new = true;
                    self.create_like(bucket, &to.bucket).await?
                }
                found => found?,
            };
            self.check_versioning(&info, Versioning::Enabled).await?;
            is_enabled = self.buckets.versioning(&info).await? != Versioning::Enabled;
            self.buckets.set_versioning(&info, Versioning::Enabled).await?;
        } else if let Link { peer: Peer::Remote(remote), source, .. } =
            Link::to_compare(self, bucket, &Rules::default(), to).await?
        {
            (is_new, is_enabled) = prepare_remote(&remote, &to.bucket, source.has_object_lock()).await?;
            let mut documents = self.buckets.documents(&bucket.name).await?;
            for (name, what) in INHERITED {
                let Some(document) = documents.remove(name).filter(|_| is_new) else { continue };
                let mut md5 = EtagHasher::new();
                md5.update(document.as_bytes());
                let (target, headers) =
                    (format!("/{}?{name}=", to.bucket), with_md5(md5.finish(), HeaderMap::new()));
                if let Err(error) =
                    remote.client.retrying(Method::PUT, &target, headers, document.into()).await
                {
                    warnings.push(format!("{to} lacks the {what} of the source: {}", Failure::from(error)));
                }
            }
        }
        let created = is_new.then(|| format!("the bucket {to} was created"));
        let changed = created.or(is_enabled.then(|| format!("versioning is now enabled on {to}")));
        Ok((is_new, changed.into_iter().chain(warnings).collect()))
    }

    async fn create_like(&self, bucket: &BucketInfo, name: &BucketName) -> Result<BucketInfo, ObjectError> {
        let mut documents = self.buckets.documents(&bucket.name).await?;
        documents.retain(|name, _| INHERITED.iter().any(|(inherited, _)| inherited == name));
        documents.extend((self.member.upkeep.new_buckets() == NewBuckets::Blocked).then(public_access_block));
        self.buckets
            .create(CreateBucket {
                name: name.clone(),
                owner: bucket.owner.clone(),
                location: String::new(),
                documents,
            })
            .await
    }
}

/// Returns whether it has created the bucket, and whether it has enabled versioning.
async fn prepare_remote(
    remote: &Remote,
    bucket: &BucketName,
    has_locks: bool,
) -> Result<(bool, bool), Failure> {
    let put = async |target: String, headers, body: String, what: &str| {
        let put = remote.client.retrying(Method::PUT, &target, headers, Bytes::from(body)).await.map(drop);
        put.map_err(|error| Failure::refused(format!("cannot {what}: {}", Failure::from(error))))
    };
    let is_new = match remote.document(&format!("/{bucket}?versioning=")).await {
        Ok(versioning) if versioning.child_text("Status") == Some("Enabled") => return Ok((false, false)),
        Ok(_) => false,
        Err(error) if error.has_code("NoSuchBucket") => true,
        // Keys that may only replicate: the probe decides.
        Err(error) if error.has_code("AccessDenied") => return Ok((false, false)),
        Err(error) => return Err(error.into()),
    };
    if is_new {
        let (mut headers, region) = (HeaderMap::new(), &remote.config.region);
        if has_locks {
            headers.insert("x-amz-bucket-object-lock-enabled", HeaderValue::from_static("true"));
        }
        let location = match region.as_str() {
            "" | "us-east-1" => String::new(),
            _ => format!(
                "<CreateBucketConfiguration><LocationConstraint>{region}</LocationConstraint></CreateBucketConfiguration>"
            ),
        };
        put(format!("/{bucket}"), headers, location, "create the bucket").await?;
    }
    put(
        format!("/{bucket}?versioning="),
        HeaderMap::new(),
        VERSIONING.to_owned(),
        "enable versioning on the destination",
    )
    .await?;
    Ok((is_new, true))
}
