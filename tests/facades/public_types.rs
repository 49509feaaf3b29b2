//! Programs build and match these types exhaustively. A field or variant that breaks this file
//! breaks them too.

use outbox::FailureClass::{self, DestinationFault, Permanent, Throttled, Transient, Unknown};
use outbox_admin::{Facts, Operation, Preview, Redriven};
use outbox_lambda::RunMetrics;
use outbox_relay::RunReport;
use outbox_store::{DestinationStatus, Done, Role, Selection};
use uuid::Uuid;

#[test]
fn exhaustive_enums_have_no_new_variants() {
    let _ = |(Role::Relay | Role::Purge | Role::Admin | Role::Producer): Role| ();
    let _ = |(Permanent | Transient | Throttled | DestinationFault | Unknown): FailureClass| ();
}

#[test]
fn exhaustive_structs_have_no_new_fields() {
    let _ = Selection {
        ids: None,
        destination: None,
        code: None,
        message_group: None,
        dead_before: None,
        dead_after: None,
    };
    let _ = Operation {
        ids: vec![7],
        destination: None,
        code: None,
        message_group: None,
        dead_before: None,
        dead_after: None,
        all: false,
        rate: None,
        new_dedup_id: false,
        dry_run: true,
        reason: String::new(),
    };
    let _ = RunMetrics {
        claimed: 0,
        published: 0,
        retried: 0,
        dead: 0,
        lease_lost: 0,
        released: 0,
        oldest_due_seconds: None,
        held_groups: None,
        open_breakers: None,
        destinations: Vec::new(),
    };
    let _ = RunReport {
        claimed: 0,
        dispatched: 0,
        retried: 0,
        dead: 0,
        fenced: 0,
        released: 0,
        drained: true,
        oldest_due_seconds: None,
        duration_ms: 0,
        destinations: Vec::new(),
    };
    let _ = |backlog| DestinationStatus {
        backlog,
        is_bounded: false,
        age_is_bounded: false,
        oldest_waiting_seconds: 0.0,
        held_group: None,
        dead_letters: Vec::new(),
    };
    let _ = Done { operation: Uuid::nil(), n_messages: 0, n_skipped: None };
    let _ = Redriven { redriven: 0, skipped: None, operation: Uuid::nil() };
    let _ = Preview { matched: 0, dead_letters: Vec::new() };
    let _ = |last_runs, database| Facts {
        destinations: Vec::new(),
        pauses: Vec::new(),
        breakers: Vec::new(),
        last_runs,
        database,
    };
}
