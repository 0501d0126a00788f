//! `ashlar limits`.

use super::{Admin, print_json, print_text, print_updated, s3_uri, status::size, table};
use ashlar_proto::admin as wire;
use clap::{Args, builder::NonEmptyStringValueParser as NonEmpty};

#[derive(Args)]
pub(super) struct Limits {
    /// The user. Default with --endpoint: the one whose key signs.
    #[arg(long, group = "subject", value_parser = NonEmpty::new())]
    user: Option<String>,
    /// The bucket. Set its quotas with `ashlar bucket quota`.
    #[arg(long, group = "subject", value_parser = s3_uri::bucket)]
    bucket: Option<String>,
    /// The limits that users get when they are created or first log in.
    #[arg(long, group = "subject")]
    new_users: bool,
    /// Limit the size of all buckets that the user owns, for example `2 TiB`.
    #[arg(long, value_name = "SIZE", value_parser = NonEmpty::new())]
    quota_bytes: Option<String>,
    /// Limit the number of objects in them, including noncurrent versions.
    #[arg(long, value_name = "N", value_parser = NonEmpty::new())]
    quota_objects: Option<String>,
    /// Limit the number of buckets that the user can create.
    #[arg(long, value_name = "N", value_parser = NonEmpty::new())]
    quota_buckets: Option<String>,
    /// Limit the rate of requests.
    #[arg(long, value_name = "N", value_parser = NonEmpty::new())]
    requests_per_second: Option<String>,
    /// Limit the rate of uploads and downloads together, for example `100 MiB`.
    #[arg(long, value_name = "SIZE", value_parser = NonEmpty::new())]
    bytes_per_second: Option<String>,
    #[command(flatten)]
    admin: Admin,
}

impl Limits {
    pub(super) async fn run(self) -> anyhow::Result<()> {
        let (user, bucket, new_users) =
            (self.user.unwrap_or_default(), self.bucket.unwrap_or_default(), self.new_users);
        let change = wire::SetLimitsRequest {
            quota_bytes: self.quota_bytes.unwrap_or_default(),
            quota_objects: self.quota_objects.unwrap_or_default(),
            quota_buckets: self.quota_buckets.unwrap_or_default(),
            requests_per_second: self.requests_per_second.unwrap_or_default(),
            bytes_per_second: self.bytes_per_second.unwrap_or_default(),
            ..Default::default()
        };
        let shown = wire::LimitsRequest { user: user.clone(), bucket: bucket.clone(), new_users };
        if change != wire::SetLimitsRequest::default() {
            let updated =
                self.admin.change(wire::SetLimitsRequest { user, bucket, new_users, ..change }).await?;
            // The caller may have no right to read limits.
            for state in self.admin.ask(shown).await.unwrap_or_default().limits {
                if let Some((limit, used)) = state.limit.zip(state.used).filter(|(limit, used)| used > limit)
                {
                    eprintln!("warning: {} is exceeded already: {used} of {limit} are used", state.name);
                }
            }
            return print_updated(&self.admin, &updated, "these limits are set already");
        }
        let reply = self.admin.ask(shown).await?;
        if self.admin.json {
            return print_json(&reply);
        }
        let mut rows = vec![["", "LIMIT", "USED"].map(str::to_owned)];
        for wire::LimitState { name, limit, used } in reply.limits {
            let shown = |value: u64| if name.contains("bytes") { size(value) } else { value.to_string() };
            rows.push([
                name.replace('_', "-"),
                limit.map_or("none".into(), shown),
                used.map_or("-".into(), shown),
            ]);
        }
        print_text(&table::text(&rows, 1))
    }
}
