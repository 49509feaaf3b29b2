//! Stopping on a signal.

use std::future::pending;
use std::process::{self, Command};
use std::sync::OnceLock;

use outbox_ops::Failure;
use tokio::signal::unix::{SignalKind, signal};
use tokio_util::sync::CancellationToken;

use crate::exit::{self, Exit};

/// Set once the operator has confirmed a change. The console never sets it.
static INTERRUPTION: OnceLock<CancellationToken> = OnceLock::new();

/// From now on, a signal ends [`interruption`] instead of the process, so that a change can say
/// what it has done.
pub(crate) fn catch_interruption() -> Result<(), Failure> {
    _ = INTERRUPTION.set(stop_at_signal()?);
    Ok(())
}

/// Waits for the signal of [`catch_interruption`].
pub(crate) async fn interruption() {
    match INTERRUPTION.get() {
        Some(signal) => signal.cancelled().await,
        None => pending().await,
    }
}

/// The failure to report if that signal has come.
pub(crate) fn check_interruption() -> Result<(), Failure> {
    if INTERRUPTION.get().is_some_and(CancellationToken::is_cancelled) {
        return Err(interrupted());
    }
    Ok(())
}

/// Drops the work at that signal.
pub(crate) async fn unless_interrupted<T>(
    work: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    tokio::select! {
        biased;
        () = interruption() => Err(interrupted()),
        done = work => done,
    }
}

fn interrupted() -> Failure {
    Failure::problem("interrupted")
}

/// Cancelled by the first SIGTERM or SIGINT; the second ends the process at once.
pub(crate) fn stop_at_signal() -> Result<CancellationToken, Failure> {
    let mut sigterm = signal(SignalKind::terminate()).map_err(cannot_listen)?;
    let mut sigint = signal(SignalKind::interrupt()).map_err(cannot_listen)?;
    let stop = CancellationToken::new();
    let stopping = stop.clone();
    tokio::spawn(async move {
        tokio::select! { _ = sigterm.recv() => {} _ = sigint.recv() => {} }
        tracing::info!("stopping after the requests in flight finish");
        stopping.cancel();
        tokio::select! { _ = sigterm.recv() => {} _ = sigint.recv() => {} }
        process::exit(Exit::Problem as i32);
    });
    Ok(stop)
}

/// Cancelled by SIGTERM, SIGINT or SIGHUP. More signals change nothing, so the caller must stop
/// soon.
pub(crate) fn stop_at_any_signal() -> Result<CancellationToken, Failure> {
    let hangup = is_ended_by_hangup().then(SignalKind::hangup);
    let stop = CancellationToken::new();
    for kind in [SignalKind::terminate(), SignalKind::interrupt()].into_iter().chain(hangup) {
        let mut signal = signal(kind).map_err(cannot_listen)?;
        let stop = stop.clone();
        tokio::spawn(async move {
            signal.recv().await;
            stop.cancel();
        });
    }
    Ok(stop)
}

/// `nohup` ignores SIGHUP, and a handler would undo that.
///
/// Safe Rust can't ask whether a signal is ignored. A child inherits that, so this sees whether a
/// shell survives the signal.
fn is_ended_by_hangup() -> bool {
    let shell = Command::new("/bin/sh").args(["-c", "kill -HUP $$"]).env_clear().output();
    !shell.is_ok_and(|shell| shell.status.success())
}

#[expect(clippy::needless_pass_by_value, reason = "it is passed to map_err")]
fn cannot_listen(error: std::io::Error) -> Failure {
    Failure::problem(format!("cannot listen to signals: {error}"))
}

/// Ends the process at SIGTERM or SIGINT. Linux drops signals that a container's first process
/// doesn't handle.
pub(crate) fn exit_at_signal() -> Result<(), Failure> {
    let stop = stop_at_signal()?;
    tokio::spawn(async move {
        stop.cancelled().await;
        if INTERRUPTION.get().is_none() {
            exit::report(&Failure::problem("stopped by a signal"));
            process::exit(Exit::Problem as i32);
        }
    });
    Ok(())
}
