//! `ashlar bucket list --deleted` and `ashlar bucket recover`.

use super::{recoverable, time};
use crate::cli::{Admin, print_json, print_text, print_warnings, s3_uri, status::size, table};
use ashlar_proto::admin as wire;
use clap::Args;

#[derive(Args)]
pub(in crate::cli) struct Recover {
    /// Its last name, or its sthree-ID from `ashlar bucket list --deleted`.
    #[arg(value_parser = s3_uri::bucket)]
    bucket: String,
    /// Give it this name. Default: its last name.
    #[arg(long = "as", value_parser = s3_uri::bucket)]
    name: Option<String>,
    /// Give it to this user. Default: its last owner.
    #[arg(long, value_name = "USER")]
    owner: Option<String>,
    #[command(flatten)]
    admin: Admin,
}

impl Recover {
    pub(in crate::cli) async fn run(self) -> anyhow::Result<()> {
        let (name, owner) = (self.name.unwrap_or_default(), self.owner.unwrap_or_default());
        let reply =
            self.admin.change(wire::RecoverBucketRequest { bucket: self.bucket, name, owner }).await?;
        print_warnings(&reply.warnings);
        if self.admin.json {
            return print_json(&reply);
        }
        let wire::RecoverBucketReply { name, owner, .. } = reply;
        println!("recovered {name} for {owner}. It is EMPTY, and its history continues to expire.");
        println!(
            "Restore its objects with `ashlar undelete s3://{name}` or `ashlar bucket rollback {name} --to TIME`."
        );
        Ok(())
    }
}

pub(in crate::cli) async fn list_deleted(admin: &Admin) -> anyhow::Result<()> {
    let mut client = admin.open().await?;
    let mut all = client.call(wire::ListDeletedBucketsRequest::default()).await?;
    while !all.next.is_empty() {
        let page =
            client.call(wire::ListDeletedBucketsRequest { after: Some(all.next), limit: None }).await?;
        all.buckets.extend(page.buckets);
        all.next = page.next;
    }
    if admin.json {
        return print_json(&all);
    }
    if all.buckets.is_empty() {
        eprintln!("there are no deleted buckets with history");
        return Ok(());
    }
    let mut rows =
        vec![["NAME", "ID", "OWNER", "DELETED (UTC)", "HISTORY", "RECOVERABLE"].map(str::to_owned)];
    for deleted in all.buckets {
        let known =
            deleted.history_bytes.map(|bytes| [size(bytes), recoverable(deleted.recoverable_until_ms)]);
        let [size, until] = known.unwrap_or(["unknown"; 2].map(str::to_owned));
        rows.push([deleted.name, deleted.bucket, deleted.owner, time(deleted.deleted_ms), size, until]);
    }
    print_text(&table::text(&rows, usize::MAX))
}
