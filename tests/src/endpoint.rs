//! A scripted SQS, SNS and event bus: a real HTTP endpoint that records requests and responds as
//! the test specifies.
//!
//! It speaks `SendMessageBatch`, `PublishBatch` and both kinds of `PutEvents`, each in its own
//! protocol. It refuses what AWS would refuse (`rules.rs`), and otherwise follows the test's
//! script. A relay under test reaches it from the same process or from another one, by
//! `AWS_ENDPOINT_URL`.
//!
//! ```text
//! let endpoint = Endpoint::start();
//! endpoint.answer_next([Answer::fail(["3"], "InternalError")]);   // then accept, the default
//!
//! let gate = Gate::closed();                                      // between acceptance and answer
//! endpoint.answer_next([Answer::Accept.behind(&gate)]);
//! endpoint.calls_reached(1).await;                                // accepted; kill or freeze the relay
//! gate.open();
//! ```

mod bus;
mod cbor;
mod cloudwatch;
mod custom_bus;
mod json;
mod query;
mod request;
mod rules;
mod script;
mod server;

use std::collections::{HashMap, HashSet};
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use aws_config::{BehaviorVersion, Region, SdkConfig};
use aws_sdk_sqs::config::{Credentials, SharedCredentialsProvider};
use serde_json::Value;
use tokio::net::TcpSocket;
use tokio::sync::watch;
use uuid::Uuid;

use crate::http::{self, Server};

pub use cloudwatch::ScriptedCloudWatch;
pub use request::{Protocol, Received, Request};
pub use script::{Answer, Gate};

/// The account that queues and topics of the endpoint seem to belong to.
const ACCOUNT: &str = "000000000000";

/// The caller's account in the denial that every lookup of a Classic bus gets.
pub const BUS_CALLER_ACCOUNT: &str = "444455556666";

/// The region of its topics, and of clients of its queues.
const REGION: &str = "us-east-1";

/// How long a test waits for a request before it fails.
const TIMEOUT: Duration = Duration::from_secs(30);

/// A running endpoint; it stops when dropped.
pub struct Endpoint {
    url: String,
    address: SocketAddr,
    broker: Arc<Broker>,
    port: Mutex<Option<Port>>,
}

/// A closed port stays bound, so that no other process takes it before it reopens.
enum Port {
    Open(Server),
    Closed(TcpSocket),
}

/// The state that all connections share: the script and the recorded requests.
struct Broker {
    state: Mutex<State>,
    calls: watch::Sender<usize>,
}

#[derive(Default)]
struct State {
    script: script::Script,
    max_bytes: Option<usize>,
    denies: bool,
    requests: Vec<Request>,
    accepted: Vec<Received>,
    n_requests: usize,
    ledger: Option<Ledger>,
    /// Bus, group and deduplication id of each event that a Custom Event Bus has accepted.
    event_ids: HashSet<(String, Option<String>, String)>,
    lookups: HashMap<String, Value>,
}

/// A callback that receives each request and its answer.
type Ledger = Box<dyn FnMut(&Request, &Answer) + Send>;

impl Endpoint {
    /// Starts an endpoint on a free port of the loopback interface, on the current tokio runtime.
    pub fn start() -> Self {
        let broker = Arc::new(Broker { state: Mutex::default(), calls: watch::Sender::new(0) });
        let socket = http::bind((Ipv4Addr::LOCALHOST, 0).into());
        let address = socket.local_addr().expect("a bound socket has an address");
        let port = Mutex::new(Some(Port::Open(server::start(socket, &broker))));
        Self { url: format!("http://{address}"), address, broker, port }
    }

    /// The value for `AWS_ENDPOINT_URL` and its relatives.
    pub fn url(&self) -> &str {
        &self.url
    }

    /// An SDK configuration for this endpoint. It ignores the environment.
    pub fn sdk_config(&self) -> SdkConfig {
        let credentials = Credentials::new("test", "test", None, None, "test");
        SdkConfig::builder()
            .behavior_version(BehaviorVersion::latest())
            .region(Region::from_static(REGION))
            .credentials_provider(SharedCredentialsProvider::new(credentials))
            .endpoint_url(&self.url)
            .build()
    }

    /// The URL of a queue of that name, which need not be created.
    pub fn queue_url(&self, name: &str) -> String {
        format!("{}/{ACCOUNT}/{name}", self.url)
    }

    /// The ARN of a topic of that name, which need not be created.
    pub fn topic_arn(&self, name: &str) -> String {
        format!("arn:aws:sns:{REGION}:{ACCOUNT}:{name}")
    }

    /// The ARN of a Custom Event Bus of that name, which need not be created.
    pub fn custom_bus_arn(&self, name: &str) -> String {
        format!("arn:aws:events:{REGION}:{ACCOUNT}:event-busv2/{name}/0123456789abcdefghijklmno")
    }

