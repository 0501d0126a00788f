//! Tests of the audit log and its copy while files are edited, rotated and truncated.

use super::{
    AuditLog, Chain, FILE,
    copy::{UNWANTED_MAX, send, trim},
    verify::Broken,
};
use ashlar_runtime::{Env, RealDisk};
use ashlar_types::NodeId;
use serde_json::json;
use std::{fs, path::Path, sync::Arc};

fn open(dir: &Path) -> AuditLog {
    AuditLog::open(Arc::new(RealDisk), Env::real().clock, dir, NodeId(3)).unwrap()
}

fn write(log: &AuditLog, lines: usize) {
    for _ in 0..lines {
        log.write("ann", json!({ "PutPolicy": "p" }));
    }
}

fn text(dir: &Path) -> String {
    fs::read_to_string(dir.join(FILE)).unwrap()
}

/// Number of the first change in these files, and how many there are.
fn verify(files: &[impl AsRef<str>]) -> Result<(u64, u64), Broken> {
    let mut chain = Chain::default();
    files.iter().try_for_each(|file| chain.extend(file.as_ref()))?;
    Ok((chain.from.unwrap().0, chain.changes))
}

async fn copy(log: &AuditLog, bucket: &mut Vec<String>) {
    let store = async |lines| {
        bucket.push(String::from_utf8(lines)?);
        Ok(())
    };
    send(&log.unsent, store).await.unwrap();
}

#[test]
fn nobody_changes_a_line_unseen() {
    let dir = tempfile::tempdir().unwrap();
    let log = open(dir.path());
    log.write("ann", json!({ "PutUser": "a } b" }));
    log.write("bob", json!({ "DeleteUser": "\",\"hash\":\"" }));
    // Cut off by a crash.
    fs::write(dir.path().join(FILE), text(dir.path()) + "{\"number\":3").unwrap();
    write(&open(dir.path()), 1);
    let text = text(dir.path());
    assert_eq!(verify(&[&text]), Ok((1, 3)));
    let lines: Vec<&str> = text.lines().collect();
    assert_eq!(verify(&[lines[1..].join("\n")]), Ok((2, 2)), "an older part was moved away");
    assert_eq!(verify(&[text.replacen("bob", "ann", 1)]), Err(Broken::Changed { line: 2 }));
    assert_eq!(verify(&[[lines[0], lines[2]].join("\n")]), Err(Broken::Missing { line: 2 }));
    assert_eq!(verify(&[[lines[0], lines[1], lines[1]].join("\n")]), Err(Broken::Missing { line: 3 }));
    assert_eq!(verify(&[lines[0], lines[2]]), Err(Broken::Missing { line: 1 }));
    assert_eq!(verify(&[lines[1], lines[0]]), Err(Broken::Missing { line: 1 }));
    assert_eq!(verify(&["none"]), Err(Broken::Changed { line: 1 }));
}

#[test]
fn lines_that_were_taken_from_the_end_are_missed_with_the_next() {
    let dir = tempfile::tempdir().unwrap();
    write(&open(dir.path()), 1);
    let one = text(dir.path());
    write(&open(dir.path()), 1);
    fs::write(dir.path().join(FILE), one).unwrap();
    write(&open(dir.path()), 1);
    assert_eq!(verify(&[text(dir.path())]), Err(Broken::Missing { line: 2 }));
}

#[test]
fn a_long_line_that_was_cut_off_takes_no_other_along() {
    let dir = tempfile::tempdir().unwrap();
    let long = "x".repeat(3 << 20);
    open(dir.path()).write("ann", json!({ "SetBucketDocument": long }));
    fs::write(dir.path().join(FILE), text(dir.path()) + &long).unwrap();
    write(&open(dir.path()), 1);
    assert_eq!(verify(&[text(dir.path())]), Ok((1, 2)));
}

#[tokio::test]
async fn the_bucket_gets_every_line_however_the_file_is_rotated() {
    let dir = tempfile::tempdir().unwrap();
    let (log, mut bucket) = (open(dir.path()), Vec::new());
    write(&log, 1);
    copy(&log, &mut bucket).await;
    write(&log, 1);
    fs::write(dir.path().join(FILE), "").unwrap();
    write(&log, 3);
    copy(&log, &mut bucket).await;
    fs::remove_file(dir.path().join(FILE)).unwrap();
    let log = open(dir.path());
    copy(&log, &mut bucket).await;
    write(&log, 1);
    copy(&log, &mut bucket).await;
    assert_eq!(bucket.iter().map(|piece| piece.lines().count()).collect::<Vec<_>>(), [1, 4, 1]);
    assert_eq!(verify(&bucket), Ok((1, 6)));
}

#[tokio::test]
async fn lines_are_sent_again_until_the_bucket_has_answered() {
    let dir = tempfile::tempdir().unwrap();
    let (log, mut bucket) = (open(dir.path()), Vec::new());
    write(&log, 2);
    let unanswered = async |lines| {
        bucket.push(String::from_utf8(lines)?);
        anyhow::bail!("no answer")
    };
    send(&log.unsent, unanswered).await.unwrap_err();
    write(&log, 1);
    let beside_a_change = async |lines| {
        write(&log, 1);
        bucket.push(String::from_utf8(lines)?);
        Ok(())
    };
    send(&log.unsent, beside_a_change).await.unwrap();
    copy(&log, &mut bucket).await;
    assert_eq!(bucket.iter().map(|piece| piece.lines().count()).collect::<Vec<_>>(), [2, 3, 1]);
    assert_eq!(verify(&bucket), Ok((1, 4)));
}

#[tokio::test]
async fn a_crash_between_the_two_files_leaves_no_gap_in_the_bucket() {
    let dir = tempfile::tempdir().unwrap();
    let (path, mut bucket) = (dir.path().join("audit.unsent"), Vec::new());
    write(&open(dir.path()), 1);
    let one = fs::read(&path).unwrap();
    write(&open(dir.path()), 1);
    fs::write(&path, one).unwrap();
    let log = open(dir.path());
    write(&log, 1);
    copy(&log, &mut bucket).await;
    assert_eq!(bucket, [text(dir.path())]);
}

#[tokio::test]
async fn without_a_bucket_only_the_newest_lines_wait() {
    let dir = tempfile::tempdir().unwrap();
    let (log, mut bucket) = (open(dir.path()), Vec::new());
    for _ in 0..20 {
        log.write("ann", json!({ "SetBucketDocument": "x".repeat(1 << 20) }));
        trim(&log.unsent).unwrap();
        assert!(log.unsent.len().unwrap() <= UNWANTED_MAX);
    }
    copy(&log, &mut bucket).await;
    copy(&log, &mut bucket).await;
    assert_eq!(verify(&bucket), Ok((9, 12)));
}
