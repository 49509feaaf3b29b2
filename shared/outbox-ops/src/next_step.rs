//! Advice in its parts, so that a screen can lay them out without searching the sentence.

use std::fmt::{self, Display};

use outbox_runtime::advice::Command;
use serde::{Deserialize, Serialize};

/// What to do about a problem. Its text is the parts in their order.
#[serde_with::apply(Option => #[serde(default, skip_serializing_if = "Option::is_none")])]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_typescript", derive(ts_rs::TS))]
pub struct NextStep {
    /// The call of `outbox doctor` to run first.
    pub doctor: Option<String>,
    /// What to do, in words. It is empty if the command says it all.
    pub words: String,
    /// The command at the end, of a shell or of SQL.
    pub command: Option<String>,
    /// The command with placeholders for its destination, group and target, if it has any of them.
    pub command_for_any: Option<String>,
}

impl NextStep {
    pub(crate) fn new(words: impl Into<String>, command: impl Display) -> Self {
        Self { words: words.into(), ..Self::run(command) }
    }

    /// A command without words.
    pub fn run(command: impl Display) -> Self {
        Self { command: Some(command.to_string()), ..Self::default() }
    }

    /// Builds the command twice: with these values, and with their placeholders. Each pair is a
    /// value and its placeholder.
    pub(crate) fn about<const N: usize>(
        words: impl Into<String>,
        values: [(&str, &str); N],
        command: impl Fn([&str; N]) -> Command,
    ) -> Self {
        let command_for_any = Some(command(values.map(|(_, placeholder)| placeholder)).to_string());
        Self { command_for_any, ..Self::new(words, command(values.map(|(value, _)| value))) }
    }

    /// The same step with placeholders, so that similar problems can share it.
    #[must_use]
    pub fn for_any(mut self) -> Self {
        self.command = self.command_for_any.take().or(self.command);
        self
    }
}

/// A destination's name and its placeholder, for [`NextStep::about`].
pub(crate) fn destination(name: &str) -> (&str, &'static str) {
    (name, "DESTINATION")
}

impl From<String> for NextStep {
    fn from(words: String) -> Self {
        Self { words, ..Self::default() }
    }
}

impl From<&str> for NextStep {
    fn from(words: &str) -> Self {
        words.to_owned().into()
    }
}

impl Display for NextStep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(doctor) = &self.doctor {
            write!(f, "run {doctor}. ")?;
        }
        let colon = if self.words.is_empty() || self.command.is_none() { "" } else { ": " };
        write!(f, "{}{colon}{}", self.words, self.command.as_deref().unwrap_or_default())
    }
}
