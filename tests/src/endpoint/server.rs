//! The HTTP server, which parses requests and encodes the scripted answers.

use std::collections::BTreeMap;
use std::future;
use std::sync::Arc;

use http_body_util::BodyExt;
use hyper::body::Incoming;
use hyper::header::HeaderValue;
use hyper::http::request::Parts;
use serde_json::Value;
use tokio::net::TcpSocket;

use super::{
    Answer, BUS_CALLER_ACCOUNT, Broker, Protocol, Request, bus, cbor, custom_bus, json, query,
};
use crate::http::{Dropped, Response, Server, respond};

/// Serves the broker's answers on `socket`.
pub(super) fn start(socket: TcpSocket, broker: &Arc<Broker>) -> Server {
    let broker = Arc::clone(broker);
    Server::start(socket, move |request| serve(request, Arc::clone(&broker)))
}

async fn serve(
    request: hyper::Request<Incoming>,
    broker: Arc<Broker>,
) -> Result<Response, Dropped> {
    let (head, body) = request.into_parts();
    let body = body.collect().await.map_err(|_| Dropped)?.to_bytes();
    let Some(request) = read(&head, &body) else {
        let operation = cbor_operation(&head);
        let reply = operation.and_then(|it| broker.state().lookups.get(it).cloned());
        return Ok(reply.map_or_else(|| denied(&head), |reply| in_cbor(200, &reply)));
    };
    let (request, mut answer) = broker.take(request);
    loop {
        answer = match answer {
            Answer::Behind(gate, then) => {
                gate.passed().await;
                *then
            }
            Answer::After(delay, then) => {
                tokio::time::sleep(delay).await;
                *then
            }
            Answer::Drop => return Err(Dropped),
            Answer::Hang => future::pending().await,
            answer => {
                let mut response = write(&request, answer);
                let id = format!("request-{}", request.number);
                let id = id.parse().expect("letters and digits are a header value");
                response.headers_mut().insert("x-amzn-requestid", id);
                return Ok(response);
            }
        };
    }
}

/// The operation of a request to a Custom Event Bus, if its headers are those of the protocol.
fn cbor_operation(head: &Parts) -> Option<&str> {
    let has = |name, value: &str| head.headers.get(name).is_some_and(|it| it == value);
    let is_cbor = has("smithy-protocol", "rpc-v2-cbor") && has("content-type", "application/cbor");
    head.uri.path().strip_prefix("/service/AWSEventsV2/operation/").filter(|_| is_cbor)
}

fn in_cbor(status: u16, body: &Value) -> Response {
    let mut response = respond(status, cbor::encode(body));
    response.headers_mut().insert("smithy-protocol", HeaderValue::from_static("rpc-v2-cbor"));
    response
}

fn read(head: &Parts, body: &[u8]) -> Option<Request> {
    let header = |name| head.headers.get(name).and_then(|value| value.to_str().ok());
    let (protocol, (target, entries)) = match header("x-amz-target") {
        Some("AmazonSQS.SendMessageBatch") => (Protocol::Json, json::read(body)?),
        Some("AWSEvents.PutEvents") => (Protocol::Json, bus::read(body)?),
        Some(_) => return None,
        None => match cbor_operation(head) {
            Some("PutEvents") => (Protocol::Cbor, custom_bus::read(&cbor::decode(body)?)?),
            Some(_) => return None,
            None => (Protocol::Query, query::read(body)?),
        },
    };
    // `AWS4-HMAC-SHA256 Credential=KEY/DATE/REGION/SERVICE/aws4_request, ...`
    let signature = header("authorization").unwrap_or_default();
    let region = signature.split('/').nth(2).unwrap_or_default().to_owned();
    let key = signature.split('/').next().and_then(|begin| begin.split_once("Credential="));
    let access_key = key.map_or_default(|(_, id)| id.to_owned());
    Some(Request { number: 0, protocol, target, region, access_key, entries })
}

/// The access-denied response for any operation other than sending.
fn denied(head: &Parts) -> Response {
    let text = "only SendMessageBatch and PublishBatch are allowed here";
    match head.headers.get("x-amz-target") {
        _ if cbor_operation(head).is_some() => {
            in_cbor(403, &custom_bus::error("AccessDeniedException", text))
        }
        // As from AWS, for a bus of another account. Only then does a relay send without the lookup.
        Some(operation) if operation == "AWSEvents.DescribeEventBus" => {
            let text = format!(
                "User: arn:aws:sts::{BUS_CALLER_ACCOUNT}:assumed-role/relay/test is not authorized"
            );
            respond(403, json::error("AccessDeniedException", &text))
        }
        Some(_) => respond(403, json::error("AccessDeniedException", text)),
        None => respond(403, query::error("AuthorizationError", text)),
    }
}

fn write(request: &Request, answer: Answer) -> Response {
    match answer {
        Answer::Error { status, code, query_code, text } => {
            let mut response = match request.protocol {
                Protocol::Json => respond(status, json::error(&code, &text)),
                Protocol::Query => respond(status, query::error(&code, &text)),
                Protocol::Cbor => in_cbor(status, &custom_bus::error(&code, &text)),
            };
            if let Some(query_code) = query_code {
                let value =
                    format!("{query_code};Sender").parse().expect("a code is a header value");
                response.headers_mut().insert("x-amzn-query-error", value);
            }
            response
        }
        Answer::Raw { status, body } | Answer::Garble { status, body } => match body.parse() {
            Ok(value) if request.protocol == Protocol::Cbor => in_cbor(status, &value),
            _ => respond(status, body),
        },
        Answer::Omit(ids) => {
            let mut request = request.clone();
            request.entries.retain(|entry| !ids.contains(&entry.id));
            write_entries(&request, &BTreeMap::new())
        }
        Answer::Fail(codes) => write_entries(request, &codes),
        _ => write_entries(request, &BTreeMap::new()),
    }
}

fn write_entries(request: &Request, codes: &BTreeMap<String, String>) -> Response {
    match request.protocol {
        Protocol::Json if request.is_bus() => respond(200, bus::answer(&request.entries, codes)),
        Protocol::Json => respond(200, json::answer(&request.entries, codes)),
        Protocol::Query => respond(200, query::answer(&request.entries, codes)),
        Protocol::Cbor => in_cbor(200, &custom_bus::answer(&request.entries, codes)),
    }
}
