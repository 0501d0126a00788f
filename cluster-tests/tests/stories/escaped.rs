//! Control characters in an object key do not reach the operator's terminal.

use anyhow::{Context, Result, ensure};
use ashlar_cluster_tests::{
    client, content::Content, dev::Dev, operator::Operator, process::Signal, story::Story,
};

const KEY: &str = "a\u{1b}[2J\nforged line\u{9b}";
/// Due at once.
const RULES: &str = r#"{"Rules": [{"ID": "all", "Status": "Enabled", "Filter": {}, "Expiration": {"Date": "2020-01-01T00:00:00Z"}}]}"#;

pub(crate) async fn run(story: &Story) -> Result<()> {
    let store = Dev::prepare(story.dir().join("data"), &story.dir().join("dev"), 1, &[])?.start().await?;
    let operator = Operator::at_socket(&store)?;
    client::create_bucket(&store.client()?, "photos").await?;
    client::put_now(&store.client()?, "photos", KEY, Content::new(1, 10)).await?;
    let rules = story.dir().join("rules.json");
    std::fs::write(&rules, RULES)?;
    let plan =
        ["bucket", "lifecycle", "plan", "photos", "--rules", rules.to_str().context("a path is text")?];
    let text = operator.text(&plan).await?;
    ensure!(text.contains(r"a\u{1b}[2J\nforged line\u{9b}"), "{text:?}");
    let document = operator.json(&plan).await?;
    ensure!(document["examples"][0]["key"] == KEY, "{document}");
    let missing = operator.run(&["explain", "photos", "\u{1b}[2J", "--version-id", "\u{1b}[2J"]).await?;
    ensure!(!missing.status.success() && !missing.stderr.contains(&0x1b), "{missing:?}");
    store.stop(Signal::Term).await
}
