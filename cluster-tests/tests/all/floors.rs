//! Floors inside the crates: no ring of files crosses a folder.
//!
//! Files that import each other in a loop have to be read together. Within one module and its folder that is harmless;
//! across folders it means that no room can be understood from the rooms below it.

#![allow(clippy::unwrap_used, reason = "a test file: what helpers cannot do fails the test")]

mod imports;

use imports::{Import, Sources, imports};
use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
};

/// Every folder of the workspace that has a library.
fn crates() -> Vec<String> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap();
    let names = root.read_dir().unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap());
    names
        .chain(["sim/whole".to_owned()])
        .filter(|name| root.join(name).join("src/lib.rs").is_file())
        .collect()
}

/// The imports that hold a ring together, for each ring that crosses a folder.
fn crossing_rings(sources: &Sources) -> Vec<BTreeSet<Import>> {
    let imports = imports(sources);
    let mut below: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for Import { from, to, .. } in &imports {
        below.entry(from).or_default().insert(to);
    }
    let reached: BTreeMap<&str, BTreeSet<&str>> =
        below.keys().map(|file| (*file, reachable(file, &below))).collect();
    let in_one_ring = |a: &str, b: &str| {
        reached.get(a).is_some_and(|from_a| from_a.contains(b))
            && reached.get(b).is_some_and(|from_b| from_b.contains(a))
    };
    let mut rings: Vec<BTreeSet<Import>> = Vec::new();
    for import in &imports {
        if !in_one_ring(&import.from, &import.to) {
            continue;
        }
        match rings.iter_mut().find(|ring| in_one_ring(&ring.first().unwrap().from, &import.from)) {
            Some(ring) => drop(ring.insert(import.clone())),
            None => rings.push(BTreeSet::from([import.clone()])),
        }
    }
    rings.retain(|ring| ring.iter().any(|import| folder(&import.from) != folder(&import.to)));
    rings
}

fn reachable<'a>(from: &'a str, below: &BTreeMap<&'a str, BTreeSet<&'a str>>) -> BTreeSet<&'a str> {
    let (mut reached, mut next) = (BTreeSet::new(), vec![from]);
    while let Some(file) = next.pop() {
        next.extend(below.get(file).into_iter().flatten().filter(|to| reached.insert(**to)));
    }
    reached
}

/// `policy.rs` and all files of `policy/` are one folder.
fn folder(module: &str) -> &str {
    module.split("::").next().unwrap()
}

fn sources(crate_folder: &str) -> Sources {
    imports::read(&Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap().join(crate_folder).join("src"))
}

/// The imports between folders that hold each ring together: one of them has to go.
fn show(crate_folder: &str, rings: &[BTreeSet<Import>]) -> String {
    let mut text = String::new();
    for ring in rings {
        let files: BTreeSet<&str> = ring.iter().map(|import| import.from.as_str()).collect();
        text += &format!("\n{crate_folder}: {} files import each other:\n", files.len());
        for Import { from, to, name } in
            ring.iter().filter(|import| folder(&import.from) != folder(&import.to))
        {
            text += &format!("  {from} -> {to} ({name})\n");
        }
    }
    text
}

#[test]
fn no_ring_of_files_crosses_a_folder() {
    let crates = crates();
    assert!(crates.len() > 20, "{crates:?}");
    for crate_folder in &crates {
        let sources = sources(crate_folder);
        assert!(!sources.is_empty(), "{crate_folder} has no sources");
        let rings = crossing_rings(&sources);
        assert!(rings.is_empty(), "{}", show(crate_folder, &rings));
    }
}

fn planted(files: &[(&str, &str)]) -> Vec<BTreeSet<Import>> {
    let sources = files.iter().map(|(module, text)| ((*module).to_owned(), (*text).to_owned())).collect();
    crossing_rings(&sources)
}

#[test]
fn a_planted_ring_is_found_however_it_is_written() {
    let root = "mod door; mod room;";
    for (door, room) in [
        ("use crate::room::Key; pub struct Door;", "pub struct Key; use crate::door::Door;"),
        (
            "use super::room::{self, Key}; pub struct Door;",
            "pub struct Key; fn open(_: crate::door::Door) {}",
        ),
        (
            "use crate::room; fn f() { room::key() } pub fn g() {}",
            "pub fn key() { println!(\"{}\", crate::door::g()) }",
        ),
        ("use crate::room::*; fn f() { key() } pub fn g() {}", "pub fn key() { super::door::g() }"),
    ] {
        let rings = planted(&[("", root), ("door", door), ("room", room)]);
        assert_eq!(rings.len(), 1, "{door} {room}");
        assert!(show("planted", &rings).contains("door -> room"), "{}", show("planted", &rings));
    }
}

#[test]
fn a_ring_within_a_folder_a_test_or_a_signpost_is_no_finding() {
    let within = [
        ("", "mod door; pub use door::Door;"),
        ("door", "mod lock; pub use lock::Lock; pub struct Door;"),
        ("door::lock", "use super::Door; pub struct Lock(Door);"),
    ];
    assert!(planted(&within).is_empty());
    let tests = [
        ("", "mod door; mod room;"),
        ("door", "use crate::room::Key; pub struct Door;"),
        ("room", "pub struct Key; #[cfg(test)] mod tests { use crate::door::Door; }"),
    ];
    assert!(planted(&tests).is_empty());
    // A name that a module only hands on counts for the file that has it.
    let signpost = [
        ("", "mod door; mod room;"),
        ("door", "mod lock; pub use lock::Lock; use crate::room::Key;"),
        ("door::lock", "pub struct Lock;"),
        ("room", "pub struct Key(crate::door::Lock);"),
    ];
    assert!(planted(&signpost).is_empty());
}
