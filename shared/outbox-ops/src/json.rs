//! Helpers for the JSON of requests and replies.

use serde::de::DeserializeOwned;

/// Whether a field has its default, and can be left out. During an upgrade, the admin function
/// refuses a field that it doesn't know yet, so a request must not name an option that isn't used.
pub fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// The variant of an enum that has this name in JSON.
pub(crate) fn variant<T: DeserializeOwned>(name: &str) -> Option<T> {
    serde_json::from_value(name.into()).ok()
}
