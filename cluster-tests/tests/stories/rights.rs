//! A right of administration gives what it names and no more.

use anyhow::Result;
use ashlar_cluster_tests::{dev::Dev, operator::Operator, process::Signal, story::Story};

pub(crate) async fn run(story: &Story) -> Result<()> {
    let store = Dev::prepare(story.dir().join("data"), &story.dir().join("dev"), 1, &[])?.start().await?;
    let root = Operator::at_socket(&store)?;
    let clerk = root.hire(story, &store, "clerk", &["admin:CreateUser", "admin:DeleteUser"]).await?;
    clerk.refused(&["user", "create", "--id", "root"], "only root").await?;
    clerk.refused(&["user", "delete", "root"], "only root").await?;
    clerk.text(&["user", "create", "--id", "ann"]).await?;
    clerk.refused(&["user", "create", "--id", "ann"], "admin:AddAccessKey").await?;
    clerk.refused(&["user", "key", "add", "--user", "ann"], "admin:AddAccessKey").await?;
    for _ in 0..2 {
        clerk.text(&["user", "delete", "ann", "--if-exists"]).await?;
    }
    clerk.refused(&["user", "create", "--id", "ann", "--restore"], "admin:AddAccessKey").await?;

    let deputy = root.hire(story, &store, "deputy", &["admin:*"]).await?;
    deputy.text(&["user", "key", "add", "--user", "clerk"]).await?;
    deputy.text(&["user", "create", "--id", "clerk"]).await?;
    let (access_key, secret_key) = store.keys();
    for words in [
        &["user", "key", "add", "--user", "root"][..],
        &["user", "create", "--id", "root", "--restore"],
        &["user", "key", "delete", access_key],
        &["policy", "attach", "clerk", "--user", "root"],
    ] {
        deputy.refused(words, "only root").await?;
    }
    deputy
        .refused(&["user", "key", "add", "--user", "clerk", "--access-key", access_key], "another user")
        .await?;
    Operator::with_keys(&store, access_key, secret_key)?
        .text(&["user", "key", "add", "--user", "root"])
        .await?;
    store.stop(Signal::Term).await
}
