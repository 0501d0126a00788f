//! `ashlar usage`.

use super::{Admin, escape, print_json, print_text, print_warnings, s3_uri, status::size, table};
use ashlar_proto::admin::{self as wire, UsageRow};
use ashlar_s3api::tenants::activity::ANONYMOUS;
use clap::Args;
use std::collections::BTreeMap;

#[derive(Args)]
pub(super) struct Usage {
    /// A day or month in UTC: 2027-01-31, 2027-01, today or yesterday. Default: this month.
    period: Option<String>,
    /// Report only this user.
    #[arg(long)]
    user: Option<String>,
    /// Report only this bucket.
    #[arg(long, value_parser = s3_uri::bucket)]
    bucket: Option<String>,
    /// Print one row for each user or each bucket. Default: one for each pair.
    #[arg(long, value_parser = ["user", "bucket"])]
    by: Option<String>,
    /// Print CSV. A name that a spreadsheet might convert begins with an apostrophe.
    #[arg(long, conflicts_with = "json")]
    csv: bool,
    #[command(flatten)]
    admin: Admin,
}

impl Usage {
    pub(super) async fn run(self) -> anyhow::Result<()> {
        let (period, user) = (self.period.clone().unwrap_or_default(), self.user.clone().unwrap_or_default());
        let (mut client, request) =
            (self.admin.open().await?, wire::UsageRequest { period, user, ..Default::default() });
        let mut report = client.call(request.clone()).await?;
        while !report.next.is_empty() {
            let (period, after) = (report.period.clone(), Some(report.next));
            let page = client.call(wire::UsageRequest { period, after, ..request.clone() }).await?;
            report.rows.extend(page.rows);
            report.missing_nodes.extend(page.missing_nodes);
            report.next = page.next;
        }
        report.rows = self.grouped(report.rows);
        print_warnings(&report.missing_nodes);
        if self.admin.json {
            return print_json(&report);
        }
        let is_by = |by| self.by.as_deref() == Some(by);
        let user = |row: &UsageRow| {
            if row.user.is_empty() && !is_by("bucket") { ANONYMOUS.to_owned() } else { row.user.clone() }
        };
        if self.csv {
            println!(
                "period,user,bucket,stored_bytes,stored_objects,requests,received_bytes,sent_bytes,history_bytes"
            );
            for row in &report.rows {
                let numbers = [
                    row.stored_bytes,
                    row.stored_objects,
                    row.requests,
                    row.received_bytes,
                    row.sent_bytes,
                    row.history_bytes(),
                ];
                let numbers = numbers.map(|number| number.to_string()).join(",");
                println!("{},{},{},{numbers}", report.period, text_cell(&user(row)), text_cell(&row.bucket));
            }
            return Ok(());
        }
        let mut rows = vec![
            ["USER", "BUCKET", "STORED", "OBJECTS", "REQUESTS", "IN", "OUT", "HISTORY"]
                .map(str::to_owned)
                .to_vec(),
        ];
        rows.extend(report.rows.iter().map(|row| {
            let bucket = if row.bucket.is_empty() { "-".to_owned() } else { row.bucket.clone() };
            vec![
                user(row),
                bucket,
                size(row.stored_bytes),
                row.stored_objects.to_string(),
                row.requests.to_string(),
                size(row.received_bytes),
                size(row.sent_bytes),
                row.history_bytes.map_or("-".into(), size),
            ]
        }));
        rows.iter_mut().filter(|_| self.by.is_some()).for_each(|row| drop(row.remove(is_by("user").into())));
        print_text(&format!(
            "Usage of {} (UTC), with each bucket at its largest\n{}",
            report.period,
            table::text(&rows, 1 + usize::from(self.by.is_none()))
        ))
    }

    fn grouped(&self, rows: Vec<UsageRow>) -> Vec<UsageRow> {
        let (mut sums, by) = (BTreeMap::new(), self.by.as_deref());
        // A bucket that has changed its owner has its size in two rows.
        let join = if by == Some("bucket") { u64::max } else { u64::saturating_add };
        for row in
            rows.into_iter().filter(|row| self.bucket.as_ref().is_none_or(|bucket| *bucket == row.bucket))
        {
            let user = if by == Some("bucket") { String::new() } else { row.user };
            let bucket = if by == Some("user") { String::new() } else { row.bucket };
            let sum = sums.entry((user.clone(), bucket.clone())).or_insert(UsageRow {
                user,
                bucket,
                ..Default::default()
            });
            sum.stored_bytes = join(sum.stored_bytes, row.stored_bytes);
            sum.stored_objects = join(sum.stored_objects, row.stored_objects);
            sum.history_bytes =
                sum.history_bytes.into_iter().chain(row.history_bytes).reduce(u64::saturating_add);
            sum.requests += row.requests;
            sum.received_bytes += row.received_bytes;
            sum.sent_bytes += row.sent_bytes;
        }
        sums.into_values().collect()
    }
}

/// A CSV cell that a spreadsheet reads neither as a formula nor as a number, a date or a truth value.
fn text_cell(name: &str) -> String {
    const MONTHS: &str =
        "january february march april may june july august september october november december";
    let word = String::from_iter(name.chars().take_while(|sign| sign.is_alphabetic())).to_lowercase();
    let is_date =
        word.len() >= 3 && word.len() < name.len() && MONTHS.split(' ').any(|month| month.starts_with(&word));
    let is_safe =
        name.is_empty() || name == ANONYMOUS || !(is_date || matches!(&*word, "" | "true" | "false"));
    // Some spreadsheets split at semicolons, even within quotes.
    let text = escape::line(name).replace('"', "\"\"").replace(';', ";'");
    format!("\"{}{text}\"", if is_safe { "" } else { "'" })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_stay_text_in_a_spreadsheet() {
        for name in ["=1+1", "+a", "-a", "@a", "007", "1e5", "2027-01", "sept2", "MAR-1", "true"] {
            assert_eq!(text_cell(name), format!("\"'{name}\""));
        }
        assert_eq!(["mark", "a,\"b\n", ""].map(text_cell), ["\"mark\"", r#""a,""b\n""#, "\"\""]);
    }
}
