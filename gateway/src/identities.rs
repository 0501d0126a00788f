//! Who signs requests: access keys, service accounts, sessions, and logins at identity providers.
//!
//! A session is a sealed token, with no row of its own. Every request reads its user's current rights from this node's
//! copy of group 0, so a change applies to existing sessions too.

mod attempts;
pub mod binding;
mod browser;
mod claims;
mod credentials;
#[cfg(test)]
mod fuzz;
mod issuer;
mod jwt;
mod ldap;
mod login;
mod mfa;
mod oidc;
pub mod provider;
mod sessions;
mod store;
mod token;

pub use login::Mapped;
pub use store::Identities;
