//! What can be typed to measure.

use std::ops::RangeInclusive;

#[derive(Debug, clap::Args)]
pub(crate) struct BenchArgs {
    /// Messages per round, 100 to 10000000
    #[arg(long, value_name = "N", default_value_t = 100_000, allow_negative_numbers = true,
          value_parser = |text: &str| whole(text, 100..=10_000_000, "100000"))]
    pub(crate) messages: u32,
    /// Payload size, 1 to 262144
    #[arg(long, value_name = "N", default_value_t = 300, allow_negative_numbers = true,
          value_parser = |text: &str| whole(text, 1..=262_144, "300"))]
    pub(crate) payload_bytes: u32,
    /// Number of message groups, 1 to 1000000 (default: none)
    #[arg(long, value_name = "N", allow_negative_numbers = true,
          value_parser = |text: &str| whole(text, 1..=1_000_000, "1000"))]
    pub(crate) groups: Option<u32>,
    /// Messages per claim, 1 to 10000 (default: OUTBOX_BATCH_SIZE)
    #[arg(long, value_name = "N", allow_negative_numbers = true,
          value_parser = |text: &str| whole(text, 1..=10_000, "500"))]
    pub(crate) batch_size: Option<u32>,
    /// Number of rounds, 1 to 100; results are medians
    #[arg(long, value_name = "N", default_value_t = 3, allow_negative_numbers = true,
          value_parser = |text: &str| whole(text, 1..=100, "3"))]
    pub(crate) rounds: u32,
    /// Don't ask for confirmation
    #[arg(long)]
    pub(crate) yes: bool,
}

/// A number of that range; what else is given is refused with the range and an example.
fn whole(text: &str, range: RangeInclusive<u32>, example: &str) -> Result<u32, String> {
    let number = text.parse().ok().filter(|number| range.contains(number));
    number.ok_or_else(|| {
        format!("allowed: {} to {}, for example {example}", range.start(), range.end())
    })
}
