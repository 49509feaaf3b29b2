//! A moment, as people write it: how long ago, or when.

use std::fmt;
use std::str::FromStr;
use std::time::{SystemTime, UNIX_EPOCH};

use outbox_store::statement::Row;
use serde::{Deserialize, Serialize};
use time::OffsetDateTime;
use time::format_description::well_known::Iso8601;

use crate::age::{Age, check_one_reading};

const DAY_MS: i64 = 86_400_000;

/// `2h`, or `2026-11-30T18:00:00Z`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub enum Moment {
    /// This long ago, by the database's clock.
    Ago(Age),
    /// At that time, in milliseconds since 1970.
    At(i64),
}

impl Moment {
    /// In milliseconds since 1970, if the database's time is `now_ms`.
    pub(crate) fn in_ms(self, now_ms: i64) -> i64 {
        match self {
            Self::Ago(age) => now_ms - i64::try_from(age.duration().as_millis()).unwrap_or(now_ms),
            Self::At(ms) => ms,
        }
    }

    /// A note for a range that ends at this moment, if it is a midnight. People often expect a date
    /// to include its day.
    pub fn day_left_out(self) -> Option<String> {
        let Self::At(ms) = self else { return None };
        let [day, next] = [ms, ms.saturating_add(DAY_MS)].map(|ms| time(ms)[..10].to_owned());
        (ms % DAY_MS == 0).then(|| {
            format!(
                "The range ends when {day} begins, in UTC. To include that day, end it at {next}."
            )
        })
    }

    /// Whether it is an age or a date. Neither is meant as a message's exact time.
    pub(crate) fn is_approximate(self) -> bool {
        self.timestamp_ms().is_none_or(|ms| ms % DAY_MS == 0)
    }

    pub(crate) fn timestamp_ms(self) -> Option<i64> {
        if let Self::At(ms) = self { Some(ms) } else { None }
    }

    /// The first microsecond of a range that starts here.
    pub(crate) fn first_us(self, now_us: i64) -> i64 {
        match self {
            Self::Ago(age) => now_us
                .saturating_sub(i64::try_from(age.duration().as_micros()).unwrap_or(i64::MAX))
                .max(0),
            Self::At(ms) => ms.saturating_mul(1_000),
        }
    }

    /// The last microsecond of a range that ends here. Times are printed in whole milliseconds, and
    /// a printed time must select its message.
    pub(crate) fn last_us(self, now_us: i64) -> i64 {
        match self {
            Self::Ago(_) => self.first_us(now_us),
            Self::At(_) => self.first_us(now_us).saturating_add(999),
        }
    }
}

impl FromStr for Moment {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        check_one_reading(text)?;
        if let Ok(age) = text.parse() {
            return Ok(Self::Ago(age));
        }
        let since_1970 = read_time(text).and_then(|time| time.duration_since(UNIX_EPOCH).ok());
        since_1970.and_then(|since| i64::try_from(since.as_millis()).ok()).map(Self::At).ok_or_else(|| {
            format!(
                "the time {text:?} is not allowed; allowed: a time in UTC or an age from 1s to 3650days, for example 30m, 2h \
                 or 2026-11-30T18:00:00Z"
            )
        })
    }
}

impl TryFrom<String> for Moment {
    type Error = String;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        text.parse()
    }
}

impl From<Moment> for String {
    fn from(moment: Moment) -> Self {
        moment.to_string()
    }
}

impl fmt::Display for Moment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Ago(age) => age.fmt(f),
            Self::At(ms) => f.write_str(&time(*ms)),
        }
    }
}

/// Parses a time from 1970 to 9999, such as `2026-11-30T18:00:00Z` or `2026-11-30 18:00:00+01`. A
/// time without an offset is in UTC, wherever the database and the machine are. A date alone means
/// its midnight. `07/01/2027` is refused, because it is ambiguous.
pub fn read_time(text: &str) -> Option<SystemTime> {
    let text = text.trim().to_ascii_uppercase();
    let (date, time) = text.split_once(['T', ' ']).unwrap_or((&text, "00:00"));
    let time = time.replace(' ', "").replace("UTC", "Z").replace("GMT", "Z");
    // Only seconds may have a fraction: ISO 8601 reads 18.30 as 18:18.
    if let Some((whole, _)) = time.split_once(['.', ','])
        && whole.chars().filter(char::is_ascii_digit).count() != 6
    {
        return None;
    }
    let utc = if time.contains(['Z', '+', '-']) { "" } else { "Z" };
    let time = OffsetDateTime::parse(&format!("{date}T{time}{utc}"), &Iso8601::DEFAULT).ok()?;
    let is_valid = time.offset().whole_hours().abs() <= MAX_OFFSET_HOURS
        && (0..END_OF_9999).contains(&time.unix_timestamp());
    is_valid.then(|| time.into())
}

