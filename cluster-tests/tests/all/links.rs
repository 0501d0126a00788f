//! Links of the documents, and the pages that comments and scripts name: each leads to a page and a heading that are
//! there.

#![allow(clippy::unwrap_used, reason = "a test file: what helpers cannot do fails the test")]

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::{Component, Path, PathBuf},
};

/// Every file of the repository that is text we wrote, by its path from the root.
fn texts(root: &Path) -> BTreeMap<PathBuf, String> {
    let mut found = BTreeMap::new();
    let mut folders = vec![root.to_owned()];
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(folder).unwrap().map(Result::unwrap) {
            let (path, name) = (entry.path(), entry.file_name().into_string().unwrap_or_default());
            if entry.file_type().unwrap().is_dir() {
                // A store that was tried out, and what was built, are nobody's text.
                // Cargo writes its tag only into a directory that it has created itself.
                let is_built = name == "target" || path.join("CACHEDIR.TAG").exists();
                if !name.starts_with('.') && name != "ashlar-data" && !is_built {
                    folders.push(path);
                }
            } else if name.ends_with(".md") || name.ends_with(".rs") {
                let text = fs::read_to_string(&path).unwrap();
                found.insert(path.strip_prefix(root).unwrap().to_owned(), text);
            }
        }
    }
    found
}

/// The lines of a page outside its blocks of code.
fn prose(page: &str) -> String {
    let mut in_code = false;
    let outside = page.lines().filter(|line| {
        let fence = line.trim_start().starts_with("```");
        in_code ^= fence;
        !in_code && !fence
    });
    outside.collect::<Vec<_>>().join("\n")
}

/// The targets of a page's links, without those that leave the repository.
fn links(page: &str) -> Vec<String> {
    let prose = prose(page);
    let targets = prose.split("](").skip(1).filter_map(|rest| Some(rest.split_once(')')?.0));
    targets.filter(|target| !target.contains("://")).map(str::to_owned).collect()
}

/// The anchors of a page's headings, as links name them: small letters, digits, `-` and `_`, blanks as `-`.
fn anchors(page: &str) -> BTreeSet<String> {
    let headings = prose(page);
    let headings = headings.lines().filter(|line| line.starts_with('#'));
    let anchor = |heading: &str| -> String {
        let text = heading.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
        text.chars().filter(|c| c.is_alphanumeric() || matches!(c, '-' | '_')).collect()
    };
    headings.map(anchor).collect()
}

/// `docs/operations/../limits.md` without its detour.
fn straight(path: &Path) -> PathBuf {
    let mut straight = PathBuf::new();
    for part in path.components() {
        if part == Component::ParentDir {
            straight.pop();
        } else {
            straight.push(part);
        }
    }
    straight
}

/// The links of one page that lead nowhere.
fn broken(at: &Path, page: &str, root: &Path, texts: &BTreeMap<PathBuf, String>) -> Vec<String> {
    let leads = |link: &String| {
        let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
        let target = if file.is_empty() { at.to_owned() } else { straight(&at.parent().unwrap().join(file)) };
        let has_anchor = || texts.get(&target).is_some_and(|text| anchors(text).contains(anchor));
        let is_there = texts.contains_key(&target) || root.join(&target).exists();
        is_there && (anchor.is_empty() || has_anchor())
    };
    links(page).into_iter().filter(|link| !leads(link)).collect()
}

/// The pages below `docs` that a text names by their path from the root.
fn named(text: &str) -> BTreeSet<&str> {
    let in_path = |c: char| c.is_ascii_alphanumeric() || matches!(c, '/' | '-' | '_' | '.');
    let paths = text.match_indices("docs/").map(|(at, _)| text[at..].split(|c| !in_path(c)).next().unwrap());
    paths.filter_map(|path| Some(&path[..path.find(".md")? + 3])).collect()
}

#[test]
fn every_link_and_every_page_that_is_named_is_there() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap();
    let texts = texts(root);
    let mut wrong = Vec::new();
    for (at, text) in &texts {
        if at.extension().is_some_and(|extension| extension == "md") {
            wrong.extend(
                broken(at, text, root, &texts).into_iter().map(|link| format!("{}: {link}", at.display())),
            );
        } else if !at.ends_with("cluster-tests/tests/all/links.rs") {
            let gone = named(text).into_iter().filter(|page| !root.join(page).exists());
            wrong.extend(gone.map(|page| format!("{}: {page}", at.display())));
        }
    }
    assert!(texts.len() > 500, "{} texts were found", texts.len());
    assert!(wrong.is_empty(), "these lead nowhere:\n{}", wrong.join("\n"));
}

#[test]
fn links_that_lead_nowhere_are_found() {
    let root = Path::new("/nowhere");
    let page = "# A `page`, here\n[a](#a-page-here) [b](#b) [c](https://a.example/x) [d](gone.md)\n```\n[e](e.md)\n```\n";
    let at = Path::new("docs/page.md");
    let texts = BTreeMap::from([(at.to_owned(), page.to_owned())]);
    assert_eq!(anchors(page), BTreeSet::from(["a-page-here".to_owned()]));
    assert_eq!(links(page), ["#a-page-here", "#b", "gone.md"]);
    assert_eq!(broken(at, page, root, &texts), ["#b", "gone.md"]);
    assert_eq!(straight(Path::new("docs/operations/../limits.md")), Path::new("docs/limits.md"));
    assert_eq!(named("// see `docs/a/b.md`, and docs/c.md#d."), BTreeSet::from(["docs/a/b.md", "docs/c.md"]));
}
