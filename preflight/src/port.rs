//! Whether a node could listen where its configuration says. Each address is bound for a moment and let go.

use crate::{
    finding::{Check, Finding},
    system::System,
};
use ashlar_runtime::Env;
use serde::{Deserialize, Serialize};
use std::{io, net::SocketAddr};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Port {
    /// Of the configuration, such as `s3_listen`.
    pub key: String,
    pub address: SocketAddr,
    pub bind: Bind,
    /// Outgoing connections may be given it.
    pub ephemeral: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Bind {
    Free,
    Taken,
    /// No interface has the address.
    Elsewhere,
    Denied,
    Other(String),
}

impl Port {
    pub async fn gather(env: &Env, system: &System, key: &str, address: SocketAddr) -> Self {
        let bind = match env.net.listen(address).await {
            Ok(_) => Bind::Free,
            Err(error) if error.kind() == io::ErrorKind::AddrInUse => Bind::Taken,
            Err(error) if error.kind() == io::ErrorKind::AddrNotAvailable => Bind::Elsewhere,
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => Bind::Denied,
            Err(error) => Bind::Other(error.to_string()),
        };
        Self { key: key.to_owned(), address, bind, ephemeral: system.is_ephemeral(address.port()) }
    }

    pub fn judge(&self) -> Finding {
        let (port, key) = (self.address.port(), &self.key);
        let about = format!("{key} {}", self.address);
        let failed = |seen: &str, todo: String| Finding::failed(Check::Port, &about, seen, todo);
        match &self.bind {
            Bind::Taken => failed(
                "the port is already in use",
                format!(
                    "Run `ss -ltnp sport = :{port}` to see the process. If it is this node, ignore this; \
                     otherwise stop it, or change {key}."
                ),
            ),
            Bind::Elsewhere => failed(
                "no interface on this machine has this address",
                format!("Run `ip address` to list the addresses, and correct {key}."),
            ),
            Bind::Denied => failed(
                "this user is not allowed to listen on this port",
                format!(
                    "Choose a port of 1024 or higher for {key}, or give the service CAP_NET_BIND_SERVICE."
                ),
            ),
            Bind::Other(error) => failed(error, format!("Correct {key}.")),
            Bind::Free if self.ephemeral => {
                let seen = "free now, but the kernel may assign the port to an outgoing connection";
                let todo = format!(
                    "Run sysctl net.ipv4.ip_local_reserved_ports={port}, adding any ports that are already \
                     reserved."
                );
                Finding::warning(Check::Port, &about, seen, todo)
            }
            Bind::Free => Finding::ok(Check::Port, &about, "free"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{finding::State, system::made_up::Machine};

    #[tokio::test]
    async fn a_port_is_taken_while_somebody_listens_and_free_afterwards() {
        let (env, system) = (Env::real(), Machine::with(&[]).system());
        let listener = env.net.listen(([127, 0, 0, 1], 0).into()).await.unwrap();
        let address = listener.local_addr().unwrap();
        let taken = Port::gather(&env, &system, "s3_listen", address).await;
        assert_eq!((&taken.bind, taken.judge().state), (&Bind::Taken, State::Failed));
        drop(listener);
        let free = Port::gather(&env, &system, "s3_listen", address).await;
        assert_eq!((&free.bind, free.judge().state), (&Bind::Free, State::Ok));
        let ephemeral = Port { ephemeral: true, ..free };
        assert_eq!(ephemeral.judge().state, State::Warning);
        assert!(ephemeral.judge().todo.contains(&address.port().to_string()));
    }

    #[test]
    fn an_address_that_cannot_be_had_fails_with_its_remedy() {
        let judge = |bind| {
            let address = ([127, 0, 0, 1], 80).into();
            Port { key: "rpc_listen".into(), address, bind, ephemeral: false }.judge()
        };
        for (bind, remedy) in [
            (Bind::Elsewhere, "ip address"),
            (Bind::Denied, "CAP_NET_BIND_SERVICE"),
            (Bind::Other("the reason".into()), "rpc_listen"),
        ] {
            let finding = judge(bind);
            assert!(finding.state == State::Failed && finding.todo.contains(remedy), "{finding:?}");
        }
    }
}
