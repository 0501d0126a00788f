//! No name or value that an operator types, however long, stops the cluster.

use anyhow::Result;
use ashlar_cluster_tests::{client, dev::Dev, operator::Operator, process::Signal, story::Story};

pub(crate) async fn run(story: &Story) -> Result<()> {
    let store = Dev::prepare(story.dir().join("data"), &story.dir().join("dev"), 3, &[])?.start().await?;
    let operator = Operator::at_socket(&store)?;
    let long = "x".repeat(70_000);
    for words in [
        &["user", "key", "delete", &long][..],
        &["policy", "delete", &long],
        &["user", "delete", &long],
        &["user", "create", "--id", &long],
        &["user", "create", "--id", "ann", "--access-key", &long],
        &["policy", "attach", &long, "--user", "root"],
        &["bucket", "create", "photos", "--owner", &long],
        &["cluster", "set", "audit-bucket", &long],
    ] {
        operator.refused(words, "has 70000 bytes; the limit is").await?;
    }
    operator.refused(&["user", "create", "--id", "a b"], "letters, digits").await?;
    operator.refused(&["user", "create", "--id", "ann", "--access-key", "a/b"], "letters, digits").await?;
    operator.text(&["user", "create", "--id", "ann"]).await?;
    client::create_bucket(&store.client_of_last()?, "photos").await?;
    store.stop(Signal::Term).await
}
