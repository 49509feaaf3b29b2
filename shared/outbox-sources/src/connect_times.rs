//! Distinguishes a busy server from an unresponsive one, by how long its last connections took.
//!
//! A woken visit gives up a slow connection, and its database then counts as unreachable for a
//! while. With a fixed time limit, that would also stop every source of a server that is only short
//! of CPU.

use std::collections::HashMap;
use std::time::{Duration, SystemTime};

/// On a busy server, one connection can take many times as long as those before it.
const MARGIN: u32 = 10;

/// A slow connection counts half as much after this time.
const HALF_LIFE: Duration = Duration::from_secs(10);

/// The slowest recent connection of each server. It uses the wall clock, because the monotonic one
/// may stand still in a frozen function.
#[derive(Default)]
pub(crate) struct ConnectTimes(HashMap<String, Slowest>);

struct Slowest {
    took: Duration,
    at: SystemTime,
}

impl ConnectTimes {
    /// Only for a connection that succeeded, so that a silent server never earns a longer wait.
    pub(crate) fn add(&mut self, server: &str, took: Duration, now: SystemTime) {
        // Where secrets name the hosts, the name is empty and may stand for several servers.
        if !server.is_empty() && took > self.slowest(server, now) {
            self.0.insert(server.to_owned(), Slowest { took, at: now });
        }
    }

    /// How long the next connection may take if that server still works. It is in whole
    /// milliseconds, because errors show it.
    pub(crate) fn longest_expected(&self, server: &str, now: SystemTime) -> Duration {
        let exact = self.slowest(server, now) * MARGIN;
        Duration::new(exact.as_secs(), exact.subsec_millis() * 1_000_000)
    }

    fn slowest(&self, server: &str, now: SystemTime) -> Duration {
        let Some(Slowest { took, at }) = self.0.get(server) else { return Duration::ZERO };
        let age = now.duration_since(*at).unwrap_or_default();
        took.mul_f64(0.5_f64.powf(age.div_duration_f64(HALF_LIFE)))
    }
}

#[cfg(test)]
mod tests {
    use std::time::UNIX_EPOCH;

    use super::*;

    #[test]
    fn a_slow_connection_temporarily_raises_the_time_limit_for_its_server_only() {
        let mut times = ConnectTimes::default();
        times.add("busy", Duration::from_millis(400), UNIX_EPOCH);
        times.add("busy", Duration::from_millis(5), UNIX_EPOCH);
        times.add("", Duration::from_millis(400), UNIX_EPOCH);
        let expected_ms = |server, seconds| {
            times.longest_expected(server, UNIX_EPOCH + Duration::from_secs(seconds)).as_millis()
        };
        assert_eq!([0, 10, 20, 86_400].map(|it| expected_ms("busy", it)), [4_000, 2_000, 1_000, 0]);
        assert_eq!([expected_ms("silent", 0), expected_ms("", 0)], [0, 0]);
    }
}
