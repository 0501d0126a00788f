//! The load generator behind `ashlar bench`: any S3 store, measured as its clients have it.
//!
//! Works in a bucket, or below a prefix, that it made itself, and removes what it wrote. Measures how long each
//! request took, and what the clients' machine and the store were busy with meanwhile.
//! Knows neither keys nor certificates: a run is given a signer, and connectors that trust the right ones.

mod bottleneck;
mod cleaning;
mod client;
mod compare;
mod content;
mod exchange;
mod machine;
mod merge;
mod page;
mod place;
mod plan;
mod report;
mod run;
mod samples;
mod servers;
mod space;
mod table;

pub use compare::{Difference, compare};
pub use exchange::{Endpoint, Signer};
pub use machine::{Device, Link, Machine};
pub use merge::{MergeError, merge};
pub use page::page;
pub use plan::{LEN_MAX, Operation, Plan, PlanError, Weighted};
pub use report::{Latency, Report, Row, Second};
pub use run::{RunError, Running, run};
pub use samples::Progress;
pub use servers::{Drive, Server};
pub use space::{LoadBytes, NoRoom, Sizing, Space};
pub use table::table;
