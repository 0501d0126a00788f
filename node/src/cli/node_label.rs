//! `ashlar node label`.

use super::{Admin, print_json, print_warnings};
use anyhow::{bail, ensure};
use ashlar_proto::admin as wire;
use clap::Args;

#[derive(Args)]
pub(super) struct Label {
    /// Node numbers, then rack=NAME, zone=NAME or both. An empty name removes the label.
    #[arg(value_name = "NODE... LABEL", num_args = 2.., required = true)]
    words: Vec<String>,
    #[command(flatten)]
    admin: Admin,
}

impl Label {
    pub(super) async fn run(self) -> anyhow::Result<()> {
        let reply = self.admin.change(request(&self.words)?).await?;
        if !reply.changed {
            eprintln!("nothing changed: the nodes already have these labels");
        }
        if self.admin.json {
            return print_json(&reply);
        }
        for wire::Domain { level, name, nodes } in &reply.domains {
            let nodes: Vec<String> = nodes.iter().map(ToString::to_string).collect();
            println!("{level} {name}: nodes {}", nodes.join(" "));
        }
        print_warnings(&reply.warnings);
        Ok(())
    }
}

fn request(words: &[String]) -> anyhow::Result<wire::LabelNodesRequest> {
    let mut request = wire::LabelNodesRequest::default();
    for word in words {
        let (key, name) = word.split_once('=').unzip();
        let label = match (key.map(str::to_ascii_lowercase).as_deref(), word.parse()) {
            (Some("rack"), _) => &mut request.rack,
            (Some("zone"), _) => &mut request.zone,
            (None, Ok(node)) => {
                ensure!(
                    request.rack.is_none() && request.zone.is_none(),
                    "put all node numbers before the labels"
                );
                request.nodes.push(node);
                continue;
            }
            _ => bail!("`{word}` is not a node number, rack=NAME or zone=NAME"),
        };
        ensure!(label.is_none(), "a node has only one rack and one zone");
        *label = name.map(str::to_owned);
    }
    ensure!(
        !request.nodes.is_empty() && (request.rack.is_some() || request.zone.is_some()),
        "give nodes and a label, for example `ashlar node label 3 rack=r1`"
    );
    Ok(request)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_come_before_labels() {
        let parse = |line: &str| request(&Vec::from_iter(line.split(' ').map(str::to_owned)));
        let wanted =
            wire::LabelNodesRequest { nodes: vec![1, 2], rack: Some("r1".into()), zone: Some(String::new()) };
        assert_eq!(parse("1 2 Rack=r1 zone=").unwrap(), wanted);
        for wrong in ["1 2", "1 r1", "1 row=a", "1 rack=a 2 zone=b", "1 rack=a rack=b", "rack=a zone=b"] {
            assert!(parse(wrong).is_err(), "{wrong}");
        }
    }
}
