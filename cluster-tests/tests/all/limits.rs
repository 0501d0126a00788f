//! The missing S3 features in `docs/limits.md` are exactly the "not yet" rows of `docs/s3-compatibility.md`.

#![allow(clippy::unwrap_used, reason = "a test file: a helper that cannot read its input fails the test")]

use std::{collections::BTreeSet, fs, path::Path};

const NOT_YET: &str = "not yet";

/// The cells of each row of the tables in `text` whose first column is headed "feature".
fn feature_rows(text: &str) -> Vec<Vec<&str>> {
    let mut rows = Vec::new();
    let mut lines = text.lines();
    while lines.any(|line| line.starts_with("| feature |")) {
        let table = lines.by_ref().skip(1).take_while(|line| line.starts_with('|'));
        rows.extend(table.map(|line| line.split('|').skip(1).map(str::trim).collect()));
    }
    rows
}

/// One line for each feature on which the two pages disagree.
fn disagreements(compatibility: &str, limits: &str) -> Vec<String> {
    let (missing, others): (Vec<_>, Vec<_>) =
        feature_rows(compatibility).into_iter().partition(|row| row[1].starts_with(NOT_YET));
    let missing: BTreeSet<&str> = missing.iter().map(|row| row[0]).collect();
    let listed: BTreeSet<&str> = feature_rows(limits).iter().map(|row| row[0]).collect();

    let omitted = missing.difference(&listed).map(|feature| format!("limits.md omits: {feature}"));
    let stale = listed.difference(&missing).map(|feature| format!("no \"not yet\" row for: {feature}"));
    // A gap that is only a remark in a supported feature's row would escape the comparison.
    let hidden = others
        .iter()
        .filter(|row| [NOT_YET, "501", "NotImplemented"].iter().any(|word| row[1].contains(word)))
        .map(|row| format!("the gap needs its own row: {}", row[0]));
    omitted.chain(stale).chain(hidden).collect()
}

#[test]
fn limits_lists_exactly_the_s3_features_that_are_not_implemented() {
    let docs = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap().join("docs");
    let compatibility = fs::read_to_string(docs.join("s3-compatibility.md")).unwrap();
    let limits = fs::read_to_string(docs.join("limits.md")).unwrap();
    let rows = feature_rows(&compatibility).len();
    assert!(rows > 50, "only {rows} rows were found in s3-compatibility.md");
    let wrong = disagreements(&compatibility, &limits);
    assert!(wrong.is_empty(), "limits.md and s3-compatibility.md disagree:\n{}", wrong.join("\n"));
}

#[test]
fn omitted_stale_and_hidden_limits_are_found() {
    let compatibility = "\
        | feature | state | shown by |\n|---|---|---|\n| PutObject | yes | `a` |\n| STS | not yet: 400 | `b` |\n\n\
        | feature | state | shown by |\n|---|---|---|\n| Select | not yet | `c` |\n";
    let limits = "\
        | feature | workaround |\n|---|---|\n| STS | use keys |\n| Select | |\n\n\
        | limit | workaround |\n|---|---|\n| no console | |\n";
    assert_eq!(disagreements(compatibility, limits), [""; 0]);

    let omitted = limits.replace("| Select | |\n", "");
    assert_eq!(disagreements(compatibility, &omitted), ["limits.md omits: Select"]);

    let implemented = compatibility.replace("not yet: 400", "yes");
    assert_eq!(disagreements(&implemented, limits), ["no \"not yet\" row for: STS"]);

    let hidden = compatibility.replace("| yes |", "| yes; appends are 501 |");
    assert_eq!(disagreements(&hidden, limits), ["the gap needs its own row: PutObject"]);
}
