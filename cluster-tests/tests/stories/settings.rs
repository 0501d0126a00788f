//! An operator changes a setting of a running cluster: every node has it, it holds over a restart, and it
//! does what it says.

use anyhow::{Context, Result, ensure};
use ashlar_cluster_tests::{
    cli,
    client::{self, judge},
    cluster::Cluster,
    content::Content,
    story::Story,
    until::{Probe, until},
};
use std::time::Duration;

const BUCKET: &str = "settings";
const LEN: u64 = 1 << 20;
/// The map reaches every node within moments; garbage goes within seconds of its grace.
const FOLLOWS_WITHIN: Duration = Duration::from_secs(60);

pub(crate) async fn run(story: &Story) -> Result<()> {
    let mut cluster = Cluster::start(story, 2, 2).await?;
    cluster.settle().await?;
    ensure!(read_grace(&cluster, 2).await? == ("1h".into(), "1h".into()), "the default is an hour");

    set(&cluster, 1, &["2", "Hours"]).await?;
    all_have(&cluster, "2h").await?;
    for (value, words) in [("soon", "30s"), ("5", "no unit"), ("0s", "--force")] {
        let args = ["cluster", "set", "read-grace", value, "--admin"].map(std::ffi::OsString::from);
        let output = cli::run(args.into_iter().chain([cluster.node(2).admin().into()])).await?;
        let told = String::from_utf8_lossy(&output.stderr);
        ensure!(!output.status.success() && told.contains(words), "{value:?} was answered with {told:?}");
    }
    cluster.kill_all().await?;
    cluster.restart_all().await?;
    all_have(&cluster, "2h").await.context("after a restart")?;

    // What is deleted now would stay for two hours.
    let client = cluster.client(1);
    client::create_bucket(&client, BUCKET).await?;
    client::put_now(&client, BUCKET, "gone", Content::new(story.random().next(), LEN)).await?;
    judge(client.delete_object().bucket(BUCKET).key("gone").send().await)?.acked()?;
    ensure!(cluster.object_shards().await? > 0, "the object had no shards");
    set(&cluster, 2, &["1s"]).await?;
    until("the deleted object's shards to go", FOLLOWS_WITHIN, async || {
        let left = cluster.object_shards().await?;
        Ok(if left == 0 { Probe::Done(()) } else { Probe::NotYet(format!("{left} are left")) })
    })
    .await?;
    a_bucket_is_made_for_a_user(&cluster).await?;
    a_deleted_users_id_is_not_given_again(&cluster).await?;
    cluster.stop().await
}

async fn a_bucket_is_made_for_a_user(cluster: &Cluster) -> Result<()> {
    let admin = async |args: &[&str]| cli::admin(&cluster.node(1).admin(), args).await;
    admin(&["user", "create", "--id", "bob"]).await?;
    admin(&["bucket", "create", "bobs", "--owner", "bob"]).await?;
    let list = admin(&["bucket", "list"]).await?;
    let buckets = list["buckets"].as_array().context("no buckets")?;
    let found = buckets.iter().any(|bucket| bucket["name"] == "bobs" && bucket["owner"] == "bob");
    ensure!(found, "bob's bucket is not in {list}");
    let refused = admin(&["bucket", "create", BUCKET, "--owner", "bob"]).await;
    ensure!(refused.is_err(), "somebody else's bucket was given to bob");
    Ok(())
}

async fn a_deleted_users_id_is_not_given_again(cluster: &Cluster) -> Result<()> {
    let admin = async |args: &[&str]| cli::admin(&cluster.node(1).admin(), args).await.map(|_| ());
    admin(&["user", "create", "--id", "ann"]).await?;
    admin(&["user", "delete", "ann"]).await?;
    let refused = admin(&["user", "create", "--id", "ann"]).await.err().context("the id was reused")?;
    ensure!(format!("{refused:#}").contains("--restore"), "{refused:#}");
    admin(&["user", "create", "--id", "ann", "--restore"]).await
}

async fn set(cluster: &Cluster, node: u32, value: &[&str]) -> Result<()> {
    let args: Vec<&str> = ["cluster", "set", "read-grace"].iter().chain(value).copied().collect();
    cli::admin(&cluster.node(node).admin(), &args).await.map(|_| ())
}

/// Value and default, as a node has them.
async fn read_grace(cluster: &Cluster, node: u32) -> Result<(String, String)> {
    let reply = cli::admin(&cluster.node(node).admin(), &["cluster", "settings"]).await?;
    let settings = reply["settings"].as_array().context("no settings")?;
    let setting = settings.iter().find(|setting| setting["key"] == "read-grace").context("no read-grace")?;
    Ok((cli::text(setting, "value")?, cli::text(setting, "default")?))
}

async fn all_have(cluster: &Cluster, value: &str) -> Result<()> {
    until("every node to have the setting", FOLLOWS_WITHIN, async || {
        for id in cluster.ids() {
            let (found, _) = read_grace(cluster, id).await?;
            if found != value {
                return Ok(Probe::NotYet(format!("node {id} has {found}")));
            }
        }
        Ok(Probe::Done(()))
    })
    .await
}
