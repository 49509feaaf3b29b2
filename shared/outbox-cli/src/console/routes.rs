//! Checks and answers one HTTP request. Nothing is logged.

use std::rc::Rc;
use std::time::SystemTime;

use http_body_util::{BodyExt, Limited};
use hyper::body::Incoming;
use hyper::header::{CONTENT_TYPE, HeaderValue, SET_COOKIE};
use hyper::http::request::Parts;
use hyper::{Method, Response, StatusCode};
use indicatif::ProgressBar;
use outbox_ops::{Effect, FailureKind, Reply, Request, read_request};
use outbox_runtime::logs::of_source;
use outbox_runtime::settings::SourceEntry;
use serde_json::{Value, json};
use tokio::task::spawn_local;

use super::access::{ConsoleAccess, LINK_MINUTES, is_same_origin};
use super::files;
use super::outboxes::Outboxes;
use super::survey::Survey;
use crate::all_sources::AllSources;
use crate::args;
use crate::backend::Backend;
use crate::source::chosen;

/// The pages' requests hold only filters, up to 10,000 ids and a reason.
const MAX_BODY_BYTES: usize = 256 * 1024;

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
    pub(super) args: args::UiArgs,
    pub(super) access: ConsoleAccess,
    pub(super) outboxes: Outboxes,
    pub(super) survey: Survey,
}

impl Console {
    /// Why changes are refused. It is checked each time, because a failover or a grant changes the
    /// answer.
    async fn why_read_only(&self, source: Option<&str>) -> Option<&'static str> {
        if self.args.read_only {
            return Some("this console was started with --read-only");
        }
        let why = async |backend: &Backend| Ok(backend.why_read_only().await);
        Box::pin(self.outboxes.with(source, false, why)).await.ok()?
    }
}

struct HttpRefusal(StatusCode, String);

type HttpAnswer = Result<Response<String>, HttpRefusal>;

pub(super) async fn respond(
    console: &Rc<Console>,
    head: Parts,
    body: Incoming,
) -> Response<String> {
    let mut response =
        route(console, head, body).await.unwrap_or_else(|HttpRefusal(status, error)| {
            let mut response = ok(JSON, json!({ "error": error }).to_string());
            *response.status_mut() = status;
            response
        });
    for (name, value) in HEADERS {
        response.headers_mut().insert(name, HeaderValue::from_static(value));
    }
    response
}

async fn route(console: &Rc<Console>, head: Parts, body: Incoming) -> HttpAnswer {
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
        "/sign-in" => sign_in(console, &read(body).await?).await,
        "/command" if console.access.is_signed_in(&head.headers) => {
            command(Rc::clone(console), read(body).await?).await
        }
        "/command" => not_signed_in(),
        _ => not_found(),
    }
}

async fn sign_in(console: &Console, request: &Value) -> HttpAnswer {
    let token = request["token"].as_str().unwrap_or_default();
    let Some((cookie, key)) = console.access.sign_in(token, SystemTime::now()) else {
        return not_signed_in();
    };
    let read_only = console.why_read_only(None).await.is_some();
    let mut session =
        json!({ "key": key, "name": console.outboxes.name(), "read_only": read_only });
    if let Some(source) = chosen() {
        session["source"] = source.into();
    } else if matches!(console.outboxes, Outboxes::Any(AllSources::Direct(_))) {
        session["has_sources"] = true.into();
    }
    let mut response = ok(JSON, session.to_string());
    response.headers_mut().insert(SET_COOKIE, cookie.parse().expect("the cookie is ASCII"));
    Ok(response)
}

