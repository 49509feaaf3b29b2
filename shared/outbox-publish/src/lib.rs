//! Sends one batch request to SQS, SNS or an event bus, and reports each entry's outcome.
//!
//! The crate sends what [`outbox`] has prepared. It decides nothing about a message, knows no
//! database, and remembers only which buses exist. It returns no errors: a failure of an entry or
//! of the whole request is the [`Outcome`] of the entries that it concerns.
//!
//! ```text
//! AwsPublisher::publish          aws.rs            which service, and what if the request is refused
//!   -> span::of                  span.rs           the span of the call, if spans are exported
//!   -> sqs::send, sns::send      sqs.rs, sns.rs    entries to the wire, one call
//!        to                      address.rs        the queue's own region or VPC endpoint
//!   -> Buses::send               bus.rs            the same for a Classic bus
//!   -> custom_bus::send          custom_bus.rs     the same for a Custom Event Bus
//!   -> EntryOutcomes             answer.rs         the answer's two lists to one outcome per entry
//!   -> RequestError              request_error.rs  no answer, or a refusal of the whole request
//!        both use                classify.rs       error code to failure class, text to bounded text
//!                                codes.rs          the table of codes
//!   -> without_echoes            echo.rs           removes quotes of messages from error texts
//! AwsPublisher::store            store.rs          a large body to S3, before its message is sent
//! ```
//!
//! Two methods send no message. [`AwsPublisher::examine`] (inspect.rs) reads a target's properties,
//! and [`AwsPublisher::check_send_permission`] tests the permission to send.

mod address;
mod answer;
mod aws;
mod bus;
mod classify;
mod codes;
mod custom_bus;
mod echo;
mod inspect;
mod request_error;
mod retries;
mod run_trace;
mod send_permission;
mod sns;
mod span;
mod sqs;
pub mod stack;
mod store;

use std::future::Future;

use outbox::{ClaimCheck, Destination, Entry, Failure, Outcome, StoredBody};

pub use aws::AwsPublisher;
pub use codes::CODES;
pub use inspect::{Keeping, Properties};
pub use outbox_s3::{Kept, Lifecycle};
pub use retries::watch_retries;

/// Sends batch requests to queues, topics and event buses.
pub trait Publish: Send + Sync {
    /// Sends these entries in one request. A [`Packer`](outbox::Packer) keeps them within the
    /// limits. Returns exactly one outcome per entry, in the same order.
    ///
    /// It does not fail as a whole and does not panic. An empty request makes no call.
    ///
    /// # Duplicates
    /// A failed entry may still have been accepted. A timeout or a lost connection leaves that
    /// open, and the SDK's second attempt may fail after its first succeeded. Every attempt has the
    /// same message id, and on FIFO the same deduplication id, so duplicates can be dropped.
    ///
    /// # Cancellation
    /// If the future is dropped after its first poll, the request may be unsent or fully accepted.
    /// The caller must treat each entry as [`Unknown`](outbox::FailureClass::Unknown).
    fn publish(
        &self,
        destination: &Destination,
        request: &[Entry],
    ) -> impl Future<Output = Vec<Outcome>> + Send;

    /// Uploads a body to S3, so that the entry that points to it may be sent. Repeating the call
    /// writes the same object.
    ///
    /// # Errors
    /// The upload failed, or its result is unknown. That is never the message's fault.
    ///
    /// # Cancellation
    /// A dropped future leaves the object written as a whole, or not at all.
    fn store(
        &self,
        claim_check: &ClaimCheck,
        body: StoredBody,
    ) -> impl Future<Output = Result<(), Failure>> + Send;
}
