//! A scripted Lambda runtime. It starts a function as a child process, and serves it the Runtime
//! API.
//!
//! ```text
//! let function = Function::start(program("relay")).await;     // returns when the function waits for its first event
//! let report = function.invoke(&json!({}), MINUTE).await;     // Ok(answer) or Err(error)
//! function.process.freeze();                                  // between invocations, as Lambda does
//! ```
//!
//! As on Lambda, a function handles one event at a time. If it misses the deadline, the test fails.

mod api;
mod throttle;

use std::net::Ipv4Addr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use serde_json::Value;
use tokio::process::Command;
use uuid::Uuid;

use crate::http::{self, Server};
use crate::program::{Ended, Process};
pub(crate) use api::Api;
use api::read;
use throttle::Throttle;

/// Lambda's limit on the time until a function requests its first event.
const INIT: Duration = Duration::from_secs(10);

/// The variable with the function's memory size in MiB. A test may set it.
const MEMORY: &str = "AWS_LAMBDA_FUNCTION_MEMORY_SIZE";

/// A running function and its Runtime API. It is killed when dropped.
pub struct Function {
    /// Its process, to be frozen, thawed or ended.
    pub process: Process,
    pub(crate) api: Arc<Api>,
    memory_mb: u32,
    _server: Server,
}

impl Function {
    /// Starts it and waits until it asks for its first event.
    ///
    /// # Panics
    /// If it ends instead, or takes too long for Lambda.
    pub async fn start(program: Command) -> Self {
        let function = Self::spawn(program);
        tokio::select! {
            () = function.api.polled() => function,
            ended = function.process.ended_at_last() => panic!("it ended during init: {ended:?}"),
            () = tokio::time::sleep(INIT) => {
                panic!("init took longer than {INIT:?}: {}", function.process.output())
            }
        }
    }

    /// Starts a function that should refuse its settings, and waits until it has ended.
    ///
    /// # Panics
    /// If it asks for an event.
    pub async fn refused(program: Command) -> Ended {
        let function = Self::spawn(program);
        tokio::select! {
            () = function.api.polled() => panic!("it started: {}", function.process.output()),
            ended = function.process.ended() => ended,
        }
    }

    fn spawn(mut program: Command) -> Self {
        let api = Arc::new(Api::default());
        let socket = http::bind((Ipv4Addr::LOCALHOST, 0).into());
        let address = socket.local_addr().expect("a bound socket has an address").to_string();
        let server = api::start(socket, &api);
        let name = Path::new(program.as_std().get_program()).file_name().unwrap().to_owned();
        let container = Uuid::new_v4().simple();
        let memory = program.as_std().get_envs().find(|(name, _)| *name == MEMORY);
        let memory_mb = memory.and_then(|(_, it)| it?.to_str()?.parse().ok()).unwrap_or(256);
        program.env("AWS_LAMBDA_FUNCTION_NAME", name).envs([
            (MEMORY, u32::to_string(&memory_mb)),
            ("AWS_LAMBDA_RUNTIME_API", address),
            ("AWS_LAMBDA_FUNCTION_VERSION", "$LATEST".to_owned()),
            ("AWS_LAMBDA_LOG_GROUP_NAME", "/aws/lambda/test".to_owned()),
            ("AWS_LAMBDA_LOG_STREAM_NAME", format!("2026/11/30/[$LATEST]{container}")),
            ("AWS_LAMBDA_INITIALIZATION_TYPE", "on-demand".to_owned()),
        ]);
        Self { process: Process::start(program), api, memory_mb, _server: server }
    }

    /// Invokes the function with a deadline `time` from now. Returns its response, or the error
    /// that it reports.
    ///
    /// # Panics
    /// If it ends, or if the deadline passes without an answer.
    ///
    /// # Cancellation
    /// Dropping the future doesn't cancel the invocation.
    pub async fn invoke(&self, event: &Value, time: Duration) -> Result<Value, Value> {
        let answer = self.try_invoke(event, time).await;
        answer.unwrap_or_else(|| panic!("no answer within {time:?}: {}", self.process.output()))
    }

    /// Like [`Self::invoke`], through an alias.
    pub async fn invoke_alias(&self, alias: &str, event: &Value) -> Result<Value, Value> {
        let time = Duration::from_mins(1);
        let answer = tokio::time::timeout(time, self.api.invoke(Some(alias), event, time)).await;
        let answer = answer.unwrap_or_else(|_| panic!("no answer: {}", self.process.output()));
        answer.as_ref().map(read).map_err(read)
    }

    /// Like [`Self::invoke`], but returns `None` if the function ends or misses the deadline.
    ///
    /// # Cancellation
    /// Dropping the future doesn't cancel the invocation.
    pub async fn try_invoke(&self, event: &Value, time: Duration) -> Option<Result<Value, Value>> {
        tokio::select! {
            answer = self.api.invoke(None, event, time) => Some(answer.as_ref().map(read).map_err(read)),
            _ = self.process.ended_at_last() => None,
            () = tokio::time::sleep(time) => None,
        }
    }

    /// Like [`Self::try_invoke`], with the CPU share that Lambda gives this memory size. The
    /// function is thawed for the event, and frozen when it requests the next.
    pub async fn invoke_throttled(
        &self,
        event: &Value,
        time: Duration,
    ) -> Option<Result<Value, Value>> {
        let _throttle = Throttle::start(self.process.id(), self.memory_mb);
        let answer = self.try_invoke(event, time).await?;
        tokio::time::timeout(time, self.api.polled()).await.ok()?;
        Some(answer)
    }
}
