//! The web console.
//!
//! It has no rights of its own. Each page sends signed requests to this node's S3 service, in the same process, with the keys
//! and the address of the signed-in user. Keys never reach the browser, and no object is served as a document or script.
//! All paths have one segment and all links are relative, so it works under any name, port and prefix.

mod assets;
mod client;
mod format;
mod guard;
mod login;
mod pages;
mod params;
mod problem;
mod reply;
mod service;
mod session;
mod view;
mod visit;

pub use login::{Attempt, Logins};
pub use service::{Console, Settings};
