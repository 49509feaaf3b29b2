//! A scripted S3 that supports `PutObject` and `HeadBucket`, and records the uploaded objects.

use std::collections::{BTreeMap, VecDeque};
use std::future;
use std::net::Ipv4Addr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use aws_config::{BehaviorVersion, Region, SdkConfig};
use aws_sdk_s3::config::{Credentials, SharedCredentialsProvider};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use hyper::header::{ETAG, HeaderValue};
use hyper::{Method, Request};
use outbox_archive::Archive;
use tokio::sync::watch;

use crate::bucket::lines;
use crate::endpoint::Answer;
use crate::http::{self, Dropped, Response, Server, respond};

/// How long a test waits for a request before it fails.
const TIMEOUT: Duration = Duration::from_secs(30);

/// A running endpoint; it stops when dropped.
pub struct ScriptedS3 {
    url: String,
    script: Arc<Script>,
    _server: Server,
}

struct Script {
    next: Mutex<VecDeque<Answer>>,
    stored: Mutex<BTreeMap<String, Vec<u8>>>,
    calls: watch::Sender<usize>,
}

impl ScriptedS3 {
    /// Starts one on a free port of the loopback interface; it stores whatever it is sent.
    pub fn start() -> Self {
        let script = Arc::new(Script {
            next: Mutex::default(),
            stored: Mutex::default(),
            calls: watch::Sender::new(0),
        });
        let socket = http::bind((Ipv4Addr::LOCALHOST, 0).into());
        let url = format!("http://{}", socket.local_addr().expect("a bound socket has an address"));
        let answering = Arc::clone(&script);
        let server = Server::start(socket, move |request| serve(request, Arc::clone(&answering)));
        Self { url, script, _server: server }
    }

    /// The value for `AWS_ENDPOINT_URL_S3`.
    pub fn url(&self) -> &str {
        &self.url
    }

    /// An archive in its bucket `archive`, under the prefix `outbox`.
    pub fn archive(&self) -> Archive {
        let location = outbox::S3Location::parse("s3://archive/outbox").unwrap();
        Archive::new(&self.sdk_config(), location)
    }

    /// An SDK configuration for this endpoint. It ignores the environment.
    pub fn sdk_config(&self) -> SdkConfig {
        let credentials = Credentials::new("test", "s3cret", None, None, "test");
        SdkConfig::builder()
            .behavior_version(BehaviorVersion::latest())
            .region(Region::from_static("us-east-1"))
            .credentials_provider(SharedCredentialsProvider::new(credentials))
            .endpoint_url(&self.url)
            .build()
    }

    /// Queues one answer for each of the next requests. Later requests succeed.
    pub fn answer_next(&self, answers: impl IntoIterator<Item = Answer>) {
        self.script.next.lock().unwrap_or_else(PoisonError::into_inner).extend(answers);
    }

    /// The lines of each stored object, by its path, such as `/archive/outbox/...`.
    pub fn objects(&self) -> BTreeMap<String, Vec<String>> {
        self.contents().into_iter().map(|(path, body)| (path, lines(&body))).collect()
    }

    /// The bytes of each stored object, by its path.
    pub fn contents(&self) -> BTreeMap<String, Vec<u8>> {
        self.script.stored().clone()
    }

    /// How many requests have arrived.
    pub fn calls(&self) -> usize {
        *self.script.calls.borrow()
    }

    /// Waits until `count` requests have arrived and been recorded. Their responses may still be
    /// outstanding.
    ///
    /// # Panics
    /// After thirty seconds.
    pub async fn calls_reached(&self, count: usize) {
        let mut calls = self.script.calls.subscribe();
        let reached = calls.wait_for(|calls| *calls >= count);
        let is_reached = matches!(tokio::time::timeout(TIMEOUT, reached).await, Ok(Ok(_)));
        assert!(is_reached, "{} of {count} requests arrived within {TIMEOUT:?}", self.calls());
    }
}

impl Script {
    fn stored(&self) -> MutexGuard<'_, BTreeMap<String, Vec<u8>>> {
        self.stored.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Chooses the answer and stores an accepted object, before the sender gets a response.
    fn take(&self, method: &Method, path: &str, body: &[u8]) -> Answer {
        let next = self.next.lock().unwrap_or_else(PoisonError::into_inner).pop_front();
        let answer = next.unwrap_or(Answer::Accept);
        if method == Method::PUT && answer.accepts("") {
            self.stored().insert(path.to_owned(), body.to_vec());
        }
        self.calls.send_modify(|calls| *calls += 1);
        answer
    }
}

async fn serve(request: Request<Incoming>, script: Arc<Script>) -> Result<Response, Dropped> {
    let (head, body) = request.into_parts();
    let body = body.collect().await.map_err(|_| Dropped)?.to_bytes();
    if ![Method::PUT, Method::HEAD].contains(&head.method) {
        return Ok(respond(405, "the endpoint knows PutObject and HeadBucket only"));
    }
    let mut answer = script.take(&head.method, head.uri.path(), &body);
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
            Answer::Error { status, code, text, .. } => {
                let error = format!("<Error><Code>{code}</Code><Message>{text}</Message></Error>");
                return Ok(respond(status, error));
            }
            Answer::Raw { status, body } | Answer::Garble { status, body } => {
                return Ok(respond(status, body));
            }
            Answer::Accept | Answer::Fail(_) | Answer::Omit(_) => {
                let mut response = respond(200, "");
                response.headers_mut().insert(ETAG, HeaderValue::from_static("\"1\""));
                return Ok(response);
            }
        };
    }
}
