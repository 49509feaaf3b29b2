//! Keeps the trace of the relay's own run off the messages.
//!
//! In Lambda the SDK adds the header `X-Amzn-Trace-Id` to every request. SQS and SNS put it on each
//! message that has no trace header of its own: the consumers of a whole batch would join the
//! relay's trace, and follow its decision to sample or not.

use aws_smithy_runtime_api::box_error::BoxError;
use aws_smithy_runtime_api::client::interceptors::context::BeforeTransmitInterceptorContextMut;
use aws_smithy_runtime_api::client::interceptors::{Intercept, dyn_dispatch_hint};
use aws_smithy_runtime_api::client::runtime_components::RuntimeComponents;
use aws_smithy_types::config_bag::ConfigBag;

/// Removes that header. The SDK runs it after its own interceptors.
#[derive(Debug)]
pub(crate) struct WithoutRunTrace;

#[dyn_dispatch_hint]
impl Intercept for WithoutRunTrace {
    fn name(&self) -> &'static str {
        "WithoutRunTrace"
    }

    fn modify_before_signing(
        &self,
        context: &mut BeforeTransmitInterceptorContextMut<'_>,
        _: &RuntimeComponents,
        _: &mut ConfigBag,
    ) -> Result<(), BoxError> {
        context.request_mut().headers_mut().remove("x-amzn-trace-id");
        Ok(())
    }
}
