//! Async cleanup at the end of a test, even a failed one.

use std::time::Duration;

/// Blocks on `work` for up to ten seconds. It needs a thread, because a tokio runtime can't block
/// from within.
pub(crate) fn wait_for(work: impl Future<Output = ()> + Send + 'static) {
    let working = std::thread::spawn(move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(async {
            let _ = tokio::time::timeout(Duration::from_secs(10), work).await;
        });
    });
    // A failed cleanup doesn't fail the test.
    let _ = working.join();
}
