//! A wrong clock in the function has no effect, because leases and retries use the database's
//! clock.

use std::time::Duration;

use outbox_tests::endpoint::{Answer, Endpoint};
use outbox_tests::{ClockShift, Database, Function, eventually};
use serde_json::json;

use crate::function::{MINUTE, set_up};
use crate::relay::claim::{claim_of, quota};

const TEN_MINUTES: i32 = 600;

/// How far the clock of a function's log lines is ahead of the database's.
async fn seconds_ahead(db: &Database, relay: &Function) -> f64 {
    let finished = async || relay.process.logged("run finished");
    let line = eventually("the run's log line", finished).await;
    let written = line["timestamp"].as_str().unwrap();
    let ahead =
        format!("SELECT extract(epoch FROM timestamptz '{written}' - clock_timestamp())::float8");
    db.value(&ahead).await
}

async fn a_run_with_its_clock_ahead_by(seconds: i32) {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    let held = db.pending(2).await;
    let claim = claim_of(&db.store(), &[quota("orders", 2)]).await;
    assert_eq!(claim.messages.len(), 2);
    db.run(&format!(
        "UPDATE outbox.message SET locked_until = now() - interval '1 second' WHERE id = {}",
        held[1]
    ))
    .await;
    let others = db.pending(3).await;
    db.run(&format!(
        "UPDATE outbox.message SET available_at = now() + interval '5 minutes' WHERE id = {}",
        others[0]
    ))
    .await;

    let shift = ClockShift::build().await;
    let mut command = set_up("relay", &db.url(), &endpoint);
    // The retry is due in 30 seconds to 5 minutes, which a shift of ten minutes would miss either
    // way.
    command.env("OUTBOX_BACKOFF_BASE_MS", "300000").env("OUTBOX_BACKOFF_MAX_MS", "300000");
    shift.shift(&mut command, seconds.into());
    let relay = Function::start(command).await;
    // The function compares Lambda's deadline with its own shifted clock.
    let time = MINUTE + Duration::from_secs(seconds.max(0).unsigned_abs().into());
    endpoint.answer_next([Answer::fail(["0"], "InternalError")]);
    let report = relay.invoke(&json!({}), time).await.unwrap();
    let off = seconds_ahead(&db, &relay).await - f64::from(seconds);
    assert!(off.abs() < 60.0, "the clock shift is wrong by {off} s");

    assert_eq!((&report["claimed"], &report["dispatched"]), (&json!(3), &json!(2)), "{report}");
    assert_eq!(db.status(held[0]).await, "claimed", "a live lease is not stolen");
    assert_eq!(db.status(others[0]).await, "pending", "nothing is sent early");
    assert_eq!(
        db.status(held[1]).await,
        "pending",
        "an expired lease is reclaimed; its first try failed"
    );
    let waits = format!(
        "SELECT available_at BETWEEN now() - interval '1 minute' AND now() + interval '5 minutes'
                         FROM outbox.message WHERE id = {}",
        held[1]
    );
    assert!(db.value::<bool>(&waits).await, "the retry is neither late nor early");
    let marked = "SELECT bool_and(dispatched_at BETWEEN created_at AND clock_timestamp())
                  FROM outbox.message WHERE dispatched_at IS NOT NULL";
    assert!(db.value::<bool>(marked).await);

    db.everything_is_due().await;
    assert_eq!(relay.invoke(&json!({}), time).await.unwrap()["dispatched"], 2);
    assert_eq!(db.status(held[0]).await, "claimed");
}

#[tokio::test]
async fn a_clock_ten_minutes_fast_steals_no_lease_and_sends_nothing_early() {
    a_run_with_its_clock_ahead_by(TEN_MINUTES).await;
}

#[tokio::test]
async fn a_clock_ten_minutes_slow_reclaims_an_expired_lease_at_once() {
    a_run_with_its_clock_ahead_by(-TEN_MINUTES).await;
}
