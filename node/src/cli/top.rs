//! `ashlar top`.

use super::{
    Admin, escape,
    output::{Reader, say},
    print_json, print_text, print_warnings,
    status::{CLEAR, size},
    table,
    trace::time,
};
use ashlar_proto::admin as wire;
use ashlar_runtime::{Clock, RealClock};
use clap::Args;
use std::{
    io::{self, IsTerminal},
    time::Duration,
};

#[derive(Args)]
pub(super) struct Top {
    /// Order the rows by this.
    #[arg(long, default_value = "requests", value_parser = ["requests", "bytes", "errors"])]
    sort: String,
    /// Show so many rows in each table. Default: as many as fit the terminal, else 10.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=100))]
    rows: Option<u32>,
    #[command(flatten)]
    admin: Admin,
}

impl Top {
    /// Prints one sample unless the output is a terminal.
    pub(super) async fn run(self) -> anyhow::Result<()> {
        let is_live = io::stdout().is_terminal() && !self.admin.json;
        let ask = || {
            let screen =
                rustix::termios::tcgetwinsize(io::stdout()).ok().filter(|size| is_live && size.ws_row > 0);
            let fitting = screen.map(|size| (u32::from(size.ws_row).saturating_sub(11) / 4).max(1));
            self.admin
                .ask(wire::TopRequest { rows: self.rows.or(fitting).unwrap_or(0), sort: self.sort.clone() })
        };
        let first = ask().await?;
        if !is_live {
            print_warnings(&first.missing_nodes);
            return if self.admin.json { print_json(&first) } else { print_text(&show(&first)) };
        }
        let mut reply = anyhow::Ok(first);
        loop {
            let text = match reply {
                Ok(reply) if reply.missing_nodes.is_empty() => show(&reply),
                Ok(reply) => format!("{}warning: {}\n", show(&reply), reply.missing_nodes.join("; ")),
                Err(error) => format!("NO ANSWER: {error:#}\n"),
            };
            if say(format!("{CLEAR}{}", escape::lines(&text)).as_bytes())? == Reader::Gone {
                return Ok(());
            }
            RealClock::new().sleep(Duration::from_secs(2)).await;
            reply = ask().await;
        }
    }
}

fn show(reply: &wire::TopReply) -> String {
    let (seconds, mut rows) = (u64::from(reply.seconds.max(1)), Vec::new());
    let rate = |count: u64| format!("{:.1}", count as f64 / seconds as f64);
    for (title, table) in [
        ("USER", &reply.users),
        ("BUCKET", &reply.buckets),
        ("CLIENT", &reply.clients),
        ("OPERATION", &reply.operations),
    ] {
        rows.push(Default::default());
        rows.push([title, "REQ/S", "IN/S", "OUT/S", "4XX/S", "5XX/S", "P50", "P99"].map(str::to_owned));
        rows.extend(table.iter().map(|row| {
            let latency = |micros| if row.requests == 0 { "-".to_owned() } else { time(micros) };
            [
                row.name.clone(),
                rate(row.requests),
                size(row.received_bytes / seconds),
                size(row.sent_bytes / seconds),
                rate(row.client_errors),
                rate(row.server_errors),
                latency(row.p50_us),
                latency(row.p99_us),
            ]
        }));
    }
    let slow = Vec::from_iter(reply.slow_drives.iter().map(u32::to_string)).join(", ");
    let label = if slow.is_empty() { "" } else { "; slow drives: " };
    format!("All nodes, last {seconds} s{label}{slow}\n{}", table::text(&rows, 1))
}
