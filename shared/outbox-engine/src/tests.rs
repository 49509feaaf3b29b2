//! Tests of the engine's decisions, and of whole runs in paused time (`rig.rs`). `tests/it` runs it
//! on a real Postgres.

mod bad_messages;
mod bookmark;
mod breaker;
mod bucket;
mod claims;
mod database_trouble;
mod doorbell;
mod expiry;
mod fairness;
mod held_groups;
mod large_messages;
mod logs;
mod marks;
mod memory_doorbell;
mod memory_store;
mod outage;
mod overtaken;
mod pace;
mod queue;
mod replicas;
mod report;
mod rig;
mod rounds;
mod runs;
mod suspects;
mod targets;
mod timing;

use std::time::Duration;

use outbox::{ClaimToken, Destination, Failure, FailureClass, Message, Outcome, Scope, Target};
use outbox_store::{Breaker, DueDestination};
use tokio::time::Instant;
use uuid::Uuid;

use crate::destinations::RunDestinations;
use crate::room::Room;

const SECOND: Duration = Duration::from_secs(1);

fn token() -> ClaimToken {
    ClaimToken::new(Uuid::nil())
}

fn room() -> Room {
    Room::new(&outbox::RunPolicy::default())
}

fn destination(name: &str) -> Destination {
    let target = Target::parse("arn:aws:sqs:eu-west-1:1:q").unwrap();
    Destination { ordered_groups: true, ..Destination::new(name, target) }
}

fn due(destination: &str) -> DueDestination {
    DueDestination {
        destination: destination.into(),
        oldest_due_seconds: 1.0,
        first_fresh_id: Some(1),
        has_ungrouped: true,
        has_groups: false,
        has_suspects: false,
        held_groups: 0,
        paused: false,
        failed_requests: 0,
        breaker: Breaker::Closed,
    }
}

fn scan(states: &mut RunDestinations, due: &[DueDestination]) {
    let known = due.iter().map(|due| destination(&due.destination)).collect();
    states.on_scan(due, &known, Instant::now());
}

fn scanned(due: &[DueDestination]) -> RunDestinations {
    let mut states = RunDestinations::default();
    scan(&mut states, due);
    states
}

/// A message for the destination `a`.
fn message(id: i64, group: Option<&str>) -> Message {
    Message {
        id,
        message_id: Uuid::from_u128(id.unsigned_abs().into()),
        row_message_id: Uuid::from_u128(id.unsigned_abs().into()),
        destination: "a".into(),
        message_type: "t".into(),
        message_group: group.map(str::to_owned),
        payload: "{}".into(),
        content_type: "application/json".into(),
        headers: "{}".into(),
        correlation_id: None,
        traceparent: None,
        tracestate: None,
        created_at: None,
        attempts: 1,
        lost_claims: 0,
        was_alone: false,
        has_failed: false,
    }
}

fn accepted() -> Outcome {
    Outcome::Accepted { broker_message_id: "b".into() }
}

fn failure(class: FailureClass) -> Failure {
    Failure { class, scope: Scope::Entry, code: "Code".into(), detail: String::new() }
}

fn failed(class: FailureClass) -> Outcome {
    Outcome::Failed(failure(class))
}
