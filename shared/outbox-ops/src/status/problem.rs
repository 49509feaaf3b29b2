//! One cause of trouble, with its symptoms and what to do about it.

use std::fmt::Display;

use serde::{Deserialize, Serialize};

use super::code::Code;
use crate::next_step::NextStep;

/// A problem, or a note.
#[serde_with::apply(Option => #[serde(default, skip_serializing_if = "Option::is_none")])]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_typescript", derive(ts_rs::TS))]
pub struct Problem {
    /// The kind of problem, as a label of few values.
    pub code: String,
    /// How bad it is. Notes have none.
    pub severity: Option<ProblemSeverity>,
    /// The cause in a few words, without the destination's name. Notes have none.
    pub title: Option<String>,
    /// One sentence.
    pub text: String,
    /// What it causes, in short phrases such as `60 waiting`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub symptoms: Vec<String>,
    /// What to do next. A command, of a shell or of SQL, comes last.
    pub next: Option<String>,
    /// The parts of `next`.
    pub next_step: Option<NextStep>,
    /// Set if the problem concerns one destination.
    pub destination: Option<String>,
    /// Set if the problem concerns one consumer.
    pub consumer: Option<String>,
    /// Row id of the message to look at first.
    pub message_id: Option<i64>,
    /// That message's group.
    pub message_group: Option<String>,
}

/// How bad a problem is, the worst first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "_typescript", derive(ts_rs::TS))]
#[serde(rename_all = "snake_case")]
pub enum ProblemSeverity {
    /// Messages can't flow.
    Critical,
    /// It needs a person soon.
    Warning,
    /// It is deliberate.
    Info,
}

impl Problem {
    pub(super) fn new(
        severity: ProblemSeverity,
        code: Code,
        title: &str,
        text: impl Into<String>,
    ) -> Self {
        Self { severity: Some(severity), title: Some(title.to_owned()), ..Self::note(code, text) }
    }

    pub(super) fn note(code: impl Display, text: impl Into<String>) -> Self {
        Self { code: code.to_string(), text: text.into(), ..Self::default() }
    }

    pub(super) fn advise(self, step: impl Into<NextStep>) -> Self {
        let step = step.into();
        Self { next: Some(step.to_string()), next_step: Some(step), ..self }
    }

    pub(super) fn about(self, destination: &str) -> Self {
        Self { destination: Some(destination.to_owned()), ..self }
    }

    pub(super) fn showing(mut self, symptoms: impl IntoIterator<Item = String>) -> Self {
        self.symptoms.extend(symptoms);
        self
    }

    pub(crate) fn kind(&self) -> Option<Code> {
        Code::parse(&self.code)
    }

    /// Problems with the same value differ only in their destination and figures.
    pub fn cause(&self) -> (&str, Option<&str>) {
        (&self.code, self.title.as_deref())
    }
}
