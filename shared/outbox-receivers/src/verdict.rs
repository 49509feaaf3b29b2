//! Whether a receiver gets a message, and why not. An answer may name a field or attribute, but
//! never shows its value.

use std::fmt::{self, Display, Formatter};

/// What all receivers would do with one message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reception {
    /// One answer for each receiver that was found.
    pub answers: Vec<Answer>,
    /// Why there may be more receivers.
    pub gap: Option<String>,
}

impl Reception {
    /// Whether anybody gets the message.
    pub fn reach(&self) -> Audience {
        let verdicts = || self.answers.iter().map(|answer| &answer.verdict);
        if verdicts().any(|it| *it == Verdict::Matches) {
            Audience::Somebody
        } else if self.gap.is_some() || verdicts().any(|it| matches!(it, Verdict::CantTell(_))) {
            Audience::CantTell
        } else {
            Audience::Nobody
        }
    }
}

/// Whether anybody gets a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Audience {
    /// At least one receiver matches.
    Somebody,
    /// All receivers are known, and none gets it.
    Nobody,
    /// No receiver is known to match, but one might.
    CantTell,
}

/// One receiver's verdict.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Answer {
    /// The receiver's name.
    pub receiver: String,
    /// Whether it gets the message.
    pub verdict: Verdict,
}

/// Whether one receiver gets a message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// It does.
    Matches,
    /// Its filter drops the message. The list is empty if only AWS knows why.
    Misses(Vec<Miss>),
    /// Its filter may match, but it gets no messages at all.
    Inactive(Inactive),
    /// The answer is unknown, for this reason.
    CantTell(String),
}

impl Verdict {
    /// Combines two tests that must both pass. A miss settles it even if the other is unknown.
    pub(crate) fn and(self, other: Self) -> Self {
        match (self, other) {
            (Self::Misses(first), Self::Misses(second)) => Self::Misses([first, second].concat()),
            (Self::Matches, verdict) | (_, verdict @ Self::Misses(_)) | (verdict, _) => verdict,
        }
    }

    /// Combines two alternatives. If both miss, it keeps the one that comes closer.
    pub(crate) fn or(self, other: Self) -> Self {
        match (self, other) {
            (Self::Misses(first), Self::Misses(second)) => {
                Self::Misses(std::cmp::min_by_key(first, second, Vec::len))
            }
            (Self::Misses(_), verdict) | (_, verdict @ Self::Matches) | (verdict, _) => verdict,
        }
    }
}

impl Display for Verdict {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Matches => f.write_str("matches"),
            Self::Misses(misses) if misses.is_empty() => f.write_str("doesn't match"),
            Self::Misses(misses) => {
                let misses: Vec<_> = misses.iter().map(Miss::to_string).collect();
                f.write_str(&misses.join(", "))
            }
            Self::Inactive(inactive) => inactive.fmt(f),
            Self::CantTell(reason) => write!(f, "can't tell: {reason}"),
        }
    }
}

/// One reason why a filter drops a message.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Miss {
    /// The filter needs a field that the message lacks.
    Missing(Field),
    /// The filter needs another value.
    Differs(Field),
    /// The filter needs the field to be absent.
    Unwanted(Field),
    /// The filter reads the body, which is not a JSON object.
    BodyIsNoObject,
    /// SNS can't read these attributes, so the message fails every filter on attributes.
    Unreadable(Vec<String>),
}

impl Display for Miss {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Missing(field) => write!(f, "{field} is missing"),
            Self::Differs(field) => write!(f, "{field} has another value"),
            Self::Unwanted(field) => write!(f, "{field} must be absent"),
            Self::BodyIsNoObject => f.write_str("the body is not a JSON object"),
            Self::Unreadable(names) => write!(
                f,
                "SNS drops it for every filter on attributes, because of a quote, backslash or control character in attribute {}",
                names.join(" and ")
            ),
        }
    }
}

/// An attribute or field that a filter names.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Field {
    /// Where the filter looks for it.
    pub place: Place,
    /// Its name, with dots between the levels.
    pub name: String,
}

impl Display for Field {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let kind = match self.place {
            Place::Attribute => "attribute",
            Place::Body => "body field",
            Place::Event => "field",
            Place::Metadata => "metadata key",
            Place::SystemMetadata => "system metadata field",
        };
        write!(f, "{kind} {}", self.name.escape_debug())
    }
}

/// The part of a message that a filter reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Place {
    /// The attributes, on a topic.
    Attribute,
    /// The body, on a topic.
    Body,
    /// The whole event, on a bus of either kind.
    Event,
    /// The publisher's metadata, on a Custom Event Bus. The relay's events have none.
    Metadata,
    /// The system metadata, on a Custom Event Bus.
    SystemMetadata,
}

impl Place {
    pub(crate) fn is_on_topic(self) -> bool {
        matches!(self, Self::Attribute | Self::Body)
    }
}

/// Why a receiver gets no messages at all.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Inactive {
    /// A subscription waits for its confirmation.
    Unconfirmed,
    /// A rule is disabled.
    Disabled,
    /// A rule has no targets.
    NoTargets,
    /// A subscriber is stopped.
    Stopped,
    /// The bus's owner has revoked a subscriber.
    Revoked,
}

impl Display for Inactive {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Unconfirmed => "is not confirmed",
            Self::Disabled => "is disabled",
            Self::NoTargets => "has no targets",
            Self::Stopped => "is stopped",
            Self::Revoked => "is revoked",
        })
    }
}
