//! The id of every finding is documented.

use ashlar_preflight::finding::Check;
use std::{fs, path::Path};

#[test]
fn every_check_has_its_row() {
    let page = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/operations/preflight.md");
    let page = fs::read_to_string(page).expect("the page is there");
    let rows: Vec<&str> =
        page.lines().filter_map(|line| line.strip_prefix("| `")?.split('`').next()).collect();
    let missing: Vec<&str> =
        Check::ALL.iter().map(|check| check.id()).filter(|id| !rows.contains(id)).collect();
    assert!(missing.is_empty(), "docs/operations/preflight.md has no row for {missing:?}");
}
