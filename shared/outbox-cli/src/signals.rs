//! Stopping on SIGTERM or SIGINT.

use std::process;

use outbox_ops::Failure;
use tokio::signal::unix::{SignalKind, signal};
use tokio_util::sync::CancellationToken;

use crate::exit::{self, Exit};

/// Cancelled by the first SIGTERM or SIGINT; the second ends the process at once.
pub(crate) fn stop_at_signal() -> Result<CancellationToken, Failure> {
    let cannot_listen = |error| Failure::problem(format!("cannot listen to signals: {error}"));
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
