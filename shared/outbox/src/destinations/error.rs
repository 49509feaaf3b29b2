//! Why a map of destinations was refused: each error names the destination, the value, what is
//! allowed and an example.

use thiserror::Error;

use crate::claim_check::ClaimCheckError;
use crate::envelope::SourceError;
use crate::json::problem_in;
use crate::limits::MAX_BYTES_RANGE;
use crate::target::TargetError;

const EXAMPLE: &str = r#"{"orders": "arn:aws:sqs:eu-west-1:123456789012:orders"}"#;

/// Why the map of destinations was refused.
#[derive(Debug, Error)]
pub enum DestinationError {
    /// The text is not a JSON object of strings and objects, or an entry has a wrong key or type.
    #[error("{problem}")]
    Malformed {
        /// What is wrong, with the line and column or the destination and key. It does not repeat a
        /// value.
        problem: String,
    },
    /// The object has no entry at all.
    #[error("contains no destinations; allowed: at least one, for example {EXAMPLE}")]
    Empty,
    /// A logical name that no row can carry.
    #[error(
        "destination name {name:?} is not allowed; allowed: 1 to 128 characters and not \"*\", for example \"orders\""
    )]
    Name {
        /// The name as given.
        name: String,
    },
    /// A name that is given twice. Accepting it would silently drop one of the entries.
    #[error("destination {name:?} is given twice; allowed: each name once, for example {EXAMPLE}")]
    Twice {
        /// The name.
        name: String,
    },
    /// A target that is invalid, or does not fit the options.
    #[error("destination {name:?}: {source}")]
    Target {
        /// The destination's name.
        name: String,
        /// What is wrong with the target.
        source: TargetError,
    },
    /// A size out of range.
    #[error(
        "destination {name:?}: max_bytes {given} is out of range; allowed: {} to {}, for example 262144",
        MAX_BYTES_RANGE.start(), MAX_BYTES_RANGE.end()
    )]
    MaxBytes {
        /// The destination's name.
        name: String,
        /// The size as given.
        given: u64,
    },
    /// An invalid `source`.
    #[error("destination {name:?}: {source}")]
    Source {
        /// The destination's name.
        name: String,
        /// What is wrong with it.
        source: SourceError,
    },
    /// An invalid `claim_check`.
    #[error("destination {name:?}: {source}")]
    ClaimCheck {
        /// The destination's name.
        name: String,
        /// What is wrong with it.
        source: ClaimCheckError,
    },
    /// A `claim_check_above` that is out of range, or lacks a `claim_check`.
    #[error(
        "destination {name:?}: claim_check_above {given} needs claim_check to be set, and must not exceed max_bytes; \
         allowed: 0 to max_bytes ({max_bytes}), for example 262144"
    )]
    ClaimCheckAbove {
        /// The destination's name.
        name: String,
        /// The limit as given.
        given: u64,
        /// The most that it may be.
        max_bytes: usize,
    },
    /// A `source` for a destination whose messages have none.
    #[error(
        "destination {name:?}: source applies only to CloudEvents, so remove it or set the envelope; allowed: source with the \
         envelope \"cloudevents\", for example {{\"target\": \"...\", \"envelope\": \
         \"cloudevents\", \"source\": \"/shop/orders\"}}"
    )]
    SourceOfRaw {
        /// The destination's name.
        name: String,
    },
}

impl DestinationError {
    pub(super) fn no_object(text: &str, error: &serde_json::Error) -> Self {
        let problem = format!(
            "not a JSON object of destinations ({}); allowed: each name maps to a target, or to an object with a target and \
             options; for example {EXAMPLE}",
            problem_in(text, error)
        );
        Self::Malformed { problem }
    }
}
