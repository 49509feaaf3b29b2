//! Shows the caller whether a request was sent again. The SDK's own retries would otherwise hide
//! most throttling.

use std::cell::Cell;

use aws_smithy_runtime_api::box_error::BoxError;
use aws_smithy_runtime_api::client::interceptors::context::BeforeTransmitInterceptorContextRef;
use aws_smithy_runtime_api::client::interceptors::{Intercept, dyn_dispatch_hint};
use aws_smithy_runtime_api::client::retries::RequestAttempts;
use aws_smithy_runtime_api::client::runtime_components::RuntimeComponents;
use aws_smithy_types::config_bag::ConfigBag;

tokio::task_local! {
    static WAS_RETRIED: Cell<bool>;
}

/// Runs `call`, and also returns whether an [`AwsPublisher`](crate::AwsPublisher) sent a request
/// again during it.
pub async fn watch_retries<T>(call: impl Future<Output = T>) -> (T, bool) {
    WAS_RETRIED.scope(Cell::new(false), async { (call.await, WAS_RETRIED.with(Cell::get)) }).await
}

/// Does nothing outside [`watch_retries`].
pub(crate) fn note_retry() {
    _ = WAS_RETRIED.try_with(|it| it.set(true));
}

/// Notes the SDK's retries.
#[derive(Debug)]
pub(crate) struct NoteRetries;

#[dyn_dispatch_hint]
impl Intercept for NoteRetries {
    fn name(&self) -> &'static str {
        "NoteRetries"
    }

    fn read_before_attempt(
        &self,
        _: &BeforeTransmitInterceptorContextRef<'_>,
        _: &RuntimeComponents,
        config: &mut ConfigBag,
    ) -> Result<(), BoxError> {
        if config.load::<RequestAttempts>().is_some_and(|it| it.attempts() > 1) {
            note_retry();
        }
        Ok(())
    }
}
