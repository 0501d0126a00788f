//! A command that removes nothing fails, and commands that run at the same time do not undo each other.

use anyhow::{Result, ensure};
use ashlar_cluster_tests::{dev::Dev, operator::Operator, process::Signal, story::Story};
use tokio::task::JoinSet;

const AT_ONCE: usize = 8;

pub(crate) async fn run(story: &Story) -> Result<()> {
    let store = Dev::prepare(story.dir().join("data"), &story.dir().join("dev"), 1, &[])?.start().await?;
    let operator = Operator::at_socket(&store)?;
    operator.hire(story, &store, "ann", &["s3:GetObject"]).await?;
    for (words, reason) in [
        (&["user", "key", "delete", "AKTYPO"][..], "no such access key"),
        (&["policy", "detach", "anm", "--user", "ann"], "does not have"),
        (&["policy", "delete", "anm"], "no such policy"),
        (&["user", "delete", "anm"], "no such user"),
    ] {
        operator.refused(words, reason).await?;
        operator.text(&[words, &["--if-exists"]].concat()).await?;
    }
    // The flag forgives only that there is nothing to remove.
    operator.refused(&["policy", "detach", "ann", "--user", "anm", "--if-exists"], "no such user").await?;
    operator.refused(&["policy", "delete", "ann", "--if-exists"], "the policy is attached to a user").await?;
    operator.text(&["bucket", "create", "photos", "--owner", "ann"]).await?;
    operator.refused(&["user", "delete", "ann", "--if-exists"], "owns bucket").await?;

    let mut commands =
        vec!["bucket quota photos --bytes 5KiB".to_owned(), "bucket quota photos --objects 7".to_owned()];
    for number in 0..AT_ONCE {
        operator.put_policy(story, &format!("p{number}"), &["s3:GetObject"]).await?;
        commands.push(format!("policy attach p{number} --user ann"));
    }
    commands.push("policy detach ann --user ann".to_owned());
    let mut running = JoinSet::new();
    for command in commands {
        let operator = operator.clone();
        running.spawn(async move { operator.text(&Vec::from_iter(command.split(' '))).await });
    }
    running.join_all().await.into_iter().try_for_each(|output| output.map(drop))?;
    let ann = &operator.json(&["user", "list"]).await?["users"][0];
    let mut policies: Vec<String> = serde_json::from_value(ann["policies"].clone())?;
    policies.sort();
    ensure!(policies == Vec::from_iter((0..AT_ONCE).map(|number| format!("p{number}"))), "{ann}");
    let quota = operator.json(&["bucket", "quota", "photos"]).await?;
    ensure!(quota["quota_bytes"] == 5120 && quota["quota_objects"] == 7, "{quota}");
    store.stop(Signal::Term).await
}
