//! An event bus as a target: its ARN and its options. `bus_event.rs` builds its events.

/// How the last part of an ARN starts, for each kind of bus.
const CLASSIC: &str = "event-bus/";
pub(crate) const CUSTOM: &str = "event-busv2/";

/// The length of the id that AWS gives a Custom Event Bus.
const ID_CHARS: usize = 25;

/// An event bus of either kind, and its options.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Bus {
    /// The bus's ARN.
    pub arn: String,
    /// The bus's region, from its ARN.
    pub region: String,
    pub(crate) source: Option<String>,
    pub(crate) detail_type: Option<String>,
}

impl Bus {
    pub(crate) fn new(arn: &str, region: &str) -> Self {
        Self { arn: arn.to_owned(), region: region.to_owned(), source: None, detail_type: None }
    }

    /// The bus's name, from its ARN.
    pub fn name(&self) -> &str {
        self.arn.split('/').nth(1).unwrap_or_default()
    }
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
