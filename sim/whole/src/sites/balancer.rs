//! The one address of a site: forwards each connection to its next node. In times of trouble the link to it breaks again and
//! again, which also loses the responses to requests that have taken effect.

use crate::{cluster::Cluster, site::S3_PORT};
use ashlar_sim::world::Seed;
use futures_util::{StreamExt, stream::FuturesUnordered};
use std::{
    net::{IpAddr, Ipv4Addr},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};
use turmoil::net::{TcpListener, TcpStream};

pub(super) fn start(cluster: &mut Cluster, seed: u64, is_troubled: Arc<AtomicBool>) -> std::net::SocketAddr {
    let nodes: Vec<_> = cluster.machines.iter().map(|machine| machine.address.ip()).collect();
    let name = format!("balancer-{}", cluster.machines[0].name);
    let address =
        cluster.add_host(&name, move || run(nodes.clone(), Seed::new(seed), Arc::clone(&is_troubled)));
    (address, S3_PORT).into()
}

#[allow(clippy::disallowed_methods, reason = "this host is no node, and tokio's time is the simulation's")]
async fn run(nodes: Vec<IpAddr>, mut seed: Seed, is_troubled: Arc<AtomicBool>) -> turmoil::Result {
    let pause = |millis| tokio::time::sleep(Duration::from_millis(millis));
    loop {
        let (up, down) = (seed.between(500, 8_000), seed.between(1, 4_000));
        let broken = async {
            pause(up).await;
            while !is_troubled.load(Ordering::Relaxed) {
                pause(up).await;
            }
        };
        tokio::select! {
            biased;
            () = broken => {}
            ended = forward(&nodes) => ended?,
        }
        pause(down).await;
    }
}

async fn forward(nodes: &[IpAddr]) -> turmoil::Result {
    let (listener, mut open, mut turn) =
        (TcpListener::bind((Ipv4Addr::UNSPECIFIED, S3_PORT)).await?, FuturesUnordered::new(), 0);
    loop {
        let mut client = tokio::select! {
            biased;
            accepted = listener.accept() => accepted?.0,
            Some(_) = open.next() => continue,
        };
        turn = (turn + 1) % nodes.len();
        open.push(async move {
            tokio::io::copy_bidirectional(&mut client, &mut TcpStream::connect((nodes[turn], S3_PORT)).await?)
                .await
        });
    }
}
