//! An operator rotates the store's key and takes every step too early, or twice. The old key is erased only when
//! nothing needs it, and every object is read afterwards. A tenant's erased key does not stop the rotation.

use anyhow::{Context, Result, ensure};
use ashlar_cluster_tests::{
    cli,
    client::{self, judge},
    cluster::Cluster,
    content::Content,
    node::Node,
    story::Story,
};
use aws_sdk_s3::{
    Client,
    primitives::ByteStream,
    types::{BucketVersioningStatus, ServerSideEncryption, VersioningConfiguration},
};
use std::{fs, path::PathBuf, process::Output};

const BUCKET: &str = "photos";
const NODES: [u32; 2] = [1, 2];

/// Edits a key file of their own, and copies it to the nodes.
struct Operator {
    dir: PathBuf,
}

impl Operator {
    /// 0: the operator's.
    fn file(&self, node: u32) -> PathBuf {
        self.dir.join(format!("keys-{node}"))
    }

    fn copy_to(&self, nodes: &[u32]) -> Result<()> {
        nodes.iter().try_for_each(|node| Ok(fs::copy(self.file(0), self.file(*node)).map(drop)?))
    }

    async fn run(&self, args: &[&str]) -> Result<Output> {
        let (file, admin) = (self.file(0), self.dir.join("n1/data/admin.sock"));
        let args = ["key"].iter().chain(args).copied().chain(file.to_str());
        cli::run_with(&[("ASHLAR_ADMIN", admin.to_str().context("a path is text")?)], args).await
    }

    /// Gives what the command wrote to standard error.
    async fn key(&self, args: &[&str]) -> Result<String> {
        let output = self.run(args).await?;
        ensure!(output.status.success(), "{args:?}: {output:?}");
        Ok(String::from_utf8(output.stderr)?)
    }

    async fn cannot_erase(&self, reason: &str) -> Result<()> {
        let before = fs::read(self.file(0))?;
        let output = self.run(&["erase", "--yes"]).await?;
        let said = String::from_utf8_lossy(&output.stderr);
        ensure!(!output.status.success() && said.contains(reason), "expected `{reason}`: {output:?}");
        ensure!(fs::read(self.file(0))? == before, "the refused command changed the file");
        Ok(())
    }
}

pub(crate) async fn run(story: &Story) -> Result<()> {
    let operator = Operator { dir: story.dir().to_owned() };
    for args in [&["new"][..], &["new", "--name", "tenant"], &["new"]] {
        operator.key(args).await?;
    }
    operator.copy_to(&NODES)?;
    let mut cluster = start(story, &operator).await?;
    let (admin, client) = (cluster.node(1).admin(), cluster.client(1));
    let content = Content::new(story.random().next(), 100_000);
    let (noncurrent, upload) = write(&client, content).await?;

    operator.key(&["promote"]).await?;
    operator.key(&["erase", "--name", "tenant", "--all", "--yes"]).await?;
    operator.copy_to(&[2])?;
    let refused = cli::admin(&admin, &["key", "rewrap"]).await.err().context("rewrap without a restart")?;
    ensure!(refused.to_string().contains("node 2 runs with keys that differ from its key file"), "{refused}");
    operator.cannot_erase("node 1 still encrypts").await?;
    let promoted = fs::read(operator.file(0))?;
    operator.key(&["promote"]).await?;
    ensure!(fs::read(operator.file(0))? == promoted, "the second promotion changed the file");

    operator.copy_to(&[1])?;
    cluster.kill_all().await?;
    operator.cannot_erase("the node is not running").await?;
    cluster.node_mut(1).spawn()?;
    cluster.node_mut(1).wait_ready().await?;
    operator.cannot_erase("node 2 does not answer").await?;
    cluster.restart(&[2]).await?;
    cluster.settle().await?;
    operator.cannot_erase("2 versions and 1 open uploads").await?;
    let rewrapped = cli::admin(&admin, &["key", "rewrap"]).await?;
    for (field, count) in [("rewrapped", 2), ("skipped", 1), ("uploads", 1)] {
        ensure!(cli::number(&rewrapped, field)? == count, "{field}: {rewrapped}");
    }
    operator.cannot_erase("0 versions and 1 open uploads").await?;
    client.abort_multipart_upload().bucket(BUCKET).key("upload").upload_id(upload).send().await?;
    let said = operator.key(&["erase", "--yes"]).await?;
    ensure!(said.contains("Backups of the metadata"), "{said}");
    ensure!(fs::read_to_string(operator.file(0))?.lines().count() == 1, "more than the new key is left");

    operator.copy_to(&NODES)?;
    cluster.kill_all().await?;
    cluster.restart_all().await?;
    cluster.settle().await?;
    for version in [None, Some(noncurrent)] {
        let read =
            cluster.client(2).get_object().bucket(BUCKET).key("cat").set_version_id(version).send().await?;
        ensure!(read.body.collect().await?.into_bytes() == content.bytes(), "it has other bytes");
    }
    cluster.stop().await?;

    operator.key(&["new"]).await?;
    operator.key(&["erase", "--yes", "--force"]).await?;
    ensure!(
        fs::read(operator.file(0))? == fs::read(operator.file(1))?,
        "--force did not erase the added key"
    );
    Ok(())
}

async fn start(story: &Story, operator: &Operator) -> Result<Cluster> {
    let mut nodes = Vec::new();
    for id in NODES {
        let mut node = Node::prepare(story.dir().join(format!("n{id}")), 1)?;
        node.write_config(&format!(
            "key_file = {:?}\n{}",
            operator.file(id),
            fs::read_to_string(node.config())?
        ))?;
        node.spawn()?;
        node.wait_ready().await?;
        nodes.push(node);
    }
    let mut cluster = Cluster::form(nodes, 1).await?;
    cluster.settle().await?;
    Ok(cluster)
}

/// Two versions and an upload with the store's key, and an object with the tenant's. Gives the ids of the noncurrent
/// version and of the upload.
async fn write(client: &Client, content: Content) -> Result<(String, String)> {
    client::create_bucket(client, BUCKET).await?;
    let enabled = VersioningConfiguration::builder().status(BucketVersioningStatus::Enabled).build();
    client.put_bucket_versioning().bucket(BUCKET).versioning_configuration(enabled).send().await?;
    let put = |key, how| {
        client
            .put_object()
            .bucket(BUCKET)
            .key(key)
            .body(ByteStream::from(content.bytes()))
            .server_side_encryption(how)
    };
    let first = judge(put("cat", ServerSideEncryption::Aes256).send().await)?.acked()?;
    put("cat", ServerSideEncryption::Aes256).send().await?;
    put("tenant", ServerSideEncryption::AwsKms).ssekms_key_id("tenant").send().await?;
    let upload = client.create_multipart_upload().bucket(BUCKET).key("upload");
    let upload = upload.server_side_encryption(ServerSideEncryption::Aes256).send().await?;
    Ok((first.version_id.context("no version id")?, upload.upload_id.context("no upload id")?))
}
