//! Connections to outside services: other stores, identity providers, event targets and Vault.
//!
//! It has the one TLS setup for all their protocols, and the one HTTP client. Traffic between nodes is in `ashlar-rpc`.

mod client;
mod connector;
mod dial;
mod executor;
mod outbound;
mod settings;
mod trust;

pub use client::{Body, Error, Http, full, is_private};
pub use dial::{dial, is_loopback};
pub use outbound::Outbound;
pub use settings::{Settings, SettingsError};
pub use trust::{Trust, TrustError};
