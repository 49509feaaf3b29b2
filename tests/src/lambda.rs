//! A scripted Lambda API. It records each `Invoke`, and returns a scripted answer or passes the
//! event to a real function.

use std::net::Ipv4Addr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use http_body_util::BodyExt;
use hyper::Request;
use hyper::body::{Bytes, Incoming};
use serde_json::Value;

use crate::http::{self, Dropped, Response, Server, respond};
use crate::runtime::{Api, Function};

/// A recorded invocation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Invoked {
    /// The path, which names the function.
    pub path: String,
    /// `X-Amz-Invocation-Type`.
    pub kind: String,
    /// The event.
    pub event: Value,
}

/// How the endpoint responds.
#[derive(Clone, Copy, Debug)]
pub enum LambdaAnswer {
    /// 202, as for an accepted asynchronous invocation.
    Accept,
    /// That status, with an error of this code.
    Refuse(u16, &'static str),
    /// Never responds.
    Hang,
    /// Runs the function with a deadline of one minute, and returns its response unchanged.
    Run,
    /// The function runs, but the connection closes without an answer.
    RunAndDrop,
    /// As if a function had returned this.
    Return(&'static str),
    /// As if a function had failed with this error.
    Fail(&'static str),
}

/// A running endpoint; it stops when dropped.
pub struct ScriptedLambda {
    url: String,
    invoked: Arc<Mutex<Vec<Invoked>>>,
    _server: Server,
}

impl ScriptedLambda {
    /// Starts an endpoint on a free loopback port that always gives `answer`.
    pub fn start(answer: LambdaAnswer) -> Self {
        Self::new(&[answer], None)
    }

    /// Starts one that can run that function. It gives the answers in order, and repeats the last.
    pub fn in_front_of(function: &Function, answers: &[LambdaAnswer]) -> Self {
        Self::new(answers, Some(Arc::clone(&function.api)))
    }

    fn new(answers: &[LambdaAnswer], function: Option<Arc<Api>>) -> Self {
        let answers = answers.to_vec();
        let invoked = Arc::<Mutex<Vec<Invoked>>>::default();
        let socket = http::bind((Ipv4Addr::LOCALHOST, 0).into());
        let url = format!("http://{}", socket.local_addr().expect("a bound socket has an address"));
        let record = Arc::clone(&invoked);
        let server = Server::start(socket, move |request| {
            serve(request, answers.clone(), function.clone(), Arc::clone(&record))
        });
        Self { url, invoked, _server: server }
    }

    /// The value for `AWS_ENDPOINT_URL_LAMBDA`.
    pub fn url(&self) -> &str {
        &self.url
    }

    /// The invocations so far.
    pub fn invoked(&self) -> Vec<Invoked> {
        self.invoked.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

async fn serve(
    request: Request<Incoming>,
    answers: Vec<LambdaAnswer>,
    function: Option<Arc<Api>>,
    record: Arc<Mutex<Vec<Invoked>>>,
) -> Result<Response, Dropped> {
    let path = request.uri().path().to_owned();
    let alias = path.ends_with("%3Aread-only/invocations").then_some("read-only");
    let kind = request.headers().get("x-amz-invocation-type");
    let kind = kind.and_then(|kind| kind.to_str().ok()).unwrap_or_default().to_owned();
    let body = request.into_body().collect().await.map_err(|_| Dropped)?.to_bytes();
    let event: Value = serde_json::from_slice(&body).unwrap_or_default();
    let answer = {
        let mut record = record.lock().unwrap_or_else(PoisonError::into_inner);
        record.push(Invoked { path, kind, event: event.clone() });
        answers[record.len().min(answers.len()) - 1]
    };
    let run = async { function.unwrap().invoke(alias, &event, Duration::from_mins(1)).await };
    match answer {
        LambdaAnswer::Accept => Ok(respond(202, "")),
        LambdaAnswer::Refuse(status, code) => {
            let body = format!("{{\"__type\":\"{code}\",\"message\":\"no\"}}");
            Ok(respond(status, body))
        }
        LambdaAnswer::Hang => std::future::pending().await,
        LambdaAnswer::Run => Ok(run.await.map_or_else(function_error, |reply| respond(200, reply))),
        LambdaAnswer::RunAndDrop => {
            _ = run.await;
            Err(Dropped)
        }
        LambdaAnswer::Return(reply) => Ok(respond(200, reply)),
        LambdaAnswer::Fail(error) => Ok(function_error(error.into())),
    }
}

fn function_error(error: Bytes) -> Response {
    let mut response = respond(200, error);
    response.headers_mut().insert("x-amz-function-error", "Unhandled".parse().unwrap());
    response
}
