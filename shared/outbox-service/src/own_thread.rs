//! Work that must not wait for the relay.

use outbox_runtime::advice::Failure;
use tokio::runtime::Builder;

/// Runs it on a thread of its own, which ends with the process.
pub(crate) fn spawn(work: impl AsyncFnOnce() + Send + 'static) -> Result<(), Failure> {
    let runtime = Builder::new_current_thread().enable_all().build();
    let runtime =
        runtime.map_err(|error| Failure::problem(format!("cannot start a thread: {error}")))?;
    std::thread::spawn(move || runtime.block_on(work()));
    Ok(())
}
