//! `ashlar bucket list --deleted` and `ashlar bucket recover`.

use super::{recoverable, time};
use crate::cli::{
    Admin, connection::is_refusal, print_json, print_text, print_warnings, s3_uri, status::size, table,
};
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

/// The history of the deleted buckets that had this name. `None`: there are none, or the node refuses to list them.
pub(in crate::cli) async fn deleted_bytes(admin: &Admin, name: &str) -> anyhow::Result<Option<u64>> {
    // The list is sorted by name, and a name sorts just before its own entries.
    let (mut client, mut after, mut sizes) = (admin.open().await?, name.to_owned(), Vec::new());
    loop {
        let page = match client
            .call(wire::ListDeletedBucketsRequest { after: Some(after), limit: Some(10) })
            .await
        {
            Err(error) if is_refusal(&error) => return Ok(None),
            page => page?,
        };
        let namesakes = page.buckets.iter().filter(|deleted| deleted.name == name);
        sizes.extend(namesakes.filter_map(|deleted| deleted.history_bytes));
        if page.next.is_empty() || page.buckets.iter().any(|deleted| deleted.name != name) {
            return Ok(sizes.into_iter().reduce(u64::saturating_add));
        }
        after = page.next;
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
