//! The one reply of all verbs.

use serde::{Deserialize, Serialize};
use serde_json::value::{RawValue, to_raw_value};

use crate::change::progress::Progress;

/// The answer to a request, as JSON. Each variant of [`Request`](crate::Request) names
/// the type to [`read`](Reply::read) it as.
#[derive(Debug, Serialize)]
#[serde(transparent)]
pub struct Reply {
    json: Box<RawValue>,
    /// Whether the request may have made messages ready to send.
    #[serde(skip)]
    pub needs_wake: bool,
}

impl Reply {
    /// A reply that needs no wake.
    pub fn new(reply: &impl Serialize) -> Self {
        to_raw_value(reply).expect("a reply has string keys").into()
    }

    pub(crate) fn wake_if(self, needs_wake: bool) -> Self {
        Self { needs_wake, ..self }
    }

    /// The reply as JSON text.
    pub fn json(&self) -> &str {
        self.json.get()
    }

    /// Reads the reply as its type.
    ///
    /// # Errors
    /// If it has another form, which an admin function of another release may send.
    pub fn read<'a, T: Deserialize<'a>>(&'a self) -> serde_json::Result<T> {
        serde_json::from_str(self.json())
    }

    /// The progress in the reply to a step, if work is left. See
    /// [`Request::step_from`](crate::Request::step_from).
    pub fn progress(&self) -> serde_json::Result<Option<Progress>> {
        #[derive(Deserialize)]
        struct StepReply {
            progress: Option<Progress>,
        }
        Ok(self.read::<StepReply>()?.progress)
    }
}

impl From<Box<RawValue>> for Reply {
    fn from(json: Box<RawValue>) -> Self {
        Self { json, needs_wake: false }
    }
}
