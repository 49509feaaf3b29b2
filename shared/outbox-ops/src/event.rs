//! The admin function's event: a request, who sends it, and whether the reply goes into an
//! envelope.

use std::fmt;

use serde::{Deserialize, Deserializer};
use serde_json::{Value, json};
use uuid::Uuid;

use crate::failure::VerbError;
use crate::protocol::Request;

/// Shown to an invoker whose event is not a request.
pub const EXAMPLES: &[&str] = &[
    r#"{"command": "status"}"#,
    r#"{"command": "doctor"}"#,
    r#"{"command": "list", "status": "dead", "destination": "orders", "limit": 20}"#,
    r#"{"command": "show", "id": 7, "payload": true}"#,
    r#"{"command": "redrive", "ids": [7], "reason": "queue repaired"}"#,
    r#"{"command": "redrive", "destination": "orders", "all": true, "reason": "queue repaired"}"#,
    r#"{"command": "redrive", "pending": true, "destination": "ordres", "to": "orders", "dry_run": true}"#,
    r#"{"command": "discard", "destination": "orders", "code": "too_large", "dry_run": true}"#,
    r#"{"command": "give_up", "consumer": "billing", "code": "KeyError", "dry_run": true}"#,
    r#"{"command": "pause", "destination": "orders", "reason": "consumer is being repaired", "operator": "ada"}"#,
    r#"{"command": "resume", "destination": "orders", "reason": "consumer is back", "operator": "ada"}"#,
    r#"{"command": "resume", "destination": "orders", "message_group": "customer-7", "reason": "order 42 is void"}"#,
    r#"{"command": "commit_order", "destination": "orders", "on": true, "reason": "ledger needs it"}"#,
    r#"{"command": "activity", "hours": 24}"#,
    r#"{"command": "audit"}"#,
    r#"{"command": "search", "correlation_id": "order-42"}"#,
    r#"{"command": "dead", "destination": "orders"}"#,
    r#"{"command": "migrate", "check": true}"#,
];

/// Verbs that only the program `outbox` has.
const COMMAND_LINE_ONLY: [&str; 4] = ["tail", "enqueue", "relay", "bench"];

/// The name goes into every audit row of a command.
const MAX_OPERATOR_CHARS: usize = 128;

/// An event, as far as it could be read.
///
/// Reading never fails, even for an empty text. Otherwise Lambda's runtime would answer, and not
/// list the commands.
#[derive(Debug)]
pub struct Event {
    /// The request, or why there is none.
    pub request: Result<Request, VerbError>,
    /// The operator's name, for the audit.
    pub operator: Option<String>,
    /// The source to work on, if there are many outboxes.
    pub source: Option<String>,
    /// Whether the reply goes into an [`Envelope`](crate::via::Envelope).
    pub is_via: bool,
    /// The `--via` for the commands that the reply suggests. `outbox verify` sends it.
    pub suggest_via: Option<String>,
    /// Whether it is the `migrate` of a deploy, which covers all sources and fails unless they are
    /// ready.
    pub is_deploy: bool,
    /// The schema version that the deploy expects this function to have.
    pub schema_version: Option<i64>,
}

impl Event {
    /// The event that `outbox --via` sends. It shortens the operator's name to what the function
    /// accepts.
    pub fn via(request: &Request, operator: &str) -> Value {
        let mut event = json!(request);
        event["operator"] = operator.chars().take(MAX_OPERATOR_CHARS).collect::<String>().into();
        event["via"] = true.into();
        event
    }

