//! The two things that an operator can do to selected messages.

use uuid::Uuid;

/// What is done to messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// They become pending again.
    Redrive,
    /// They are deleted for good.
    Discard,
}

impl Action {
    /// The verb, as users type it.
    pub fn name(self) -> &'static str {
        match self {
            Self::Redrive => "redrive",
            Self::Discard => "discard",
        }
    }

    /// The past participle, for sentences.
    pub fn past(self) -> &'static str {
        match self {
            Self::Redrive => "redriven",
            Self::Discard => "discarded",
        }
    }

    /// Says what an interrupted operation has done, and how to go on.
    pub fn so_far(self, operation: Uuid, n_messages: u64) -> String {
        let past = self.past();
        format!(
            "messages {past} so far: {n_messages} (operation {operation} in outbox.audit). Run the \
             same command again for the rest"
        )
    }
}
