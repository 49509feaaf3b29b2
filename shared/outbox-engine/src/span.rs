//! The spans of a run, exported only with a function's feature `otel`. The publisher makes the
//! spans of requests.

use outbox::ClaimToken;
use outbox::telemetry::attribute;
use outbox_store::Claim;
use tracing::field::{Empty, display};
use tracing::{Instrument, Span, info_span};

use crate::store::StoreResult;

pub(crate) fn run() -> Span {
    info_span!("outbox run", otel.status_code = Empty, { attribute::ERROR_TYPE } = Empty)
}

/// One statement that leases messages.
pub(crate) fn claim() -> Span {
    info_span!(
        "outbox claim",
        otel.status_code = Empty,
        { attribute::MESSAGE_COUNT } = Empty,
        { attribute::CLAIM_TOKEN } = Empty,
        { attribute::ERROR_TYPE } = Empty,
    )
}

pub(crate) fn record_claim(span: &Span, claim: &Claim) {
    span.record(attribute::MESSAGE_COUNT, signed(claim.messages.len()))
        .record(attribute::CLAIM_TOKEN, display(claim.token.as_uuid()));
}

pub(crate) fn mark(token: ClaimToken, n_messages: usize) -> Span {
    info_span!(
        "outbox mark",
        otel.status_code = Empty,
        { attribute::MESSAGE_COUNT } = signed(n_messages),
        { attribute::CLAIM_TOKEN } = %token.as_uuid(),
        { attribute::ERROR_TYPE } = Empty,
    )
}

/// The bridge to OpenTelemetry would export an unsigned number as a string.
fn signed(n: usize) -> i64 {
    i64::try_from(n).unwrap_or(i64::MAX)
}

/// Runs the query in the span, and records its error there.
pub(crate) async fn traced<T>(
    span: Span,
    query: impl Future<Output = StoreResult<T>>,
) -> StoreResult<T> {
    query.instrument(span.clone()).await.inspect_err(|error| record_error(&span, error))
}

pub(crate) fn record_error(span: &Span, error: &outbox_store::Error) {
    span.record(attribute::ERROR_TYPE, error.code()).record("otel.status_code", "ERROR");
}