    fn read(mut event: Value) -> Self {
        // In any other event, `deploy` is refused as an unknown field.
        let schema_version = event["schema_version"].as_i64();
        let mut deploy = json!({"command": "migrate", "deploy": true});
        if let Some(version) = schema_version {
            deploy["schema_version"] = version.into();
        }
        let is_deploy = event == deploy;
        let mut take = |name| event.as_object_mut()?.remove(name);
        if is_deploy {
            take("deploy");
            take("schema_version");
        }

        let is_via = take("via") == Some(json!(true));
        let suggest_via = take("suggest_via").and_then(|name| name.as_str().map(str::to_owned));
        let operator = take("operator").map(|name| match name {
            Value::String(name) => operator_name(&name),
            other => Err(wrong_operator(&other.to_string())),
        });
        let source = match take("source") {
            None | Some(Value::Null) => None,
            Some(Value::String(name)) => Some(name),
            Some(other) => Some(other.to_string()), // Tenants often have numbers for names.
        };

        match operator.transpose() {
            Ok(operator) => Self {
                request: request_of(event),
                operator,
                source,
                is_via,
                suggest_via,
                is_deploy,
                schema_version,
            },
            Err(problem) => Self::refused(VerbError::Usage(problem), is_via),
        }
    }

    fn refused(error: VerbError, is_via: bool) -> Self {
        Self {
            request: Err(error),
            operator: None,
            source: None,
            is_via,
            suggest_via: None,
            is_deploy: false,
            schema_version: None,
        }
    }
}

impl<'de> Deserialize<'de> for Event {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Ok(match Value::deserialize(deserializer) {
            Ok(event) => Self::read(event),
            Err(problem) => Self::refused(not_a_command(&problem), false),
        })
    }
}

fn request_of(event: Value) -> Result<Request, VerbError> {
    if let Some(verb) = event["command"].as_str().filter(|verb| COMMAND_LINE_ONLY.contains(verb)) {
        let instead = if verb == "tail" { "; use list instead" } else { "" };
        return Err(VerbError::Usage(format!(
            "{verb} needs the program outbox on the command line{instead}"
        )));
    }
    read_request(event).map_err(|problem| not_a_command(&problem))
}

/// Reads a request from the JSON that the admin function or the console has received.
pub fn read_request(json: Value) -> Result<Request, String> {
    // Serde would also read an array as a request.
    if json.is_array() {
        return Err("expected an object, not an array".to_owned());
    }
    if let Some((name, _)) = json.as_object().into_iter().flatten().find(|(_, of)| has_nul(of)) {
        return Err(format!("{name:?} has a NUL character, which Postgres does not allow in text"));
    }
    let malformed_id = malformed_id(&json);
    let request = serde_json::from_value(json);
    request.map_err(|problem| malformed_id.map_or_else(|| problem.to_string(), str::to_owned))
}

/// The parsers' own errors name neither the field nor what it takes.
fn malformed_id(request: &Value) -> Option<&'static str> {
    if Option::<Uuid>::deserialize(&request["message_id"]).is_err() {
        Some("the message id must be a UUID, such as 6f1c9f0e-0b1f-4c55-9d59-0f6d1a2b3c4d")
    } else if Option::<i64>::deserialize(&request["replay_id"]).is_err() {
        Some("the replay's id must be a whole number, such as 3")
    } else {
        None
    }
}

fn has_nul(json: &Value) -> bool {
    match json {
        Value::String(text) => text.contains('\0'),
        Value::Array(items) => items.iter().any(has_nul),
        Value::Object(fields) => fields.values().any(has_nul),
        _ => false,
    }
}

fn not_a_command(problem: &dyn fmt::Display) -> VerbError {
    VerbError::Unreadable(format!("not a command: {problem}; allowed: {}", EXAMPLES.join(" or ")))
}

/// Checks and trims an operator's name.
///
/// # Errors
/// A sentence that says which names are allowed.
pub fn operator_name(name: &str) -> Result<String, String> {
    let name = name.trim();
    let has_allowed_length = (1..=MAX_OPERATOR_CHARS).contains(&name.chars().count());
    if has_allowed_length && !name.chars().any(char::is_control) {
        Ok(name.to_owned())
    } else {
        Err(wrong_operator(&format!("{name:?}")))
    }
}

