//! No secret leaks when a broker echoes requests in its errors, or is unreachable.

use outbox_tests::endpoint::{Answer, Endpoint, Gate, Protocol, Request};
use outbox_tests::{Database, Function};
use serde_json::json;

use super::canary::{Outputs, TOKEN};
use super::{MINUTE, add_database_text, messages, on};

/// All bodies and attribute values of a request, both raw and JSON-escaped.
fn echo(request: &Request) -> String {
    let values = request.entries.iter().flat_map(|entry| {
        let values = entry.attributes.values().map(|(_, value)| value.clone());
        values.chain([entry.body.clone()])
    });
    let echo = values.collect::<Vec<_>>().join(" ");
    format!("{echo} {}", json!(echo))
}

/// AWS's error for a bad signature. It quotes the canonical request, including the session token.
fn bad_signature() -> String {
    format!(
        "The request signature we calculated does not match the signature you provided.\n\nThe \
         Canonical String for this request should have been\n'POST\n/\n\nx-amz-security-token:{TOKEN}\n'"
    )
}

/// A batch response in the request's protocol. Every entry fails with an error that echoes the
/// request.
fn partial(request: &Request) -> Answer {
    let echo = echo(request);
    let failed = request.ids();
    match request.protocol {
        Protocol::Json => {
            let failed = failed.iter().map(|id| {
                json!({ "Id": id, "Code": "InternalError", "SenderFault": false, "Message": echo })
            });
            let failed: Vec<_> = failed.collect();
            Answer::raw(200, &json!({ "Successful": [], "Failed": failed }).to_string())
        }
        Protocol::Cbor => {
            let failed = json!({ "ErrorCode": "InternalError", "ErrorMessage": echo });
            Answer::raw(200, &json!({ "Entries": vec![failed; request.entries.len()] }).to_string())
        }
        Protocol::Query => {
            let failed = failed.iter().map(|id| {
                format!(
                    "<member><Id>{id}</Id><Code>InternalError</Code><Message>{echo}</Message>\
                     <SenderFault>false</SenderFault></member>"
                )
            });
            Answer::raw(
                200,
                &format!(
                    "<PublishBatchResponse><PublishBatchResult><Successful/><Failed>{}</Failed>\
                     </PublishBatchResult></PublishBatchResponse>",
                    failed.collect::<String>()
                ),
            )
        }
    }
}

fn answer(step: usize, request: &Request) -> Option<Answer> {
    let echo = echo(request);
    Some(match step {
        0 => Answer::error(400, "InvalidParameterValue", &format!("Value {echo} is invalid")),
        1 => Answer::error(400, "InvalidMessageContents", &echo),
        2 => Answer::error(400, "SomethingNew", &format!("cannot take {echo}")),
        3 => Answer::error(403, "AccessDenied", &format!("User is not authorized to send {echo}")),
        4 => Answer::error(403, "SignatureDoesNotMatch", &bad_signature()),
        5 => Answer::error(400, "RequestThrottled", &echo),
        6 => Answer::error(400, &request.entries[0].body.replace(['"', ':'], ""), &echo),
        7 => Answer::error(500, "InternalError", &echo),
        8 => Answer::raw(503, &format!("<html>{echo}</html>")),
        9 => Answer::raw(200, &format!("<html>{echo}</html>")),
        10 => Answer::raw(400, &echo),
        11 => partial(request),
        12 => Answer::raw(
            200,
            &json!({ "Successful": [{ "Id": echo, "MessageId": echo }] }).to_string(),
        ),
        13 => Answer::Drop,
        _ => return None,
    })
}

#[tokio::test]
async fn broker_errors_that_echo_the_request_leak_no_payload_or_header() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    let url = db.url_as("outbox_relay").await;
    let mut outputs = Outputs::default();
    let mut relays = Vec::new();
    for step in 0..14 {
        // A relay that has failed in earlier steps would rest.
        let relay = Function::start(on("relay", &url, &endpoint)).await;
        endpoint.answer_always(move |request| answer(step, request).unwrap());
        db.run("UPDATE outbox.message SET available_at = now() + interval '1 day'; DELETE FROM outbox.destination")
            .await;
        messages(&db, 2, "orders").await;
        messages(&db, 2, "events").await;
        let answer = relay.invoke(&json!({}), MINUTE).await;
        outputs
            .add(format!("the relay in its response {step}"), answer.unwrap_or_else(|error| error));
        add_database_text(&db, &mut outputs).await;
        relays.push(relay);
    }
    for (step, relay) in relays.iter().enumerate() {
        outputs.add(format!("the relay in step {step}"), relay.process.output());
    }
    let text = outputs.text();
    for code in [
        "InvalidParameterValue",
        "InvalidMessageContents",
        "SomethingNew",
        "AccessDenied",
        "no_code",
        "SignatureDoesNotMatch",
        "RequestThrottled",
        "InternalError",
        "http_503",
        "unreadable_answer",
        "http_400",
        "connection_lost",
        "not_listed",
        "cannot take application/json",
        "is not authorized to send application/json",
    ] {
        assert!(text.contains(code), "the output lacks {code}");
    }
    outputs.assert_clean();
}

#[tokio::test]
async fn an_unreachable_broker_and_bad_aws_settings_leak_no_secret() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    let url = db.url_as("outbox_relay").await;
    let mut outputs = Outputs::default();
    for (name, value) in [
        ("AWS_ENDPOINT_URL", "http://127.0.0.1:9"),
        ("AWS_ENDPOINT_URL", "https://user:pAsSwOrDcAnArY7@127.0.0.1:9/x"),
        ("AWS_ACCESS_KEY_ID", ""),
        ("AWS_REGION", ""),
        (
            "AWS_CONFIG_FILE",
            concat!(env!("CARGO_MANIFEST_DIR"), "/it/operations/redaction/bad-config.ini"),
        ),
    ] {
        let mut command = on("relay", &url, &endpoint);
        command.env(name, value);
        let relay = Function::start(command).await;
        messages(&db, 1, "orders").await;
        let answer = relay.invoke(&json!({}), MINUTE).await;
        outputs.add(
            format!("the relay with {name}={value} in its response"),
            answer.unwrap_or_else(|e| e),
        );
        outputs.add(format!("the relay with {name}={value}"), relay.process.output());
        add_database_text(&db, &mut outputs).await;
        db.run("DELETE FROM outbox.message; DELETE FROM outbox.destination").await;
    }
    outputs.assert_clean();
}

#[tokio::test]
async fn losing_the_database_during_a_send_leaks_no_payload() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    let gate = Gate::closed();
    let held = gate.clone();
    endpoint.answer_always(move |_| Answer::Accept.behind(&held));
    let relay = Function::start(on("relay", &db.url_as("outbox_relay").await, &endpoint)).await;
    messages(&db, 2, "orders").await;
    let mut outputs = Outputs::default();
    let event = json!({});
    let (answer, ()) = tokio::join!(relay.invoke(&event, MINUTE), async {
        endpoint.calls_reached(1).await;
        db.run(&format!("SELECT pg_terminate_backend(pid) {}", crate::function::SESSIONS)).await;
        db.run("ALTER TABLE outbox.message RENAME TO elsewhere").await;
        gate.open();
    });
    let error = answer.unwrap_err();
    outputs.add("the relay in its response", error);
    outputs.add("the relay", relay.process.output());
    outputs.assert_clean();
}
