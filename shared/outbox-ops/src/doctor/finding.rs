//! The result of one check, and what to do about it.

use serde::{Deserialize, Serialize};

/// Subjects by which a program recognises a finding. They are codes: the program and the functions
/// differ during an upgrade, so they must not be reworded.
pub mod subjects {
    /// The server and its database. The deploy command reads it.
    pub const DATABASE: &str = "database";
    /// How producers have encoded their payloads.
    pub const PAYLOADS: &str = "payloads";
    /// A destination has refused a relay, and no other serves it.
    pub const REFUSED_RELAY: &str = "refused relay";
    /// The queue that wakes the relay.
    pub const WAKE_QUEUE: &str = "wake queue";
    /// The relay can't reach the queue of `outbox verify`.
    pub const PROBE_QUEUE: &str = "probe queue";
}

/// How much a finding matters.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Severity {
    /// As it should be.
    Ok,
    /// Worth knowing, but it needs no action.
    Note,
    /// Messages would die or wait, or the check can't rule that out.
    Problem,
}

impl Severity {
    /// Its name in lower case.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Ok => "ok",
            Self::Note => "note",
            Self::Problem => "problem",
        }
    }
}

/// The result of one check. Its advice never contains a secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Finding {
    /// How much it matters.
    pub severity: Severity,
    /// What was checked: `database`, `destination orders`.
    pub subject: String,
    /// What was found, and what to do about it.
    pub advice: String,
}

impl Finding {
    /// A check that passed.
    pub fn ok(subject: impl Into<String>, advice: impl Into<String>) -> Self {
        Self::new(Severity::Ok, subject, advice)
    }

    /// Something worth knowing.
    pub fn note(subject: impl Into<String>, advice: impl Into<String>) -> Self {
        Self::new(Severity::Note, subject, advice)
    }

    /// Something that must be fixed.
    pub fn problem(subject: impl Into<String>, advice: impl Into<String>) -> Self {
        Self::new(Severity::Problem, subject, advice)
    }

    fn new(severity: Severity, subject: impl Into<String>, advice: impl Into<String>) -> Self {
        Self { severity, subject: subject.into(), advice: advice.into() }
    }
}
