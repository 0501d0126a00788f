//! Reed-Solomon codec over GF(2^8), stripe geometry and coding kernels.
//!
//! Owns the arithmetic of a stripe: how parity is computed from data, which survivors rebuild which slots,
//! and where a chunk's bytes are in its shards. Uses no I/O, clock or randomness, and does not allocate.
//!
//! The code is frozen with the disk format: polynomial 0x11d, systematic, byte-identical to
//! `reed-solomon-erasure` (`galois_8`), which stays as the tests' oracle.

mod codec;
mod field;
mod geometry;
mod interpolation;
mod kernel;
mod plan;
mod slots;

pub use codec::{Codec, CodecError};
pub use geometry::{CHUNK_LEN_MAX, Geometry, GeometryError, Piece, Pieces, Stripe, UNIT_ALIGN};
pub use kernel::Kernel;
pub use plan::DecodePlan;
pub use slots::{SLOTS_MAX, SlotSet};
