//! A balancer's probe sees a node start, run and stop, and is never left without an answer.

use anyhow::{Context, Result, bail, ensure};
use ashlar_cluster_tests::{
    client::{create_bucket, put_now},
    cluster::Cluster,
    content::Content,
    node::Node,
    story::Story,
    until::{Probe, until},
};
use std::{net::SocketAddr, time::Duration};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    time::timeout,
};

const BUCKET: &str = "probed";
/// Balancers give a probe one or two seconds. The machine may be busy with other stories' clean-up.
const ANSWERED_WITHIN: Duration = Duration::from_secs(2);
const CHANGED_WITHIN: Duration = Duration::from_secs(60);

/// What a probe on a new connection meets.
#[derive(Debug)]
pub(crate) enum Met {
    /// Nobody listens.
    Refused,
    /// Status, and all that was sent.
    Answer(u16, String),
    /// The connection ended before an answer.
    Cut,
}

/// An unsigned GET. Fails when a connection is taken and not answered in time.
pub(crate) async fn ask(address: SocketAddr, target: &str) -> Result<Met> {
    let asked = async {
        let Ok(mut stream) = TcpStream::connect(address).await else { return Met::Refused };
        let request = format!("GET {target} HTTP/1.1\r\nhost: {address}\r\nconnection: close\r\n\r\n");
        let mut answer = Vec::new();
        if stream.write_all(request.as_bytes()).await.is_err()
            || stream.read_to_end(&mut answer).await.is_err()
        {
            return Met::Cut;
        }
        let answer = String::from_utf8_lossy(&answer).into_owned();
        match answer.split(' ').nth(1).and_then(|status| status.parse().ok()) {
            Some(status) => Met::Answer(status, answer),
            None => Met::Cut,
        }
    };
    timeout(ANSWERED_WITHIN, asked)
        .await
        .with_context(|| format!("{address} leaves {target} without an answer"))
}

async fn expect(address: SocketAddr, target: &str, status: u16, words: &str) -> Result<()> {
    match ask(address, target).await? {
        Met::Answer(got, text) if got == status && text.contains(words) => Ok(()),
        other @ (Met::Refused | Met::Answer(..) | Met::Cut) => {
            bail!("{target} should answer {status} with {words:?}, not {other:?}")
        }
    }
}

pub(crate) async fn run(story: &Story) -> Result<()> {
    let mut node = Node::prepare(story.dir().join("node"), 6)?;
    let s3 = node.s3_address();
    node.spawn()?;
    node.wait_ready().await?;
    expect(s3, "/-/health/live", 200, "serves").await?;
    for target in ["/-/health/ready", "/minio/health/ready"] {
        expect(s3, target, 503, "belongs to no cluster").await?;
    }
    let refusal = "<Code>ServiceUnavailable</Code><Message>This node belongs to no cluster";
    expect(s3, "/photos/cat.jpg", 503, refusal).await?;

    let mut cluster = Cluster::form(vec![node], 1).await?;
    cluster.settle().await?;
    let ready = async || {
        Ok(match ask(s3, "/-/health/ready").await? {
            Met::Answer(200, _) => Probe::Done(()),
            other @ (Met::Refused | Met::Answer(..) | Met::Cut) => Probe::NotYet(format!("{other:?}")),
        })
    };
    until("the node to be ready", CHANGED_WITHIN, ready).await?;
    for target in ["/health/live", "/minio/health/live", "/minio/health/cluster", "/-/health/cluster"] {
        expect(s3, target, 200, "\"status\":\"ok\"").await?;
    }
    expect(s3, "/-/health/cluster?maintenance=true", 503, "unavailable").await?;
    let metrics = metrics_address(cluster.node(1))?;
    expect(metrics, "/health/ready", 200, "\"status\":\"ok\"").await?;

    let client = cluster.client(1);
    create_bucket(&client, BUCKET).await?;
    let mut random = story.random();
    for n in 0..16 {
        put_now(&client, BUCKET, &n.to_string(), Content::new(random.next(), 1 << 20)).await?;
    }
    drop(client);
    cluster.node_mut(1).kill().await?;
    cluster.node_mut(1).spawn()?;
    watch_it_start(s3).await?;
    cluster.node_mut(1).wait_ready().await?;
    let (stopped, watched) = tokio::join!(cluster.node_mut(1).stop(), watch_it_stop(s3));
    stopped?;
    watched
}

/// Refused, then 503 with the reason, then 200.
async fn watch_it_start(s3: SocketAddr) -> Result<()> {
    let mut starting = 0;
    let end = tokio::time::Instant::now() + CHANGED_WITHIN;
    loop {
        ensure!(tokio::time::Instant::now() < end, "the node does not become ready");
        match ask(s3, "/-/health/ready").await? {
            Met::Refused => ensure!(starting == 0, "the port was closed again"),
            Met::Cut => bail!("a connection was taken and not answered"),
            Met::Answer(503, text) if text.contains("is starting") => {
                if starting == 0 {
                    let refusal = "<Message>This node is starting";
                    if let Met::Answer(503, text) = ask(s3, "/probed/1").await? {
                        ensure!(text.contains(refusal) || text.contains("ServiceUnavailable"), "{text}");
                        ensure!(text.to_lowercase().contains("retry-after"), "{text}");
                    }
                }
                starting += 1;
            }
            Met::Answer(503, _) => {}
            Met::Answer(200, _) => break,
            Met::Answer(status, text) => bail!("{status}: {text}"),
        }
    }
    ensure!(starting > 0, "the node never said that it was starting");
    Ok(())
}

/// 200, perhaps 503, then refused.
async fn watch_it_stop(s3: SocketAddr) -> Result<()> {
    let mut cut = 0;
    loop {
        match ask(s3, "/-/health/live").await? {
            Met::Refused => break,
            // Closing the socket is not one step for the system: a connection of that very moment may be lost.
            Met::Cut => cut += 1,
            Met::Answer(status, text) => ensure!(status == 200 || status == 503, "{status}: {text}"),
        }
    }
    ensure!(cut <= 1, "{cut} connections were taken and not answered");
    Ok(())
}

fn metrics_address(node: &Node) -> Result<SocketAddr> {
    let config = node.config_text(node.drives());
    let line = config.lines().find_map(|line| line.trim().strip_prefix("metrics_listen"));
    let address = line.and_then(|line| line.split('"').nth(1)).context("the node has no metrics port")?;
    Ok(address.parse()?)
}
