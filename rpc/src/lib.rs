//! Connections between nodes: who calls, over which connection, until when.
//!
//! Owns the connector, the accept loop and the identity that every call carries. Does not know any service: callers
//! bring generated clients ([`Peers::service`] is what they are made from), servers ([`Routes`]), or the payloads and
//! handlers of small calls ([`Peers::call`], [`Routes::calls`]). Streams of large messages go by [`payload`].
//! Invariants:
//!  - both ends announce the same frame size, so that bulk bodies travel in large frames;
//!  - a stream that is not read does not stop others: answers come over [`Class::Fetch`], and senders of bulk bodies keep
//!    to a [`SendWindow`];
//!  - a call of another cluster, of a node that cannot prove who it is, or of an incompatible version is refused before
//!    it reaches a service, and both sides say so;
//!  - a call that is meant for one node is refused by every other one, whatever address it was sent to;
//!  - what leaves the machine is encrypted: [`bind_for`] takes any address for a secured identity, and loopback
//!    addresses only for one in the clear.

mod call;
mod connector;
mod deadline;
mod epochs;
mod hello;
mod identity;
mod metrics;
pub mod payload;
mod payload_connection;
mod peers;
mod refusals;
mod removed;
mod routes;
mod server;
mod target;
mod tls;
mod tuning;
mod window;

pub use call::{CallHandler, Method};
pub use connector::ConnectError;
pub use deadline::{call_timeout, never_sent, remaining, request};
pub use epochs::MapEpochs;
pub use identity::{Caller, IdentityTaken, RpcIdentity};
pub use payload_connection::{PAYLOAD_CONNECTION_BYTES, PayloadConnection};
pub use peers::{Class, PeerService, Peers, Stamp};
pub use removed::Removed;
pub use routes::Routes;
pub use server::{BindError, bind, bind_for, serve};
pub use target::Target;
pub use tls::{CredentialError, Credentials, Fingerprint, cluster_name, node_name};
pub use tuning::{MAX_MESSAGE_BYTES, SEND_WINDOW_BYTES};
pub use window::{InFlight, SendWindow};
