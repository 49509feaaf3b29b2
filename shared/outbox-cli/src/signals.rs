//! Stopping on a signal.

use std::{fs, process};

use outbox_ops::Failure;
use tokio::signal::unix::{SignalKind, signal};
use tokio_util::sync::CancellationToken;

use crate::exit::{self, Exit};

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

/// Cancelled by SIGTERM, SIGINT or SIGHUP. More signals change nothing, so the caller must stop soon.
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

/// `nohup` ignores SIGHUP, and a handler would undo that. Only Linux shows which signals are ignored.
fn is_ended_by_hangup() -> bool {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let ignored = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    ignored
        .and_then(|mask| u128::from_str_radix(mask.trim(), 16).ok())
        .is_some_and(|mask| mask & 1 == 0)
}

#[expect(clippy::needless_pass_by_value, reason = "it is passed to map_err")]
fn cannot_listen(error: std::io::Error) -> Failure {
    Failure::problem(format!("cannot listen to signals: {error}"))
}

/// Ends the process at SIGTERM or SIGINT. Linux drops signals that a container's first process doesn't
/// handle.
pub(crate) fn exit_at_signal() -> Result<(), Failure> {
    let stop = stop_at_signal()?;
    tokio::spawn(async move {
        stop.cancelled().await;
        exit::report(&Failure::problem("stopped by a signal"));
        process::exit(Exit::Problem as i32);
    });
    Ok(())
}
