//! What the documents say of S3 is so: the table of features names tests that exist and leaves no operation out, and the
//! policies that people copy do what stands beside them.

use crate::client::{
    Client,
    Signer::{Main, Nobody, Other},
};
use ashlar_s3api::table::TABLE;
use std::{collections::BTreeSet, fs, path::Path};

/// Names of the functions in the Rust and Python files below a folder.
fn functions(folder: &Path, found: &mut BTreeSet<String>) {
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            functions(&path, found);
        } else if let Some(extension @ ("rs" | "py")) = path.extension().and_then(|text| text.to_str()) {
            let keyword = if extension == "rs" { "fn " } else { "def " };
            let text = fs::read_to_string(&path).unwrap();
            let names =
                text.split(keyword).skip(1).filter_map(|rest| rest.split_once('(')).map(|(name, _)| name);
            found.extend(names.map(str::to_owned));
        }
    }
}

#[test]
fn the_table_of_features_names_tests_that_exist_and_every_operation() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap();
    let document = fs::read_to_string(root.join("docs/s3-compatibility.md")).unwrap();
    let mut tests = BTreeSet::new();
    for folder in ["s3api/src", "s3api/tests", "datapath/tests", "cluster-tests/python/features"] {
        functions(&root.join(folder), &mut tests);
    }
    for list in ["core.txt", "advanced.txt"] {
        let list = fs::read_to_string(root.join("cluster-tests/conformance").join(list)).unwrap();
        tests.extend(list.lines().filter_map(|id| id.rsplit_once("::")).map(|(_, name)| name.to_owned()));
    }
    // Results of the conformance suite come before.
    let (_, features) = document.split_once("\n## Authentication").unwrap();
    let rows: Vec<Vec<&str>> = features
        .lines()
        .filter(|line| line.starts_with("| "))
        .map(|line| line.trim_matches(['|', ' ']).split(" | ").collect())
        .filter(|row: &Vec<&str>| row.len() == 3 && row[2] != "shown by")
        .collect();
    assert!(rows.len() > 50);
    for row in &rows {
        let state = row[1].split([',', ';', ':']).next().unwrap();
        assert!(["yes", "partly", "not yet", "no"].contains(&state), "{row:?}");
        for test in row[2].split(", ") {
            assert!(tests.contains(test.trim_matches('`')), "{test} of {row:?} does not exist");
        }
    }
    let told: BTreeSet<&str> =
        rows.iter().flat_map(|row| row[0].split(|c: char| !c.is_ascii_alphanumeric())).collect();
    for row in TABLE {
        assert!(told.contains(row.name), "{} is not in the table", row.name);
    }
}

#[tokio::test]
async fn the_policies_to_copy_do_what_they_say() {
    let page = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap().join("docs/operations/users.md");
    let page = fs::read_to_string(page).unwrap();
    let policies: Vec<&str> =
        page.split("```json\n").skip(1).map(|rest| rest.split("```").next().unwrap()).collect();
    let [readers, homes, public] = policies[..] else { panic!("{policies:?}") };
    let client = Client::new();
    for bucket in ["photos", "homes", "downloads"] {
        client.put(format!("/{bucket}")).ok().await;
        for folder in ["2026", "other", "main"] {
            client.put_object(&format!("/{bucket}/{folder}/a"), "x").await;
        }
    }
    client.put("/downloads?policy").body(public.to_owned()).ok().await;
    for (policy, bucket, who, own, foreign, writes) in [
        (readers, "photos", Other, "2026", "other", false),
        (homes, "homes", Other, "other", "main", true),
        (homes, "homes", Main, "main", "other", true),
    ] {
        client.backend.set_policy(policy);
        for (folder, is_own) in [(own, true), (foreign, false)] {
            let asks = [
                ("list", client.get(format!("/{bucket}?list-type=2&prefix={folder}%2F")), is_own),
                ("get", client.get(format!("/{bucket}/{folder}/a")), is_own),
                ("put", client.put(format!("/{bucket}/{folder}/new")).body("x"), is_own && writes),
                ("delete", client.delete(format!("/{bucket}/{folder}/new")), is_own && writes),
                ("take over", client.delete(format!("/{bucket}?policy&prefix={folder}%2F")), false),
            ];
            for (name, ask, expected) in asks {
                let reply = ask.signed_by(who).send().await;
                assert_eq!(
                    reply.status.is_success(),
                    expected,
                    "{who:?} {name} {bucket}/{folder}: {reply:?}"
                );
            }
        }
    }
    client.get("/downloads/2026/a").signed_by(Nobody).ok().await;
    for ask in [client.get("/downloads"), client.put("/downloads/2026/a").body("y")] {
        assert_eq!(ask.signed_by(Nobody).refused().await, (403, "AccessDenied".to_owned()));
    }
}