    /// Answers an operation that reads a Custom Event Bus, such as `DescribeEventBus`. By default
    /// these are denied.
    pub fn answer_lookup(&self, operation: &str, answer: Value) {
        self.state().lookups.insert(operation.to_owned(), answer);
    }

    /// Queues one answer for each of the next requests. A request that breaks a rule of AWS is
    /// refused, and doesn't use up an answer.
    pub fn answer_next(&self, answers: impl IntoIterator<Item = Answer>) {
        self.state().script.next.extend(answers);
    }

    /// Answers every later request with `rule`. It runs while the state is locked, so it must not
    /// call the endpoint.
    pub fn answer_always(&self, rule: impl Fn(&Request) -> Answer + Send + Sync + 'static) {
        let mut state = self.state();
        state.script.next.clear();
        state.script.rule = Arc::new(rule);
    }

    /// Denies every send request, as if the IAM permission were missing.
    pub fn deny(&self) {
        self.state().denies = true;
    }

    /// Passes later requests and their answers to `ledger` instead of recording them, which saves
    /// memory in large tests. It is called in order, before the sender gets the response, and must
    /// not call the endpoint.
    pub fn tell(&self, ledger: impl FnMut(&Request, &Answer) + Send + 'static) {
        self.state().ledger = Some(Box::new(ledger));
    }

    /// Limits the size of requests, like a queue created before August 2025.
    pub fn limit_bytes(&self, max_bytes: usize) {
        self.state().max_bytes = Some(max_bytes);
    }

    /// Closes the port and every connection. New connections are refused until [`up`](Self::up).
    pub async fn down(&self) {
        let Some(Port::Open(server)) = self.port().take() else { panic!("already down") };
        server.stop().await;
        *self.port() = Some(Port::Closed(http::bind(self.address)));
    }

    /// Opens the port again.
    pub fn up(&self) {
        let mut port = self.port();
        let Some(Port::Closed(socket)) = port.take() else { panic!("already up") };
        *port = Some(Port::Open(server::start(socket, &self.broker)));
    }

    /// Every request so far, in order of arrival, whatever was answered.
    pub fn requests(&self) -> Vec<Request> {
        self.state().requests.clone()
    }

    /// How many requests have arrived.
    pub fn calls(&self) -> usize {
        *self.broker.calls.borrow()
    }

    /// Waits until `count` requests have arrived and been recorded. Their responses may still be
    /// outstanding.
    pub async fn calls_reached(&self, count: usize) {
        let mut calls = self.broker.calls.subscribe();
        let reached = calls.wait_for(|calls| *calls >= count);
        let is_reached = matches!(tokio::time::timeout(TIMEOUT, reached).await, Ok(Ok(_)));
        assert!(is_reached, "{} of {count} requests arrived within {TIMEOUT:?}", self.calls());
    }

    /// Every entry so far, once for each time that it arrived.
    pub fn received(&self) -> Vec<Received> {
        self.state().requests.iter().flat_map(|request| request.entries.clone()).collect()
    }

    /// Every accepted entry, including duplicates and entries whose response was lost.
    pub fn accepted(&self) -> Vec<Received> {
        self.state().accepted.clone()
    }

    /// The bodies of the accepted entries in order.
    pub fn bodies(&self) -> Vec<String> {
        self.state().accepted.iter().map(|entry| entry.body.clone()).collect()
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.broker.state()
    }

    fn port(&self) -> MutexGuard<'_, Option<Port>> {
        self.port.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Broker {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records a request, chooses its answer and records the accepted entries, all before the
    /// sender gets a response.
    fn take(&self, mut request: Request) -> (Request, Answer) {
        let mut state = self.state();
        state.n_requests += 1;
        request.number = state.n_requests;
        for entry in &mut request.entries {
            entry.request_number = request.number;
            entry.broker_message_id = Uuid::new_v4().to_string();
        }
        let answer = if state.denies {
            rules::denial(request.protocol)
        } else {
            rules::refusal(&request, state.max_bytes)
                .unwrap_or_else(|| state.script.answer(&request))
        };
        if request.protocol == Protocol::Cbor {
            for entry in request.entries.iter_mut().filter(|entry| answer.accepts(&entry.id)) {
                let Some(id) = entry.deduplication_id.clone() else { continue };
                let key = (entry.target.clone(), entry.group_id.clone(), id);
                entry.is_deduplicated = !state.event_ids.insert(key);
            }
        }
        if let Some(ledger) = &mut state.ledger {
            ledger(&request, &answer);
        } else {
            let entries = request.entries.iter();
            let accepted = entries.filter(|entry| answer.accepts(&entry.id)).cloned();
            state.accepted.extend(accepted);
            state.requests.push(request.clone());
        }
        drop(state);
        self.calls.send_modify(|calls| *calls += 1);
        (request, answer)
    }
}
