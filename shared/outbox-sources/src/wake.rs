//! The body of a wake that names its source: `{"source":"acme"}`. The name only selects among the
//! configured sources.
//!
//! A *wake* is an SQS message that starts the relay. A *source* is one of many outboxes that a
//! relay serves.

use outbox_runtime::settings::SourceEntry;
use serde::Deserialize;

/// The source of a wake that names none. So a single outbox can become a source before its
/// producers are changed.
pub const DEFAULT_SOURCE: &str = "default";

/// The body that wakes this source, or the only outbox.
pub fn body(source: Option<&str>) -> String {
    source.map_or("wake".to_owned(), |name| serde_json::json!({ "source": name }).to_string())
}

/// The source that a body names. `None` if no source can have that name.
pub fn source_in(body: &str) -> Option<String> {
    #[derive(Deserialize)]
    struct Named {
        source: serde_json::Value,
    }
    let name = match serde_json::from_str(body) {
        Ok(Named { source: serde_json::Value::String(name) }) => name,
        Ok(Named { source: serde_json::Value::Number(number) }) => number.to_string(),
        _ => DEFAULT_SOURCE.to_owned(),
    };
    SourceEntry::is_name(&name).then_some(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wake_names_a_valid_source_or_the_default_one() {
        for (body, source) in [
            (&*body(Some("acme")), Some("acme")),
            (r#"{"source": 42, "more": true}"#, Some("42")),
            (&*body(None), Some(DEFAULT_SOURCE)),
            ("{}", Some(DEFAULT_SOURCE)),
            (r#"{"source": "postgres://db/shop"}"#, None),
        ] {
            assert_eq!(source_in(body).as_deref(), source, "{body}");
        }
    }
}
