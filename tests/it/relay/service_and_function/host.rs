//! Drives a running relay. The service runs by itself, and the function needs an invocation for
//! each run.

use outbox_tests::{Function, Process, Queue, eventually};
use serde_json::{Value, json};

use crate::cli::service::Service;
use crate::function::MINUTE;

pub(super) enum Host {
    Service(Service),
    Function(Function),
}

impl Host {
    pub(super) fn process(&self) -> &Process {
        match self {
            Self::Service(service) => &service.process,
            Self::Function(function) => &function.process,
        }
    }

    pub(super) fn service(&self) -> &Service {
        let Self::Service(service) = self else { panic!("only the service has this behaviour") };
        service
    }

    pub(super) fn function(&self) -> &Function {
        let Self::Function(function) = self else { panic!("only the function has this behaviour") };
        function
    }

    /// Invokes the function as its timer does. The invocation may fail.
    pub(super) async fn tick(&self) {
        if let Self::Function(function) = self {
            _ = function.try_invoke(&json!({}), MINUTE).await;
        }
    }

    /// Invokes the function with these wakes, and returns its report.
    pub(super) async fn wake(&self, bodies: &[impl AsRef<str>]) -> Value {
        let records: Value = bodies
            .iter()
            .map(|it| json!({ "eventSource": "aws:sqs", "body": it.as_ref() }))
            .collect();
        self.function().invoke(&json!({ "Records": records }), MINUTE).await.unwrap()
    }

    /// Hands the queue's next wakes to the function, as Lambda does.
    pub(super) async fn deliver(&self, wakes: &Queue) {
        if let Self::Function(_) = self {
            let bodies = wakes.bodies().await;
            if !bodies.is_empty() {
                self.wake(&bodies).await;
            }
        }
    }

    pub(super) async fn run_until(&self, what: &str, is_done: impl AsyncFn() -> bool) {
        let run = || async {
            self.tick().await;
            assert!(!self.process().has_ended(), "the relay ended");
            is_done().await.then_some(())
        };
        eventually(what, run).await;
    }

    /// Expects a run to fail in the way that raises the host's alarm. Returns the error's text.
    pub(super) async fn failed_run(&self) -> String {
        match self {
            Self::Service(service) => {
                service.exceeds("outbox_failed_runs_total", 0).await;
                assert_eq!(service.status("/livez").await, 200);
                service.logs("run failed, retrying").await["error"].to_string()
            }
            Self::Function(function) => {
                function.invoke(&json!({}), MINUTE).await.unwrap_err()["errorMessage"].to_string()
            }
        }
    }

    /// Expects the service to exit with this code, or an invocation to fail with this type. Returns
    /// the error's text.
    pub(super) async fn gives_up(&self, exit_code: i32, error_type: &str) -> String {
        match self {
            Self::Service(service) => {
                let ended = service.process.ended().await;
                assert_eq!(ended.code, Some(exit_code));
                ended.output
            }
            Self::Function(function) => {
                let error = function.invoke(&json!({}), MINUTE).await.unwrap_err();
                assert_eq!(error["errorType"], error_type);
                error["errorMessage"].to_string()
            }
        }
    }

    /// Stops the relay, and checks that no run and no source has failed.
    pub(super) async fn stop_without_failures(&self) {
        let output = self.stop().await;
        assert!(!output.contains("run failed") && !output.contains("source failed"));
    }

    /// Stops the relay, and returns all its output.
    pub(super) async fn stop(&self) -> String {
        self.process().terminate();
        let ended = self.process().ended().await;
        assert_eq!(ended.code, Some(0));
        ended.output
    }
}

impl Drop for Host {
    #[expect(clippy::print_stderr, reason = "a failed test shows the end of the relay's log")]
    fn drop(&mut self) {
        if std::thread::panicking() {
            let output = self.process().output();
            let lines: Vec<_> = output.lines().collect();
            eprintln!("{}", lines[lines.len().saturating_sub(20)..].join("\n"));
        }
    }
}
