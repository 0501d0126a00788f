//! The nodes of an image as processes of `ashlar server`, which keep the feature level. `ashlar dev` raises it.

use super::Opened;
use crate::{
    node::Node,
    until::{Probe, until},
};
use anyhow::Result;
use std::{path::Path, time::Duration};

const WHOLE_WITHIN: Duration = Duration::from_secs(60);

#[derive(Debug)]
pub struct Servers {
    nodes: Vec<Node>,
    pub opened: Opened,
}

impl Servers {
    /// Starts the nodes of an unpacked image on new ports, and waits until all of them serve.
    pub async fn start(image: &Path, count: usize) -> Result<Self> {
        let dirs = (1..=count).map(|number| image.join(format!("node-{number}")));
        let mut nodes = dirs.map(|dir| Node::prepare(dir, 0)).collect::<Result<Vec<_>>>()?;
        let peers: Vec<_> = nodes.iter().map(Node::rpc_address).collect();
        for node in &mut nodes {
            let drives = (1..).map(|number| node.dir().join(format!("drive-{number}")));
            let config = node.config_text(&drives.take_while(|drive| drive.exists()).collect::<Vec<_>>());
            let config = config.replace("s3 = { ", "s3 = { customer_keys_over_http = true, ");
            node.write_config(&format!(
                "{config}key_file = {:?}\nrpc_peers = {peers:?}\n",
                image.join("keys")
            ))?;
            node.spawn()?;
        }
        let mut ready = Vec::new();
        for node in &mut nodes {
            ready.push(node.wait_ready().await?);
        }
        let ids = ready.iter().map(|node| node.id).collect();
        for node in &nodes {
            until("a node to reach all nodes and groups", WHOLE_WITHIN, async || {
                Ok(match node.status().await {
                    Ok(status) => status.unsettled(&ids).map_or(Probe::Done(()), Probe::NotYet),
                    Err(error) => Probe::NotYet(format!("{error:#}")),
                })
            })
            .await?;
        }
        Ok(Self { nodes, opened: Opened::of_nodes(&ready)? })
    }

    pub async fn kill(mut self) -> Result<()> {
        for node in &mut self.nodes {
            node.kill().await?;
        }
        Ok(())
    }
}
