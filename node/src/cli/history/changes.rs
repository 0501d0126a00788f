//! `ashlar deleted`. It prints each page as it arrives, also as JSON, because a history can be larger than memory.

use super::time;
use crate::cli::{
    Admin, escape,
    output::{Reader, say},
    print_warnings, s3_uri,
    status::size,
};
use ashlar_proto::admin as wire;
use clap::Args;

#[derive(Args)]
pub(in crate::cli) struct Deleted {
    /// s3://BUCKET or s3://BUCKET/PREFIX.
    #[arg(value_name = "S3_URI")]
    uri: String,
    /// Only changes since then: yesterday, 2h, 2027-01-04, "2027-01-04 14:30", RFC 3339 or a snapshot. Times without an
    /// offset are in UTC.
    #[arg(long, value_name = "TIME")]
    since: Option<String>,
    #[command(flatten)]
    admin: Admin,
}

impl Deleted {
    pub(in crate::cli) async fn run(self) -> anyhow::Result<()> {
        let ((bucket, prefix), json) = (s3_uri::split(&self.uri), self.admin.json);
        let request = |since, after| {
            let (bucket, prefix) = (bucket.into(), prefix.unwrap_or_default().into());
            wire::ShowChangesRequest { bucket, prefix, since, after, limit: None }
        };
        let mut client = self.admin.open().await?;
        let mut page = client.call(request(self.since, None)).await?;
        page.since.iter().for_each(|since| eprintln!("changes since {since} (UTC)"));
        print_warnings(&page.warnings);
        let (mut text, mut is_first) = (String::new(), true);
        if json {
            text = format!("{{\"since\": {}, \"changes\": [", serde_json::to_string(&page.since)?);
        }
        loop {
            for change in &page.changes {
                text += &match (json, std::mem::take(&mut is_first)) {
                    (true, true) => "\n  ".into(),
                    (true, false) => ",\n  ".into(),
                    (false, true) => columns(["TIME (UTC)", "WHAT", "BY", "SIZE", "CHANGE", "KEY"]),
                    (false, false) => String::new(),
                };
                text += &if json { escape::json(&serde_json::to_string(change)?) } else { line(change) };
            }
            if json && page.next.is_empty() {
                text += "\n]}\n";
            }
            if say(std::mem::take(&mut text).as_bytes())? == Reader::Gone || page.next.is_empty() {
                break;
            }
            page = client.call(request(page.since, Some(page.next))).await?;
        }
        if is_first && !json {
            eprintln!("the history has no such changes");
        }
        Ok(())
    }
}

fn line(change: &wire::ObjectChange) -> String {
    let by = if change.user.is_empty() { format!("({})", change.by) } else { change.user.clone() };
    columns([&time(change.time_ms), &change.kind, &by, &size(change.size), &change.id, &change.key])
}

fn columns(cells: [&str; 6]) -> String {
    let [time, what, by, size, id, key] = cells.map(escape::line);
    format!("{time:20}  {what:15}  {by:13}  {size:>8}  {id:20}  {key}\n")
}
