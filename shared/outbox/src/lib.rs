//! The vocabulary of the outbox relay, and every decision it takes.
//!
//! This crate is pure: it has no I/O, async, clock or randomness. It decides whether a message can
//! be sent, what goes into one request, what a response means for a row, and how long a retry
//! waits. So all of that is tested without a database or a network.
//!
//! Read in the order of the modules: a [`Message`] is claimed, its [`Destination`] is looked up, it
//! becomes an [`Entry`] (or is found to have a [`Defect`]), a [`Packer`] hands entries out request
//! by request, and each [`Outcome`] is turned into a [`Mark`].
//!
//! # Where the rules are
//!
//! ```text
//! destination.rs                     a destination's options, and their defaults
//! destinations/given.rs              which values of those options are refused
//! destinations/given/conflicts.json  options that don't fit together; deployments follow it too
//! destinations/shared.rs             destinations that many sources share
//! entry.rs                           which attributes are left out to make room for headers
//! packer.rs                          one request of a group in flight
//! outcome.rs                         retry or dead, and whether a failure uses up an attempt
//! policy.rs                          the defaults, and how many failures open a circuit breaker
//! ```
//!
//! # What must stay true
//!
//! - Every release computes the same digest for the same settings of a relay.
//! - Consumers recognise the `CloudEvents` envelope by its fields, their order and its time format,
//!   so these must not change.

#![cfg_attr(test, allow(clippy::unwrap_used, reason = "a failed unwrap fails the test"))]

mod attribute;
mod backoff;
mod body_name;
mod bus;
mod bus_event;
mod bytes;
mod check;
mod claim_check;
mod cloud_event;
mod defect;
mod destination;
mod destinations;
mod duration;
mod entry;
mod envelope;
mod json;
mod limits;
mod message;
mod outcome;
mod packer;
mod policy;
mod s3_location;
mod shape;
mod target;
pub mod telemetry;
mod timestamp;
mod trace;
mod wire;

pub use attribute::{Attribute, AttributeType};
pub use backoff::Backoff;
pub use body_name::{BodyName, BodyTags};
pub use bus::Bus;
pub use claim_check::{ClaimCheck, ClaimCheckError, StoredBody};
pub use defect::Defect;
pub use destination::{Destination, OnDead};
pub use destinations::{DestinationError, Destinations};
pub use duration::ambiguous_duration;
pub use entry::{Entry, Rejected};
pub use envelope::{Envelope, Source, SourceError};
pub use json::json_problem;
pub use limits::MAX_ATTRIBUTES;
pub use message::{ClaimToken, Message, NewMessage};
pub use outcome::{
    AWS_FAULT_CODES, DeadReason, Failure, FailureClass, Mark, Outcome, RELAY_FAULT_CODES, Scope,
    blame_request, decide,
};
pub use packer::Packer;
pub use policy::{FAILURES_TO_OPEN, RunPolicy};
pub use s3_location::{S3Location, S3LocationError};
pub use shape::{Detail, SubjectFrom};
pub use target::{Target, TargetError};
pub use timestamp::Timestamp;
pub use trace::TraceContext;
pub use wire::{Wire, WireEvent};
