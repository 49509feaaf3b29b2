//! An event bus as a target.
//!
//! There are two kinds. A *Classic* bus is `event-bus/NAME`. A *Custom Event Bus* is
//! `event-busv2/NAME/ID`, and is FIFO.
//!
//! Programs match `Target` and build `Destination` exhaustively, so neither can grow. A bus is
//! therefore stored as a `Target::Topic` whose `arn` is `ARN`, or `ARN SOURCE DETAIL_TYPE` if it
//! has options. Only this file knows that form.

/// How the last part of an ARN starts, for each kind of bus.
const CLASSIC: &str = "event-bus/";
const CUSTOM: &str = "event-busv2/";

/// The length of the id that AWS gives a Custom Event Bus.
const ID_CHARS: usize = 25;

/// An event bus and its options, from [`Target::bus`](crate::Target::bus).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Bus<'a> {
    /// The bus's ARN.
    pub arn: &'a str,
    /// The bus's region, from its ARN.
    pub region: &'a str,
    pub(crate) source: Option<&'a str>,
    pub(crate) detail_type: Option<&'a str>,
}

/// The bus's name in the last part of its ARN. A Custom Event Bus calls a malformed ARN invalid
/// input, as it does a malformed message. So its ARN is checked in full here, and no message dies
/// of it.
pub(crate) fn name_in_arn<'a>(account: &str, resource: &'a str) -> Result<&'a str, &'static str> {
    let Some(name_and_id) = resource.strip_prefix(CUSTOM) else {
        let name = resource.strip_prefix(CLASSIC);
        return name.ok_or("an ARN that ends in neither event-bus/NAME nor event-busv2/NAME/ID");
    };
    let (name, id) = name_and_id.split_once('/').unwrap_or((name_and_id, ""));
    if id.len() != ID_CHARS || !id.bytes().all(|b| b.is_ascii_lowercase() || b.is_ascii_digit()) {
        Err("an ARN without the id of 25 lowercase letters and digits in event-busv2/NAME/ID \
             (`aws eventsv2 list-event-buses` shows it)")
    } else if name.len() > 256 || !name.starts_with(|c: char| c.is_ascii_alphanumeric()) {
        Err("an ARN whose bus name is too long, or does not start with a letter or digit")
    } else if account.len() != 12 || !account.bytes().all(|b| b.is_ascii_digit()) {
        Err("an ARN whose account is not twelve digits")
    } else {
        Ok(name)
    }
}

impl<'a> Bus<'a> {
    /// Reads what [`Bus::stored`] wrote. `None` for a topic's ARN.
    pub(crate) fn read(arn: &'a str, region: &'a str) -> Option<Self> {
        let mut parts = arn.splitn(3, ' ');
        let mut next = || parts.next().filter(|part| !part.is_empty());
        let arn = next().filter(|arn| arn.split(':').nth(2) == Some("events"))?;
        Some(Bus { arn, region, source: next(), detail_type: next() })
    }

    /// Whether it is a Classic bus, with rules. Otherwise it is a Custom Event Bus, with
    /// subscribers.
    pub fn is_classic(self) -> bool {
        !self.arn.contains(CUSTOM)
    }

    /// The bus's name, from its ARN.
    pub fn name(self) -> &'a str {
        self.arn.split('/').nth(1).unwrap_or_default()
    }

    /// The `arn` under which a target stores the bus with these options.
    pub(crate) fn stored(self, source: Option<&str>, detail_type: Option<&str>) -> String {
        match (source.unwrap_or_default(), detail_type.unwrap_or_default()) {
            ("", "") => self.arn.to_owned(),
            (source, detail_type) => format!("{} {source} {detail_type}", self.arn),
        }
    }
}