async fn command(console: Rc<Console>, mut body: Value) -> HttpAnswer {
    if body["command"] == "survey" {
        return survey(&console, &body);
    }

    let source = match body.as_object_mut().and_then(|fields| fields.remove("source")) {
        None => None,
        Some(Value::String(name)) if SourceEntry::is_name(&name) => Some(name),
        Some(_) => return refuse(StatusCode::BAD_REQUEST, "no source can have that name"),
    };

    if body["command"] == "address" {
        let name = async |backend: &Backend| Ok(backend.name());
        // A backend of its own waits for no slot, so a dead server's address is shown too.
        let name = Box::pin(console.outboxes.with(source.as_deref(), true, name)).await;
        return Ok(ok(JSON, json!(name.ok()).to_string()));
    }

    if body["command"] == "read_only" {
        let is_read_only = console.why_read_only(source.as_deref()).await.is_some();
        return Ok(ok(JSON, is_read_only.to_string()));
    }

    let is_plain_status = body == json!({ "command": "status" });
    let request = read_request(body).or_else(|error| refuse(StatusCode::BAD_REQUEST, &error))?;
    allow(&console, &request, source.as_deref()).await?;
    let is_long = matches!(
        request,
        Request::Replay(_) | Request::ContinueReplay(_) | Request::Erase(_) | Request::GiveUp(_)
    );

    // In its own task, so that closing the tab does not stop a redrive halfway.
    let task = spawn_local(async move {
        let run = async |backend: &Backend| {
            Box::pin(backend.run(request, &console.args.who, &ProgressBar::hidden())).await
        };
        let work = Box::pin(console.outboxes.with(source.as_deref(), is_long, run));
        let answer = match source.as_deref().or(chosen()) {
            Some(name) => of_source(name, work).await,
            None => work.await,
        };
        if is_plain_status && let Some(name) = &source {
            let status = match &answer {
                Ok((reply, _)) => reply.read().ok().map(Ok),
                Err(failure) => Some(Err(failure.clone())),
            };
            if let Some(status) = status {
                console.survey.update(name, status);
            }
        }
        answer
    });

    match task.await {
        Ok(Ok((reply, None))) => Ok(ok(JSON, reply.json().to_owned())),
        Ok(Ok((reply, Some(warning)))) => Ok(ok(JSON, with_note(&reply, warning).to_string())),
        // The page then shows the list of sources.
        Ok(Err(failure)) if failure.needs_source() => {
            refuse(StatusCode::CONFLICT, &failure.message)
        }
        Ok(Err(failure)) if failure.kind() == FailureKind::Usage => {
            refuse(StatusCode::BAD_REQUEST, &failure.message)
        }
        Ok(Err(failure)) => refuse(StatusCode::BAD_GATEWAY, &failure.message),
        Err(_) => {
            refuse(StatusCode::INTERNAL_SERVER_ERROR, "the command crashed; see the terminal")
        }
    }
}

/// Answers from memory, and starts another survey if the last one is old or the page says `again`.
fn survey(console: &Rc<Console>, body: &Value) -> HttpAnswer {
    if matches!(console.outboxes, Outboxes::One(_)) {
        return refuse(StatusCode::BAD_REQUEST, "this console has no list of sources");
    }
    if console.survey.begins(body["again"] == true) {
        let console = Rc::clone(console);
        spawn_local(async move {
            if let Outboxes::Any(sources) = &console.outboxes {
                Box::pin(console.survey.run(sources)).await;
            }
        });
    }
    Ok(ok(JSON, console.survey.page(body["search"].as_str().unwrap_or_default()).to_string()))
}

/// The console runs every verb but `migrate`. [`Request::effect`] says which of them change
/// something.
async fn allow(
    console: &Console,
    request: &Request,
    source: Option<&str>,
) -> Result<(), HttpRefusal> {
    if matches!(request, Request::Migrate(_) | Request::Sources { for_migrate: true, .. }) {
        return refuse(StatusCode::BAD_REQUEST, "the console does not migrate: run outbox migrate");
    }
    if matches!(request, Request::ContinueErase(_) | Request::EndErase(_)) {
        return refuse(StatusCode::BAD_REQUEST, "the console runs whole erasures: send erase");
    }
    if request.effect() != Effect::Reads
        && let Some(reason) = console.why_read_only(source).await
    {
        return refuse(StatusCode::FORBIDDEN, reason);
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

async fn read(body: Incoming) -> Result<Value, HttpRefusal> {
    let Ok(body) = Limited::new(body, MAX_BODY_BYTES).collect().await else {
        return refuse(StatusCode::PAYLOAD_TOO_LARGE, "the request is larger than 256 KiB");
    };
    serde_json::from_slice(&body.to_bytes())
        .or_else(|_| refuse(StatusCode::BAD_REQUEST, "the request is not JSON"))
}

fn ok(media_type: &'static str, body: String) -> Response<String> {
    let mut response = Response::new(body);
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(media_type));
    response
}

fn not_signed_in() -> HttpAnswer {
    let advice = format!(
        "this browser is not signed in. Open the latest link that outbox ui printed. A link works \
         once, within {LINK_MINUTES} minutes. If yours had expired, outbox ui has just printed a new one"
    );
    refuse(StatusCode::UNAUTHORIZED, &advice)
}

fn refuse<T>(status: StatusCode, error: &str) -> Result<T, HttpRefusal> {
    Err(HttpRefusal(status, error.to_owned()))
}
