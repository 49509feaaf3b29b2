//! Fuzz targets for all input that comes from outside.
//!
//! For any input, nothing panics, an error names its cause, and no secret or payload leaks. No
//! message counts as accepted unless the broker's response lists it. Where a few lines suffice, a
//! target also parses the input independently and compares the results.

#![allow(clippy::unwrap_used, reason = "a failed unwrap fails the test")]

mod destinations;
mod dice;
mod events;
mod records;
mod settings;
mod sns;
mod sqs;
mod wire;
