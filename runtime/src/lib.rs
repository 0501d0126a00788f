//! The only interface to the outside world: time, randomness, tasks, disks and sockets, as traits with a real
//! implementation here and a simulated one in `sim`.
//!
//! Nothing is process-global: an [`Env`] is passed where it is needed, so several nodes can run in one
//! process.

pub mod budget;
pub mod buf;
pub mod cause;
pub mod clock;
pub mod disk;
pub mod env;
pub mod net;
pub mod notify;
pub mod opaque;
pub mod request;
pub mod rng;
pub mod share;
pub mod sync;
pub mod task;

/// Boxes the future of an `async fn`, at the cost of one allocation for each call.
///
/// For functions that other crates call. An unboxed future is compiled again, with everything that it awaits, in each
/// crate that awaits it. A boxed one is compiled once, in its own crate.
pub use async_recursion::async_recursion as boxed;
pub use budget::{ByteBudget, Reservation};
pub use buf::{AlignedBuf, BufPool, PooledBuf};
pub use clock::{Clock, ClockExt, Elapsed, RealClock};
pub use disk::{Disk, DiskFile, DiskUsage, OpenMode, RealDisk, SimDisk};
pub use env::Env;
pub use net::{Connection, Listener, Net, RealNet};
pub use notify::NotifySocket;
pub use opaque::Opaque;
pub use rng::{RealRng, Rng, RngExt};
pub use task::{BoxedTask, Deferred, Pool, Spawner, TaskHandle, TaskSet, Tasks, WorkerHandle};
