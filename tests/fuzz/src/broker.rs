//! The real SQS and SNS clients, with a fake HTTP connector that returns fuzzed responses.

use std::collections::VecDeque;
use std::fmt;
use std::future::Future;
use std::sync::{Arc, Mutex};

use aws_config::{BehaviorVersion, Region, SdkConfig};
use aws_credential_types::Credentials;
use aws_credential_types::provider::SharedCredentialsProvider;
use aws_smithy_runtime_api::client::http::{
    HttpConnector, HttpConnectorFuture, SharedHttpConnector, http_client_fn,
};
use aws_smithy_runtime_api::client::orchestrator::{HttpRequest, HttpResponse};
use aws_smithy_runtime_api::client::result::ConnectorError;
use aws_smithy_types::body::SdkBody;
use outbox::{Destination, Entry, Outcome};
use outbox_publish::{AwsPublisher, Publish};

/// The result of a request.
#[derive(Clone, Debug)]
pub enum Reply {
    /// An HTTP response.
    Http {
        /// From 100 to 999.
        status: u16,
        /// SQS's header `x-amzn-query-error`, with the error code of the query protocol.
        query_error: Option<String>,
        /// Arbitrary bytes.
        body: Vec<u8>,
    },
    /// The connection is reset.
    Lost,
    /// No response ever arrives.
    Silence,
}

/// A request and its reply.
#[derive(Clone, Debug)]
pub struct Call {
    /// The request's body.
    pub body: String,
    /// Its reply.
    pub reply: Reply,
}

/// A publisher whose requests get scripted replies in order. The last reply repeats.
pub struct Broker {
    publisher: AwsPublisher,
    runtime: tokio::runtime::Runtime,
    wire: Wire,
}

#[derive(Clone, Default)]
struct Wire(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    replies: VecDeque<Reply>,
    calls: Vec<Call>,
}

impl Default for Broker {
    fn default() -> Self {
        Self::new()
    }
}

impl Broker {
    /// Uses a paused clock, so that the SDK's backoff and timeouts take no real time.
    pub fn new() -> Self {
        let wire = Wire::default();
        let connector = SharedHttpConnector::new(wire.clone());
        let credentials = Credentials::new("test", "test", None, None, "test");
        let config = SdkConfig::builder()
            .behavior_version(BehaviorVersion::latest())
            .region(Region::from_static("us-east-1"))
            .credentials_provider(SharedCredentialsProvider::new(credentials))
            .http_client(http_client_fn(move |_, _| connector.clone()))
            .build();
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_time()
            .start_paused(true)
            .build()
            .unwrap();
        Self { publisher: AwsPublisher::new(&config), runtime, wire }
    }

    /// Publishes the entries, and returns their outcomes and the requests that were made.
    pub fn publish(
        &self,
        destination: &Destination,
        request: &[Entry],
        replies: Vec<Reply>,
    ) -> (Vec<Outcome>, Vec<Call>) {
        *self.wire.0.lock().unwrap() = State { replies: replies.into(), calls: Vec::new() };
        let outcomes = self.run(self.publisher.publish(destination, request));
        (outcomes, std::mem::take(&mut self.wire.0.lock().unwrap().calls))
    }

    fn run<T>(&self, future: impl Future<Output = T>) -> T {
        self.runtime.block_on(future)
    }
}

impl HttpConnector for Wire {
    fn call(&self, request: HttpRequest) -> HttpConnectorFuture {
        let body = String::from_utf8_lossy(request.body().bytes().unwrap_or_default()).into_owned();
        let mut state = self.0.lock().unwrap();
        let reply = if state.replies.len() > 1 {
            state.replies.pop_front().unwrap()
        } else {
            state.replies.front().cloned().unwrap_or(Reply::Silence)
        };
        state.calls.push(Call { body, reply: reply.clone() });
        match reply {
            Reply::Http { status, query_error, body } => {
                let status = status.try_into().expect("the fuzzed status is valid");
                let mut answer = HttpResponse::new(status, SdkBody::from(body));
                if let Some(error) = query_error {
                    // Skip an invalid header value, which couldn't arrive over HTTP either.
                    _ = answer.headers_mut().try_append("x-amzn-query-error", error);
                }
                HttpConnectorFuture::ready(Ok(answer))
            }
            Reply::Lost => {
                let error = std::io::Error::from(std::io::ErrorKind::ConnectionReset);
                HttpConnectorFuture::ready(Err(ConnectorError::io(error.into())))
            }
            Reply::Silence => HttpConnectorFuture::new(std::future::pending()),
        }
    }
}

impl fmt::Debug for Wire {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Wire").finish_non_exhaustive()
    }
}
