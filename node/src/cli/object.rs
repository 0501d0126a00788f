//! `ashlar explain`.

use super::{Admin, print_json, s3_uri, status::size};
use ashlar_proto::admin as wire;
use ashlar_runtime::{Clock, RealClock};
use clap::{Args, error::ErrorKind};

#[derive(Args)]
pub(super) struct Explain {
    /// Bucket name, or the whole object as s3://BUCKET/KEY, or the word `request`.
    bucket: String,
    /// Object key, unless the first argument includes it; or the request id.
    key: Option<String>,
    /// Explain this version. Default: the latest.
    #[arg(long, value_name = "ID", default_value = "", hide_default_value = true)]
    version_id: String,
    #[command(flatten)]
    admin: Admin,
}

impl Explain {
    pub(super) async fn run(self) -> anyhow::Result<()> {
        let mut no_request = None;
        if let Some(id) = self.key.clone().filter(|_| self.bucket == "request") {
            match self.admin.ask(wire::RequestDetailsRequest { id }).await {
                Ok(found) if self.admin.json => return print_json(&found),
                Ok(found) => return super::print_text(&super::trace::details(&found)),
                // A bucket can have this name too.
                Err(error) => no_request = Some(error),
            }
        }
        let (bucket, key) = s3_uri::object(&self.bucket, self.key.as_deref()).unwrap_or_else(|problem| {
            let no_id =
                "the request id is missing: it is in the header x-amz-request-id, and in `ashlar trace`";
            let problem = if self.bucket == "request" { no_id } else { problem };
            clap::Error::raw(ErrorKind::InvalidValue, format!("{problem}\n")).exit()
        });
        let request = wire::ExplainRequest { bucket, key, version: self.version_id };
        let reply = self.admin.ask(request).await.map_err(|error| no_request.unwrap_or(error))?;
        if self.admin.json {
            return print_json(&reply);
        }
        println!("version {}  {}  etag {}", reply.version_id, size(reply.size), reply.etag);
        if reply.inline {
            println!("inline in metadata group {}", reply.group);
        }
        for chunk in &reply.chunks {
            println!(
                "chunk {}  {}  {}+{}  pg {} interval {}  margin {} ({} spare shards when written)",
                chunk.id,
                size(chunk.len),
                chunk.k,
                chunk.m,
                chunk.pg,
                chunk.interval,
                chunk.margin,
                chunk.margin_at_ack
            );
            for slot in &chunk.slots {
                let domain = match slot.domain.as_str() {
                    "" => String::new(),
                    name => format!("{} {name:<6} ", reply.domain),
                };
                println!(
                    "  slot {:<3} drive {:<4} node {:<4} {domain}{:<12} {}{}",
                    slot.slot,
                    slot.drive,
                    slot.node,
                    slot.state,
                    location(slot),
                    scrubbed_ago(slot.read_since_ms)
                );
            }
        }
        let domain = &reply.domain;
        match reply.margin {
            margin if margin < 0 => println!("NOT READABLE: {} more shards are needed", -margin),
            0 => println!("readable; does not survive the loss of one more {domain}"),
            1 => println!("survives the loss of 1 more {domain}"),
            margin => println!("survives the loss of {margin} more {domain}s"),
        }
        Ok(())
    }
}

/// Where the shard starts. `len` is left out: it covers only the first extent, and a rebuilt shard often has several.
fn location(slot: &wire::Slot) -> String {
    match slot.file.as_str() {
        "" => "-".to_owned(),
        file => format!("starts at offset {} of {file}", slot.offset),
    }
}

/// When the shard was last scrubbed, rounded up to hours or days.
fn scrubbed_ago(since_ms: u64) -> String {
    const HOUR: u64 = 3600;
    if since_ms == 0 {
        return String::new();
    }
    let seconds = RealClock::new().wall().0.saturating_sub(since_ms) / 1000;
    match seconds / HOUR {
        0 => "  scrubbed within the last hour".to_owned(),
        hours @ 1..48 => format!("  scrubbed within {} hours", hours + 1),
        hours => format!("  scrubbed within {} days", hours / 24 + 1),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_location_is_the_start_of_the_shard() {
        let slot = wire::Slot { file: "3.seg".into(), offset: 4096, len: 262_144, ..Default::default() };
        assert_eq!(location(&slot), "starts at offset 4096 of 3.seg");
        assert_eq!(location(&wire::Slot::default()), "-");
    }
}
