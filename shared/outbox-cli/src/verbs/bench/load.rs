//! A bench's load: the messages that it sends, and what they cost the server.

use std::time::Duration;

use outbox::RunPolicy;
use outbox_ops::Failure;

use crate::args;

/// Several batches are in memory at once, so each is limited in bytes too.
const MAX_BATCH_BYTES: u64 = 64 << 20;

/// The most that one statement inserts. That takes a few seconds on a slow server, so a stop never
/// waits longer.
const FILL_BYTES: u64 = 8 << 20;
const FILL_MESSAGES: u64 = 20_000;

/// A message's overhead beyond its payload: its WAL from insert to mark, its row before the table's
/// fill factor, and its index entries. Measured on Postgres 15 without full page images. The
/// estimate for the disk is an upper bound, because most payloads are stored outside the row.
const WAL_BYTES: u64 = 1_100;
const ROW_BYTES: u64 = 250;
const INDEX_BYTES: u64 = 150;

/// What each round sends through.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct BenchLoad {
    pub(crate) messages: u32,
    pub(crate) payload_bytes: u32,
    /// 0: without groups.
    pub(crate) groups: u32,
    pub(crate) batch_size: u32,
    pub(crate) rounds: u32,
}

impl BenchLoad {
    /// The requested load. Each number's own range is already checked.
    pub(crate) fn new(args: &args::BenchArgs, policy: &RunPolicy) -> Result<Self, Failure> {
        let batch_size = args.batch_size.unwrap_or(policy.batch_size);
        let batch_bytes = u64::from(batch_size) * u64::from(args.payload_bytes);
        if batch_bytes > MAX_BATCH_BYTES {
            let payload_bytes = args.payload_bytes;
            let most = MAX_BATCH_BYTES >> 20;
            return Err(Failure::usage(format!(
                "a batch of {batch_size} messages of {payload_bytes} bytes has {} MiB; allowed: up to {most} MiB, for \
                 example --payload-bytes {payload_bytes} --batch-size {}",
                batch_bytes >> 20,
                MAX_BATCH_BYTES / u64::from(payload_bytes),
            )));
        }
        let &args::BenchArgs { messages, payload_bytes, rounds, .. } = args;
        Ok(Self { messages, payload_bytes, groups: args.groups.unwrap_or(0), batch_size, rounds })
    }

    /// The relay's settings, with the load's batch size and no lingering.
    pub(crate) fn policy(&self, policy: &RunPolicy) -> RunPolicy {
        RunPolicy { batch_size: self.batch_size, linger: Duration::ZERO, ..policy.clone() }
    }

    /// How many messages are filled in by one statement.
    pub(crate) fn fill_messages(&self) -> u32 {
        let bytes = u64::from(self.payload_bytes) + ROW_BYTES;
        let messages = (FILL_BYTES / bytes).clamp(1, FILL_MESSAGES);
        u32::try_from(messages).expect("it is no more than the bound above")
    }

    /// Describes what the load costs the server.
    pub(crate) fn cost(&self) -> String {
        let messages = u64::from(self.messages);
        let payload = u64::from(self.payload_bytes);
        // Every message is inserted, claimed and marked twice a round.
        let wal = 2 * u64::from(self.rounds) * messages * (payload + WAL_BYTES);
        let disk = messages * ((payload + ROW_BYTES) * 3 + INDEX_BYTES);
        format!("writes about {} of WAL and takes up to {} of disk", size(wal), size(disk))
    }
}

/// A size in the unit that suits it.
pub(crate) fn size(bytes: u64) -> String {
    match bytes {
        0..1_048_576 => format!("{} KiB", bytes.div_ceil(1 << 10)),
        1_048_576..10_737_418_240 => format!("{} MiB", bytes.div_ceil(1 << 20)),
        _ => format!("{} GiB", bytes.div_ceil(1 << 30)),
    }
}

/// A random payload of that size, so that compression doesn't shrink what is stored.
pub(crate) fn payload(n_bytes: u32) -> String {
    const LETTERS: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
    let random = std::iter::repeat_with(uuid::Uuid::new_v4).flat_map(uuid::Uuid::into_bytes);
    let letters = random.map(|byte| char::from(LETTERS[usize::from(byte % 64)]));
    letters.take(n_bytes as usize).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn args(payload_bytes: u32, batch_size: Option<u32>) -> args::BenchArgs {
        let messages = 1_000;
        let groups = None;
        let rounds = 3;
        let yes = true;
        args::BenchArgs { messages, payload_bytes, groups, batch_size, rounds, yes }
    }

    #[test]
    fn the_batch_size_is_that_of_the_settings_unless_given() {
        let policy = RunPolicy { batch_size: 77, ..RunPolicy::default() };
        assert_eq!(BenchLoad::new(&args(300, None), &policy).unwrap().batch_size, 77);
        assert_eq!(
            BenchLoad::new(&args(300, Some(5)), &policy).unwrap().policy(&policy).batch_size,
            5
        );
    }

    #[test]
    fn an_oversized_batch_is_refused_with_a_size_that_fits_in_memory() {
        let failure = BenchLoad::new(&args(262_144, Some(500)), &RunPolicy::default()).unwrap_err();
        assert!(failure.message.contains("125 MiB; allowed: up to 64 MiB"), "{failure:?}");
        assert!(failure.message.contains("--batch-size 256"), "{failure:?}");
        assert!(BenchLoad::new(&args(262_144, Some(256)), &RunPolicy::default()).is_ok());
    }

    #[test]
    fn a_statement_inserts_no_more_than_a_few_mebibytes() {
        for (payload_bytes, n_messages) in [(1, 20_000), (300, 15_252), (262_144, 31)] {
            let load =
                BenchLoad::new(&args(payload_bytes, Some(1)), &RunPolicy::default()).unwrap();
            assert_eq!(load.fill_messages(), n_messages);
        }
    }

    #[test]
    fn the_cost_grows_with_messages_payload_and_rounds() {
        let load = BenchLoad::new(&args(300, None), &RunPolicy::default()).unwrap();
        assert!(load.cost().contains("9 MiB of WAL") && load.cost().contains("2 MiB of disk"));
        let load = BenchLoad { messages: 1_000_000, payload_bytes: 1_000, ..load };
        assert!(load.cost().starts_with("writes about 12 GiB of WAL"), "{}", load.cost());
    }

    #[test]
    fn payloads_have_the_requested_size_and_differ() {
        assert_eq!(payload(1).len(), 1);
        assert_eq!(payload(300).len(), 300);
        assert_ne!(payload(300), payload(300));
    }
}
