//! A time from the database's clock. It stays a number until it has to be printed.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// Microseconds since 1970, as exact as Postgres is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timestamp(i64);

/// The end of the year 9999, the last that RFC 3339 can write.
const END_MICROS: u64 = 253_402_300_800_000_000;

impl Timestamp {
    /// The time this many microseconds after the start of 1970, in UTC.
    #[must_use]
    pub const fn from_unix_micros(micros: i64) -> Self {
        Self(micros)
    }

    /// As RFC 3339 text in UTC: `2026-12-24T18:00:00.000000Z`. `None` before 1970 and after 9999,
    /// which includes Postgres's `infinity`.
    #[must_use]
    pub fn rfc3339(self) -> Option<String> {
        Some(humantime::format_rfc3339_micros(self.system_time()?).to_string())
    }

    /// The same moment for other libraries. `None` before 1970 and after 9999.
    #[must_use]
    pub fn system_time(self) -> Option<SystemTime> {
        let micros = u64::try_from(self.0).ok().filter(|micros| *micros < END_MICROS)?;
        Some(UNIX_EPOCH + Duration::from_micros(micros))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_timestamp_is_formatted_in_utc_with_microseconds() {
        let written = |micros| Timestamp::from_unix_micros(micros).rfc3339();
        assert_eq!(written(0).as_deref(), Some("1970-01-01T00:00:00.000000Z"));
        assert_eq!(written(1_798_135_200_123_456).as_deref(), Some("2026-12-24T18:00:00.123456Z"));
        assert_eq!(written(1_709_164_800_000_001).as_deref(), Some("2024-02-29T00:00:00.000001Z"));
        assert_eq!(
            written(253_402_300_799_999_999).as_deref(),
            Some("9999-12-31T23:59:59.999999Z")
        );
    }

    #[test]
    fn a_timestamp_before_1970_or_after_9999_is_not_formatted() {
        for micros in [-1, i64::MIN, i64::MAX, 253_402_300_800_000_000] {
            assert_eq!(Timestamp::from_unix_micros(micros).rfc3339(), None, "{micros}");
        }
    }
}
