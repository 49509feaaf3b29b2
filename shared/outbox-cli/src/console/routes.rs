//! Checks and answers one HTTP request. Nothing is logged.

use std::rc::Rc;

use http_body_util::{BodyExt, Limited};
use hyper::body::Incoming;
use hyper::header::{CONTENT_TYPE, HeaderValue, SET_COOKIE};
use hyper::http::request::Parts;
use hyper::{Method, Response, StatusCode};
use indicatif::ProgressBar;
use outbox_ops::{Effect, FailureKind, Reply, Request, read_request};
use serde_json::{Value, json};
use tokio::task::spawn_local;

use super::access::{Access, is_same_origin};
use super::files;
use crate::args;
use crate::backend::Backend;

const MAX_BODY_BYTES: usize = 64 * 1024;

const JSON: &str = "application/json";

const HEADERS: [(&str, &str); 6] = [
    (
        "content-security-policy",
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; base-uri 'none'; \
         form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'",
    ),
    ("cross-origin-opener-policy", "same-origin"),
    ("cross-origin-resource-policy", "same-origin"),
    ("x-content-type-options", "nosniff"),
    ("referrer-policy", "same-origin"),
    ("cache-control", "no-store"),
];

/// What all connections share.
pub(super) struct Console {
    pub(super) args: args::Ui,
    pub(super) access: Access,
    pub(super) backend: Backend,
}

struct Refusal(StatusCode, String);

type Answer = Result<Response<String>, Refusal>;

pub(super) async fn respond(
    console: &Rc<Console>,
    head: Parts,
    body: Incoming,
) -> Response<String> {
    let mut response = route(console, head, body).await.unwrap_or_else(|Refusal(status, error)| {
        let mut response = ok(JSON, json!({ "error": error }).to_string());
        *response.status_mut() = status;
        response
    });
    for (name, value) in HEADERS {
        response.headers_mut().insert(name, HeaderValue::from_static(value));
    }
    response
}

async fn route(console: &Rc<Console>, head: Parts, body: Incoming) -> Answer {
    let not_found = || refuse(StatusCode::NOT_FOUND, "no such page");
    if !console.access.is_own_host(&head.headers) {
        return refuse(StatusCode::FORBIDDEN, "use the address that outbox ui printed");
    }
    if head.method == Method::GET {
        let Some((media_type, content)) = files::find(head.uri.path()) else { return not_found() };
        return Ok(ok(media_type, content.to_owned()));
    }
    if head.method != Method::POST || !is_same_origin(&head.headers) {
        return refuse(StatusCode::FORBIDDEN, "only the console's own pages may send this");
    }
    match head.uri.path() {
        "/sign-in" => sign_in(console, &read(body).await?),
        "/command" if console.access.is_signed_in(&head.headers) => {
            command(Rc::clone(console), read(body).await?).await
        }
        "/command" => not_signed_in(),
        _ => not_found(),
    }
}

fn sign_in(console: &Console, request: &Value) -> Answer {
    let token = request["token"].as_str().unwrap_or_default();
    let Some((cookie, key)) = console.access.sign_in(token) else { return not_signed_in() };
    let session =
        json!({ "key": key, "name": console.backend.name(), "read_only": console.args.read_only });
    let mut response = ok(JSON, session.to_string());
    response.headers_mut().insert(SET_COOKIE, cookie.parse().expect("the cookie is ASCII"));
    Ok(response)
}

async fn command(console: Rc<Console>, body: Value) -> Answer {
    let request = read_request(body).or_else(|error| refuse(StatusCode::BAD_REQUEST, &error))?;
    allow(&request, console.args.read_only)?;
    // In its own task, so that closing the tab does not stop a redrive halfway.
    let task = spawn_local(async move {
        console.backend.run(request, &console.args.who, &ProgressBar::hidden()).await
    });
    match task.await {
        Ok(Ok((reply, None))) => Ok(ok(JSON, reply.json().to_owned())),
        Ok(Ok((reply, Some(warning)))) => Ok(ok(JSON, with_note(&reply, warning).to_string())),
        Ok(Err(failure)) if failure.kind() == FailureKind::Usage => {
            refuse(StatusCode::BAD_REQUEST, &failure.message)
        }
        Ok(Err(failure)) => refuse(StatusCode::BAD_GATEWAY, &failure.message),
        Err(_) => {
            refuse(StatusCode::INTERNAL_SERVER_ERROR, "the command crashed; see the terminal")
        }
    }
}

/// The console runs every verb but `migrate`. [`Request::effect`] says which of them change something.
fn allow(request: &Request, is_read_only: bool) -> Result<(), Refusal> {
    if matches!(request, Request::Migrate(_)) {
        return refuse(StatusCode::BAD_REQUEST, "the console does not migrate: run outbox migrate");
    }
    if is_read_only && request.effect() != Effect::Reads {
        return refuse(StatusCode::FORBIDDEN, "this console was started with --read-only");
    }
    Ok(())
}

/// Adds a warning about the wake to the reply's `note`.
fn with_note(reply: &Reply, warning: String) -> Value {
    let mut reply = json!(reply);
    reply["note"] = match reply["note"].as_str() {
        Some(note) => format!("{note}; {warning}").into(),
        None => warning.into(),
    };
    reply
}

async fn read(body: Incoming) -> Result<Value, Refusal> {
    let Ok(body) = Limited::new(body, MAX_BODY_BYTES).collect().await else {
        return refuse(StatusCode::PAYLOAD_TOO_LARGE, "the request is larger than 64 KiB");
    };
    serde_json::from_slice(&body.to_bytes())
        .or_else(|_| refuse(StatusCode::BAD_REQUEST, "the request is not JSON"))
}

fn ok(media_type: &'static str, body: String) -> Response<String> {
    let mut response = Response::new(body);
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(media_type));
    response
}

fn not_signed_in() -> Answer {
    let advice = "this browser is not signed in. Open the latest link that outbox ui printed; each link works once";
    refuse(StatusCode::UNAUTHORIZED, advice)
}

fn refuse<T>(status: StatusCode, error: &str) -> Result<T, Refusal> {
    Err(Refusal(status, error.to_owned()))
}