/// The same limit as in Postgres.
const MAX_OFFSET_HOURS: i8 = 15;

/// Seconds since 1970.
const END_OF_9999: i64 = 253_402_300_800;

/// A time of the database in milliseconds since 1970, as `2026-11-30T18:00:00.123Z`.
pub(crate) fn time(ms: i64) -> String {
    let since_1970 = std::time::Duration::from_millis(ms.max(0).unsigned_abs());
    // The last day of the year 9999 is the last that has this form.
    let latest = std::time::Duration::from_secs(END_OF_9999.unsigned_abs() - 1);
    humantime::format_rfc3339_millis(UNIX_EPOCH + since_1970.min(latest)).to_string()
}

/// The same for a column that may be NULL.
pub(crate) fn optional_time(ms: Option<i64>) -> Option<String> {
    ms.map(time)
}

/// How long ago a message was enqueued.
pub(crate) fn age_seconds(row: &Row) -> i64 {
    row.get::<_, i64>("now_ms").saturating_sub(row.get("created_ms")) / 1_000
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ages_and_timestamps_parse_and_round_trip() {
        for text in ["30m", "1day 12h", "2026-11-30T18:00:00.000Z"] {
            let moment: Moment = text.parse().unwrap();
            assert_eq!(moment.to_string(), text);
        }
        let at = Moment::At(1_796_061_600_000);
        for text in [
            "2026-11-30T18:00:00Z",
            "2026-11-30 18:00:00",
            "2026-11-30 18:00",
            "2026-11-30T19:00:00+01:00",
            "2026-11-30 19:00:00+01",
            "2026-11-30 23:30:00 +0530",
            "2026-11-30 18:00:00 UTC",
            "2026-11-30t18:00:00.000000z",
        ] {
            assert_eq!(text.parse(), Ok(at), "{text}");
        }
        assert_eq!("2026-11-30".parse(), Ok(Moment::At(1_795_996_800_000)));
    }

    #[test]
    fn invalid_text_is_refused_with_an_example_of_an_age_and_a_timestamp() {
        for text in [
            "",
            "2",
            "yesterday",
            "2026-11",
            "07/01/2027",
            "07/01/2027 18:00:00",
            "01.07.2027 18:00",
            "2026-11-30 18:00:00 CET",
            "2027-01-07 18.30",
            "2027-01-07 18,30",
            "2027-01-07 18:30.15",
            "2027-01-07 18:30:00+25:00",
            "2027-01-07 18:30:00-16",
            "2027-01-07 18:30:00+99:00",
            "2027-01-07 18:30:00+01:75",
            "2026-13-01T00:00:00Z",
            "1960-01-01T00:00:00Z",
            "9999-12-31T23:59:59-01:00",
        ] {
            let problem = text.parse::<Moment>().unwrap_err();
            assert!(problem.contains(&format!("{text:?}")), "{problem}");
            assert!(problem.contains("2h or 2026-11-30T18:00:00Z"), "{problem}");
        }
    }

    #[test]
    fn an_ambiguous_age_in_a_request_is_refused_with_both_readings() {
        let as_age = serde_json::from_str::<Age>(r#""30M""#).unwrap_err().to_string();
        let as_moment = serde_json::from_str::<Moment>(r#""30M""#).unwrap_err().to_string();
        for problem in [as_age, as_moment] {
            assert!(problem.contains("30 minutes") && problem.contains("30 months"), "{problem}");
        }
    }

    #[test]
    fn a_range_that_ends_at_a_date_says_how_to_include_that_day() {
        let note = |text: &str| text.parse::<Moment>().unwrap().day_left_out();
        assert!(note("2026-11-30").unwrap().ends_with("end it at 2026-12-01."));
        assert_eq!([note("2026-11-30 18:00"), note("1day")], [None, None]);
    }

    #[test]
    fn a_time_out_of_range_is_clamped() {
        assert_eq!(time(i64::MAX), "9999-12-31T23:59:59.000Z");
        assert_eq!(time(-1), "1970-01-01T00:00:00.000Z");
    }
}