fn wrong_operator(given: &str) -> String {
    format!(
        "the operator {given} is not allowed; allowed: 1 to {MAX_OPERATOR_CHARS} characters, for \
         example \"ada\""
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::status::StatusOptions;

    /// As Lambda's runtime reads an event.
    fn read(event: &str) -> Event {
        Event::deserialize(&mut serde_json::Deserializer::from_str(event)).unwrap()
    }

    fn refusal(event: &str) -> String {
        match read(event).request {
            Err(VerbError::Usage(text) | VerbError::Unreadable(text)) => text,
            other => panic!("{event}: {other:?}"),
        }
    }

    #[test]
    fn every_example_event_parses_as_a_request() {
        for example in EXAMPLES {
            assert!(read(example).request.is_ok(), "{example}");
        }
    }

    #[test]
    fn any_other_event_is_refused_with_its_mistake_and_the_examples() {
        for (event, named) in [
            (r#"{"command": "stats"}"#, "`stats`"),
            (r#"{"command": "status", "destination": "orders"}"#, "`destination`"),
            (r#"{"command": "doctor", "as": "owner"}"#, "`owner`"),
            (r#"{"command": "redrive", "id": 7, "reason": "r"}"#, "`id`"),
            (r#"{"command": "redrive", "ids": "7", "reason": "r"}"#, "\"7\""),
            (r#"{"command": "redrive", "ids": null, "code": "c", "reason": "r"}"#, "null"),
            (r#"{"command": "redrive", "dead_before": "2", "reason": "r"}"#, "the time \"2\""),
            (r#"{"command": "list", "status": "lost"}"#, "`lost`"),
            (r#"{"command": "list", "since": "2"}"#, "the time \"2\""),
            (r#"{"command": "show", "id": "7"}"#, "\"7\""),
            (r#"{"command": "show", "message_id": "order-42"}"#, "message id must be a UUID"),
            (r#"{"command": "search", "message_id": 7}"#, "message id must be a UUID"),
            (r#"{"command": "search", "replay_id": "x"}"#, "id must be a whole number"),
            (r#"{"command": "resume", "key": "customer-7", "reason": "r"}"#, "`key`"),
            (r#"{"command": "pause", "reason": "a\u0000"}"#, "\"reason\" has a NUL"),
            (r#"{"command": "migrate", "deploy": true, "check": true}"#, "`deploy`"),
            (r#"{"command": "migrate", "schema_version": 26}"#, "`schema_version`"),
            (r#"{"command": "migrate", "deploy": true, "schema_version": "26"}"#, "`deploy`"),
            ("{}", "`command`"),
            ("null", "null"),
            (r#"["migrate"]"#, "array"),
            ("", "EOF"),
            ("status", "line 1"),
            (r#"{"command": "status""#, "EOF"),
        ] {
            let text = refusal(event);
            assert!(text.starts_with("not a command: ") && text.contains(named), "{text}");
            assert!(EXAMPLES.iter().all(|example| text.contains(example)), "{text}");
        }
    }

    #[test]
    fn the_operator_field_of_an_event_must_be_a_valid_name() {
        let event = read(r#"{"command": "status", "operator": " ada "}"#);
        assert_eq!(event.request.unwrap(), Request::Status(StatusOptions::default()));
        assert_eq!(event.operator.as_deref(), Some("ada"));
        for wrong in ["7", "null", "\" \"", "\"a\\nb\""] {
            let text = refusal(&format!(r#"{{"command": "status", "operator": {wrong}}}"#));
            assert!(text.contains("the operator ") && text.contains("for example"), "{text}");
        }
    }

    #[test]
    fn a_cli_only_command_is_refused_with_an_error_that_names_it() {
        for verb in COMMAND_LINE_ONLY {
            let text = refusal(&json!({ "command": verb }).to_string());
            assert!(text.contains(verb) && text.contains("command line"), "{text}");
        }
    }

    #[test]
    fn an_event_for_the_via_option_round_trips_with_a_long_operator_name_truncated() {
        let request = Request::Audit { after: Some(7) };
        let event = read(&Event::via(&request, &"a".repeat(200)).to_string());
        assert!(event.is_via);
        assert_eq!(event.request.unwrap(), request);
        assert_eq!(event.operator.unwrap().len(), MAX_OPERATOR_CHARS);
    }

    /// The flag puts the error into the envelope that `outbox --via` expects.
    #[test]
    fn an_invalid_event_keeps_its_via_flag() {
        assert!(read(r#"{"command": "stats", "via": true}"#).is_via);
    }
}
