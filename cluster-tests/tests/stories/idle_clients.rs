//! Hundreds of idle and slow clients at a node with little memory: new clients are answered at once, and a slow client
//! that is refused reads why.

use super::starting::{Met, ask};
use anyhow::{Context, Result, bail, ensure};
use ashlar_cluster_tests::{client::create_bucket, cluster::Cluster, story::Story};
use std::{net::SocketAddr, time::Duration};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    sync::mpsc,
    task::JoinSet,
    time::{sleep, timeout},
};

const MEMORY_LIMIT_MIB: u64 = 512;
const IDLE_CLIENTS: usize = 400;
const SLOW_CLIENTS: usize = 100;
/// A pool of connections is used now and then, so that no time limit ends them.
const POOL_PAUSE: Duration = Duration::from_secs(5);
const ANSWERED_WITHIN: Duration = Duration::from_secs(10);
const BODY_LEN: usize = 256 << 10;
/// Pause after each of a body's 32 pieces: the body takes some five seconds.
const PIECE_PAUSE: Duration = Duration::from_millis(150);

pub(crate) async fn run(story: &Story) -> Result<()> {
    let cluster = Cluster::start_alone(story, 6, MEMORY_LIMIT_MIB).await?;
    let s3 = cluster.node(1).s3_address();

    let mut idle = JoinSet::new();
    let (answered, mut heard) = mpsc::unbounded_channel();
    for _ in 0..IDLE_CLIENTS {
        idle.spawn(pooled(s3, answered.clone()));
    }
    let all = async {
        for _ in 0..IDLE_CLIENTS {
            heard.recv().await.context("the idle clients are gone")?;
        }
        anyhow::Ok(())
    };
    timeout(ANSWERED_WITHIN, all).await.context("idle clients shut each other out")??;

    let slow: JoinSet<_> = (0..SLOW_CLIENTS).map(|_| refused_slowly(s3)).collect();
    for n in 0..10 {
        let bucket = format!("new-{n}");
        let client = cluster.client(1);
        timeout(ANSWERED_WITHIN, create_bucket(&client, &bucket)).await.context("a new client waits")??;
    }
    for outcome in slow.join_all().await {
        outcome.context("a slow client that was refused")?;
    }
    let peak = cluster.node(1).memory_peak()?;
    ensure!(peak <= MEMORY_LIMIT_MIB << 20, "{} MiB were in use at a time", peak >> 20);
    idle.abort_all();
    cluster.stop().await
}

/// Sends requests over a kept-alive connection and reconnects when it is closed, as clients do. Notifies
/// `answered` of the first response.
async fn pooled(s3: SocketAddr, answered: mpsc::UnboundedSender<()>) {
    let mut answered = Some(answered);
    let request = format!("GET /absent HTTP/1.1\r\nhost: {s3}\r\n\r\n");
    loop {
        let Ok(mut stream) = TcpStream::connect(s3).await else { continue };
        let mut answer = [0; 4096];
        while stream.write_all(request.as_bytes()).await.is_ok()
            && stream.read(&mut answer).await.is_ok_and(|len| len > 0)
        {
            if let Some(answered) = answered.take() {
                // The receiver goes when the story has seen enough.
                let _ = answered.send(());
            }
            sleep(POOL_PAUSE).await;
        }
    }
}

/// Nobody signed the upload, but the client looks for an answer only when all of it is sent.
async fn refused_slowly(s3: SocketAddr) -> Result<()> {
    let mut stream = TcpStream::connect(s3).await?;
    let head = format!("PUT /absent/key HTTP/1.1\r\nhost: {s3}\r\ncontent-length: {}\r\n\r\n", 2 * BODY_LEN);
    stream.write_all(head.as_bytes()).await?;
    let piece = vec![0; 2 * BODY_LEN / 32];
    for _ in 0..32 {
        stream.write_all(&piece).await.context("it could not send its body")?;
        sleep(PIECE_PAUSE).await;
    }
    let mut answer = Vec::new();
    stream.read_to_end(&mut answer).await.context("it could not read its answer")?;
    let answer = String::from_utf8_lossy(&answer);
    ensure!(answer.starts_with("HTTP/1.1 4"), "it read {answer:?}");
    match ask(s3, "/").await? {
        Met::Answer(..) => Ok(()),
        other @ (Met::Refused | Met::Cut) => bail!("the next request met {other:?}"),
    }
}
