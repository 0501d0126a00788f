//! `ashlar policy check`.

use super::{super::connection::is_older, Admin, print_json, print_text};
use anyhow::anyhow;
use ashlar_proto::admin::{self as wire, PolicyFinding};
use std::{
    collections::BTreeSet,
    io::{self, Write},
};

const COLUMNS: usize = 80;

pub(super) async fn run(admin: &Admin) -> anyhow::Result<()> {
    let findings = all(admin).await?;
    if admin.json {
        return print_json(&findings);
    }
    let mut text = Vec::new();
    write(&mut text, &findings)?;
    print_text(&String::from_utf8_lossy(&text))
}

async fn all(admin: &Admin) -> anyhow::Result<Vec<PolicyFinding>> {
    let mut findings: Vec<PolicyFinding> = Vec::new();
    // A policy is checked once for each combination of policies that a user has, so findings repeat.
    let mut known = BTreeSet::new();
    let mut after = String::new();
    loop {
        let page = admin.ask(wire::CheckPoliciesRequest { after }).await;
        let wire::CheckPoliciesReply { findings: found, next } = page.map_err(|error| {
            if is_older(&error) {
                anyhow!("this node runs an older build without this check; run it against an upgraded node")
            } else {
                error
            }
        })?;
        findings.extend(found.into_iter().filter(|finding| {
            let PolicyFinding { policy, bucket, statement, reason, .. } = finding;
            known.insert((policy.clone(), bucket.clone(), *statement, reason.clone()))
        }));
        if next.is_empty() {
            findings.sort_by(|a, b| place(a).cmp(&place(b)));
            return Ok(findings);
        }
        after = next;
    }
}

/// Policies of users come first.
fn place(finding: &PolicyFinding) -> (&str, &str, u32) {
    (&finding.bucket, &finding.policy, finding.statement)
}

fn write(out: &mut impl Write, findings: &[PolicyFinding]) -> io::Result<()> {
    if findings.is_empty() {
        return writeln!(out, "all stored policies are valid and have the same effect as in older builds");
    }
    let mut last = None;
    for finding in findings {
        if last != Some(place(finding)) {
            if last.is_some() {
                writeln!(out)?;
            }
            writeln!(out, "{}", heading(finding))?;
        }
        last = Some(place(finding));
        let PolicyFinding { request, was, is, reason, .. } = finding;
        if !request.is_empty() {
            wrap(out, "  ", &format!("{request}: was {was}, is {is}."))?;
        }
        wrap(out, if request.is_empty() { "  " } else { "    " }, &format!("{reason}."))?;
    }
    Ok(())
}

fn heading(finding: &PolicyFinding) -> String {
    let PolicyFinding { policy, bucket, statement, sid, .. } = finding;
    let policy =
        if bucket.is_empty() { format!("policy {policy}") } else { format!("policy of bucket {bucket}") };
    match (statement, sid.as_str()) {
        (0, _) => policy,
        (statement, "") => format!("{policy}, statement {statement}"),
        (statement, sid) => format!("{policy}, statement {statement} ({sid})"),
    }
}

/// Words that are longer than a line stay whole, so that they can be copied.
fn wrap(out: &mut impl Write, indent: &str, text: &str) -> io::Result<()> {
    let mut line = String::new();
    for word in text.split(' ') {
        if !line.is_empty() && indent.len() + line.chars().count() + 1 + word.chars().count() > COLUMNS {
            writeln!(out, "{indent}{line}")?;
            line.clear();
        }
        if !line.is_empty() {
            line.push(' ');
        }
        line += word;
    }
    writeln!(out, "{indent}{line}")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn written(findings: &[PolicyFinding]) -> String {
        let mut text = Vec::new();
        write(&mut text, findings).unwrap();
        String::from_utf8(text).unwrap()
    }

    #[test]
    fn findings_are_grouped_by_statement_on_80_columns() {
        assert_eq!(written(&[]).lines().count(), 1);
        let tags = PolicyFinding {
            policy: "homes".into(),
            statement: 2,
            sid: "Write".into(),
            reason: "Such a request needs s3:PutObjectTagging as well".into(),
            request: "PUT /homes/ann/a-name-that-is-long-enough.jpg with x-amz-tagging: a=b by ann".into(),
            was: "allowed".into(),
            is: "denied".into(),
            ..PolicyFinding::default()
        };
        let refused = PolicyFinding { reason: "Refused".into(), request: String::new(), ..tags.clone() };
        let of_bucket =
            PolicyFinding { policy: String::new(), bucket: "photos".into(), statement: 0, ..refused.clone() };
        assert_eq!(
            written(&[tags, refused, of_bucket]),
            "policy homes, statement 2 (Write)\n  \
             PUT /homes/ann/a-name-that-is-long-enough.jpg with x-amz-tagging: a=b by ann:\n  \
             was allowed, is denied.\n    \
             Such a request needs s3:PutObjectTagging as well.\n  \
             Refused.\n\n\
             policy of bucket photos\n  \
             Refused.\n"
        );
    }
}
