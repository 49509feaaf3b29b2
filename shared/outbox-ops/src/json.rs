//! What the JSON of requests and replies leaves out.

/// Whether a field has its default, and can be left out. An older admin function refuses a field
/// that it doesn't know, so a request must not name an option that isn't used.
pub fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}
