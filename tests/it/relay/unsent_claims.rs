//! A run releases the messages that it claimed but didn't send. They keep their order, and the
//! attempt doesn't count.

use std::time::Duration;

use outbox::{NewMessage, RunPolicy};
use outbox_engine::{Error, RunReport};
use outbox_tests::endpoint::{Answer, Endpoint};
use outbox_tests::{
    Database, Limit, destinations, late_retries, queue_at, relay, with_enough_time,
};
use tokio_util::sync::CancellationToken;

/// Runs a relay that sends to the endpoint's queue `orders`.
async fn run(db: &Database, endpoint: &Endpoint, policy: RunPolicy) -> Result<RunReport, Error> {
    let to = destinations([queue_at("orders", &endpoint.queue_url("orders"))]);
    relay(db, &endpoint.sdk_config(), to, policy).run(None, &CancellationToken::new()).await
}

/// Counts the messages with no attempt, lease or retry time.
async fn untouched(db: &Database) -> i64 {
    let untouched = "SELECT count(*) FROM outbox.message
                     WHERE attempts = 0 AND locked_until IS NULL AND available_at IS NULL";
    db.value(untouched).await
}

/// The group's second message is empty. The later ones are released, and claimed again once it is
/// marked dead.
#[tokio::test]
async fn messages_behind_an_invalid_one_are_sent_in_order_after_it_is_dead() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    let bodies = ["first", "", "third", "fourth"];
    let messages = bodies.map(|body| NewMessage::new("orders", "t", body).in_group("g"));
    let ids = db.insert_raw(messages).await;
    let report = run(&db, &endpoint, RunPolicy::default()).await.unwrap();

    assert_eq!((report.claimed, report.dispatched), (6, 3), "the followers were claimed twice");
    assert_eq!((report.dead, report.released, report.drained), (1, 2, true));
    assert_eq!(endpoint.bodies(), ["first", "third", "fourth"]);
    assert_eq!(db.status(ids[1]).await, "dead");
    let attempts = "SELECT array_agg(attempts ORDER BY id) FROM outbox.message";
    assert_eq!(db.value::<Vec<i32>>(attempts).await, [1; 4]);
}

/// The next batch is claimed while one is being sent. If a mark fails permanently, the run ends,
/// and unsent messages must not stay leased.
#[tokio::test]
async fn a_prefetched_claim_is_released_when_the_previous_mark_fails() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    db.pending(400).await;
    db.refuse("NEW.dispatched_at IS NOT NULL", "42501").await;
    let policy = RunPolicy { batch_size: 20, concurrency: 1, ..RunPolicy::default() };
    let error = run(&db, &endpoint, policy.clone()).await.unwrap_err();

    assert!(matches!(error, Error::Mark { .. }), "{error}");
    let n_sent = i64::try_from(endpoint.accepted().len()).unwrap();
    assert!(n_sent < 400, "{n_sent}");
    assert_eq!((db.count("claimed").await, untouched(&db).await), (n_sent, 400 - n_sent));
    db.refuse_nothing().await;
    let n_left = run(&db, &endpoint, policy).await.unwrap().dispatched;
    assert_eq!(i64::try_from(n_left).unwrap(), 400 - n_sent);
}

/// The outcome of the request is unknown, so its messages are retried. Unsent ones are released.
/// The end of a lease is reserved for the mark, so a busy machine may need a longer lease.
#[tokio::test]
async fn a_request_that_outlasts_the_lease_times_out_and_uses_up_no_attempt() {
    with_enough_time(Duration::from_secs(1), time_out_a_request).await;
}

async fn time_out_a_request(lease: Duration) -> Limit {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    db.pending(20).await;
    endpoint.answer_next([Answer::Hang]);
    let policy = RunPolicy { concurrency: 1, lease, ..late_retries() };
    let report = match run(&db, &endpoint, policy.clone()).await {
        Ok(report) => report,
        Err(Error::Mark { source: outbox_store::Error::Timeout(_), .. }) => return Limit::TooShort,
        Err(error) => panic!("{error}"),
    };
    if report.fenced > 0 {
        // The lease ended before the mark, and the next claim took its messages.
        return Limit::TooShort;
    }
    assert_eq!((report.retried, report.dispatched, report.dead), (10, 10, 0), "{report:?}");
    assert!(report.released >= 10, "{report:?}");
    let waiting =
        "SELECT DISTINCT format('%s|%s|%s|%s', last_error_code, attempts, locked_until IS NULL,
                                          available_at > now())
                   FROM outbox.message WHERE dispatched_at IS NULL";
    assert_eq!(db.value::<String>(waiting).await, "timeout|0|t|t");

    db.everything_is_due().await;
    let report = run(&db, &endpoint, RunPolicy::default()).await.unwrap();
    assert_eq!((report.dispatched, db.count("dispatched").await), (10, 20));
    Limit::LongEnough
}

/// Three failed requests in a row open the breaker.
#[tokio::test]
async fn a_run_that_opens_a_breaker_releases_the_rest_and_is_not_drained() {
    let db = Database::fresh().await;
    let endpoint = Endpoint::start();
    db.pending(50).await;
    let refusals = [(); 3].map(|()| Answer::error(403, "AccessDenied", "not yet"));
    endpoint.answer_next(refusals);
    let policy = RunPolicy { concurrency: 1, ..late_retries() };
    let report = run(&db, &endpoint, policy.clone()).await.unwrap();

    assert_eq!((report.retried, report.released, report.dispatched), (30, 20, 0));
    assert!(!report.drained);
    assert_eq!((endpoint.calls(), untouched(&db).await), (3, 20));
    db.everything_is_due().await;
    let report = run(&db, &endpoint, policy.clone()).await.unwrap();
    assert_eq!((report.claimed, report.drained), (0, false), "the breaker is open for all relays");

    db.run("UPDATE outbox.destination SET probe_at = now()").await;
    let report = run(&db, &endpoint, policy).await.unwrap();
    assert_eq!((report.dispatched, report.drained), (50, true), "a trial closes it");
    assert_eq!(endpoint.requests()[3].entries.len(), 1, "the trial has a single message");
}
