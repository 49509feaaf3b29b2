//! Support for the fuzz targets: an input generator, and a fake broker that returns fuzzed
//! responses.
//!
//! Each target in `targets/` uses [`Dice`] to turn its bytes into choices: which seed to take, how
//! to mutate it, and what to respond. `cargo nextest run` gives each target random bytes for about
//! a second. `make fuzz` gives it libFuzzer's coverage-guided inputs. Add a failing input as a
//! seed, or as a test beside the fixed code.

#![allow(clippy::unwrap_used, reason = "a failed unwrap fails the test")]

// Every instrumented binary must link libFuzzer, including this library's own test binary.
use bolero as _;

mod broker;
mod dice;

pub use broker::{Broker, Call, Reply};
pub use dice::Dice;
