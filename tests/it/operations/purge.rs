//! Purge deletes dispatched messages past their retention, and nothing else.

use std::time::{Duration, Instant};

use outbox::{Mark, NewMessage, S3Location};
use outbox_ops::purge::{PurgeReport, Purger, Start};
use outbox_ops::{BEFORE_FIRST_ID, Failure};
use outbox_runtime::settings::{PurgeSettings, SourceRole};
use outbox_runtime::{Program, SdkConfig, Settings};
use outbox_sources::{Catalogue, UNNAMED};
use outbox_store::{Marks, TimeLimits};
use outbox_tests::{Database, Limit, eventually, with_enough_time};

use crate::database::statement;
use crate::relay::claim::{claim, claim_of, quota};

pub(crate) const WEEK: Duration = Duration::from_hours(168);

/// The deployed purge of one outbox, in the test's own process.
pub(crate) struct TestPurge {
    pub(crate) catalogue: Catalogue,
    pub(crate) settings: PurgeSettings,
    aws: Option<SdkConfig>,
}

/// Why a purge failed, and what it had done by then.
#[derive(Debug)]
pub(crate) struct Failed {
    pub(crate) report: PurgeReport,
    pub(crate) failure: Failure,
}

impl TestPurge {
    /// It keeps messages for a week, and has no archive.
    pub(crate) fn of(url: &str) -> Self {
        let vars = [("OUTBOX_DATABASE_URL", url), ("OUTBOX_RETENTION_HOURS", "168")];
        let settings = Settings::from_vars(Program::Purge, vars).unwrap();
        let catalogue = Catalogue::new(None, &settings, SourceRole::Admin).unwrap();
        let settings = PurgeSettings { batch_size: 2_000, ..settings.purge };
        Self { catalogue, settings, aws: None }
    }

    pub(crate) fn archiving(self, location: &S3Location, aws: SdkConfig) -> Self {
        let archive = Some(location.clone());
        let settings = PurgeSettings { archive, is_archive_given: true, ..self.settings };
        Self { settings, aws: Some(aws), ..self }
    }

    pub(crate) async fn run(&self) -> Result<PurgeReport, Failed> {
        self.run_within(TimeLimits::default()).await
    }

    pub(crate) async fn run_within(&self, limits: TimeLimits) -> Result<PurgeReport, Failed> {
        self.run_with(limits, |_, _| ()).await
    }

    async fn run_with(
        &self,
        limits: TimeLimits,
        progress: impl Fn(u64, u64),
    ) -> Result<PurgeReport, Failed> {
        let start = Start::Deployed { behind_after: 3 };
        let purger =
            Purger { settings: &self.settings, aws: self.aws.as_ref(), run_by: "test", start };
        let run = purger.run(&self.catalogue, limits, async |_, _| Ok(true), progress);
        let mut outcome = Box::pin(run).await;
        let report = outcome.report(UNNAMED);
        outcome
            .failures
            .remove(UNNAMED)
            .map_or(Ok(report), |failure| Err(Failed { report, failure }))
    }
}

/// Inserts five old messages: pending, claimed, dead, dispatched 8 days ago and dispatched an hour
/// ago. Returns the ids of the four that a purge must keep.
pub(crate) async fn one_to_purge_and_four_to_keep(db: &Database) -> [i64; 4] {
    let ids = db.pending(5).await;
    db.run("UPDATE outbox.message SET created_at = now() - interval '100 days'").await;
    for (id, set) in [
        (ids[1], "locked_until = now() + interval '1 minute', claim_token = gen_random_uuid()"),
        (ids[2], "dead_at = now() - interval '100 days', dead_reason = 'refused'"),
        (ids[3], "dispatched_at = now() - interval '8 days'"),
        (ids[4], "dispatched_at = now() - interval '1 hour'"),
    ] {
        db.run(&format!("UPDATE outbox.message SET {set} WHERE id = {id}")).await;
    }
    [ids[0], ids[1], ids[2], ids[4]]
}

/// Runs the statement `purge.sql` on the next rows. Returns how many it deleted and skipped, and the
/// last id that it read.
async fn batch(db: &Database, after: i64, n_rows: u32) -> (i64, i64, Option<i64>) {
    let arguments = format!("{}, {after}, {n_rows}, '{{}}'", WEEK.as_millis());
    let row = &statement::run(db, "purge", &arguments).await[0];
    (row.get("n_deleted"), row.get("n_left"), row.get("last_id"))
}

/// The ids of the remaining messages.
pub(crate) async fn left(db: &Database) -> Vec<i64> {
    db.value("SELECT array_agg(id ORDER BY id) FROM outbox.message").await
}

#[tokio::test]
async fn purge_deletes_dispatched_messages_past_retention_and_nothing_else() {
    let db = Database::fresh().await;
    let kept = one_to_purge_and_four_to_keep(&db).await;
    assert_eq!(run(&db).await.purged, 1);
    assert_eq!(run(&db).await.purged, 0);
    assert_eq!(left(&db).await, kept);
}

#[tokio::test]
async fn each_purge_batch_stops_at_its_size_limit_and_returns_the_id_to_continue_from() {
    let db = Database::fresh().await;
    let ids = db.pending(10).await;
    db.run("UPDATE outbox.message SET dispatched_at = now() - interval '30 days' WHERE id <> 3")
        .await;
    assert_eq!(batch(&db, BEFORE_FIRST_ID, 4).await, (3, 0, Some(ids[3])));
    assert_eq!(batch(&db, ids[3], 100).await, (6, 0, Some(ids[9])));
    assert_eq!(left(&db).await, [3]);
    assert_eq!(batch(&db, ids[9], 100).await, (0, 0, None));
}

/// Stopping early saves scanning the whole table each time. An old message with a higher id, from a
/// very long transaction, is purged later with its neighbours.
#[tokio::test]
async fn a_purge_stops_scanning_at_messages_younger_than_the_retention() {
    let db = Database::fresh().await;
    let ids = db.pending(20_500).await;
    db.run("UPDATE outbox.message SET dispatched_at = now()").await;
    db.run("UPDATE outbox.message SET created_at = now() - interval '30 days', dispatched_at = now() - interval '30 days' \
            WHERE id <= 2 OR id = 20500").await;
    assert_eq!(run(&db).await.purged, 2);
    assert_eq!(left(&db).await, ids[2..]);
    db.run(
        "UPDATE outbox.message SET created_at = created_at - interval '30 days', \
            dispatched_at = dispatched_at - interval '30 days'",
    )
    .await;
    assert_eq!(run(&db).await.purged, 20_498);
}

/// Future dates come from a producer with a wrong clock, or one that writes `created_at` itself.
#[tokio::test]
async fn messages_dated_in_the_future_do_not_stop_a_purge() {
    let db = Database::fresh().await;
    let ids = db.pending(301).await;
    db.run("UPDATE outbox.message SET created_at = now() + interval '10 years' WHERE id <= 300")
        .await;
    db.run(
        "UPDATE outbox.message SET created_at = now() - interval '9 days', \
            dispatched_at = now() - interval '8 days' WHERE id = 301",
    )
    .await;
    let report = run(&db).await;
    assert_eq!((report.purged, report.drained), (1, true));
    assert_eq!(left(&db).await, ids[..300]);
}

/// The first batch is too small to show that all later messages are young.
#[tokio::test]
async fn a_few_young_messages_with_low_ids_do_not_stop_a_purge() {
    let db = Database::fresh().await;
    let ids = db.pending(2_000).await;
    db.run(
        "UPDATE outbox.message SET created_at = now() - interval '9 days', \
            dispatched_at = now() - interval '8 days' WHERE id > 100",
    )
    .await;
    let report = run(&db).await;
    assert_eq!((report.purged, report.drained), (1_900, true));
    assert_eq!(left(&db).await, ids[..100]);
}

/// After a month-long outage, old pending messages come before the dispatched ones.
#[tokio::test]
async fn a_purge_scans_past_messages_that_it_must_keep() {
    let db = Database::fresh().await;
    let ids = db.pending(1_000).await;
    db.run("UPDATE outbox.message SET created_at = now() - interval '30 days'").await;
    db.run("UPDATE outbox.message SET dispatched_at = now() - interval '30 days' WHERE id > 990")
        .await;
    let report = run(&db).await;
    assert_eq!((report.purged, report.drained), (10, true));
    assert_eq!(left(&db).await, ids[..990]);
}

/// Rows of a parent and a child table can have the same `ctid`.
#[tokio::test]
async fn a_purge_leaves_the_pending_rows_of_an_inheriting_table_alone() {
    let db = Database::fresh().await;
    db.pending(3).await;
    db.run("UPDATE outbox.message SET dispatched_at = now() - interval '30 days'").await;
    db.run(
        "CREATE TABLE public.further () INHERITS (outbox.message);
         INSERT INTO public.further (id, message_id, destination, message_type, payload)
         SELECT 100 + n, gen_random_uuid(), 'orders', 't', 'p' FROM generate_series(1, 3) AS n",
    )
    .await;
    assert_eq!(run(&db).await.purged, 3);
    assert_eq!(left(&db).await, [101, 102, 103]);
}

#[tokio::test]
async fn a_purge_skips_a_locked_row() {
    let db = Database::fresh().await;
    let ids = db.pending(2).await;
    db.run("UPDATE outbox.message SET dispatched_at = now() - interval '30 days'").await;
    let mut other = db.connect().await;
    let _held = Database::hold(&mut other, ids[0]).await;
    assert_eq!(batch(&db, BEFORE_FIRST_ID, 100).await, (1, 1, Some(ids[1])));
    let report = run(&db).await;
    assert_eq!((report.purged, report.drained), (0, false), "the locked row remains");
}

/// Runs the PL/pgSQL `fault` in each DELETE whose number matches `numbers`, such as `IN (2, 3)`.
/// The sequence `deletes` numbers them, because it survives rollbacks.
///
/// The first delete takes 100 messages. The size of later ones depends on the machine's speed.
pub(crate) async fn fail_deletes(db: &Database, numbers: &str, fault: &str) {
    db.run(&format!(
        "CREATE SEQUENCE deletes;
         CREATE FUNCTION fail() RETURNS trigger LANGUAGE plpgsql AS
             $$ BEGIN IF nextval('deletes') {numbers} THEN {fault}; END IF; RETURN NULL; END $$;
         CREATE TRIGGER fail BEFORE DELETE ON outbox.message EXECUTE FUNCTION fail()"
    ))
    .await;
}

/// Inserts `n` messages, and marks all messages as dispatched a month ago.
async fn old(db: &Database, n: i64) {
    db.pending(n).await;
    db.run("UPDATE outbox.message SET dispatched_at = now() - interval '30 days'").await;
}

async fn run(db: &Database) -> PurgeReport {
    TestPurge::of(&db.url()).run().await.unwrap()
}

/// A claim and a mark run during an uncommitted purge, and then the other way round. Any of them
/// would time out after two seconds if it waited for a lock.
#[tokio::test]
async fn a_purge_a_claim_and_a_mark_do_not_wait_for_one_another() {
    let db = Database::fresh().await;
    let store = db.store();
    let message = || NewMessage::new("orders", "order.placed.v1", "{}").in_group("g");
    db.enqueue([message()]).await;
    db.run("UPDATE outbox.message SET dispatched_at = now() - interval '30 days'").await;
    db.enqueue([message(), message()]).await;

    let purging = db.connect().await;
    statement::prepare(&purging, "purge").await;
    purging.batch_execute("BEGIN").await.unwrap();
    let from_the_first = format!("{}, 0, 10, '{{}}'", WEEK.as_millis());
    assert_eq!(
        statement::execute(&purging, "purge", &from_the_first).await[0].get::<_, i64>("n_deleted"),
        1
    );
    let claimed = claim_of(&store, &[quota("orders", 9)]).await;
    assert_eq!(claimed.messages.len(), 2);
    let mut marks = Marks::default();
    let [first, second] = [claimed.messages[0].id, claimed.messages[1].id];
    marks.push(first, Mark::Dispatched { broker_message_id: "b".into() });
    marks.push(second, Mark::Released);
    assert_eq!(store.mark(claimed.token, &marks).await.unwrap().dispatched, 1);
    purging.batch_execute("COMMIT").await.unwrap();

    old(&db, 1).await;
    let pending = db.enqueue([message(), message()]).await;
    let marking = db.connect().await;
    marking.batch_execute("BEGIN").await.unwrap();
    let dispatched =
        format!("UPDATE outbox.message SET dispatched_at = now() WHERE id = {}", pending[0]);
    marking.batch_execute(&dispatched).await.unwrap();
    let leased = format!(
        "UPDATE outbox.message SET locked_until = now() + interval '1 minute' WHERE id = {}",
        pending[1]
    );
    marking.batch_execute(&leased).await.unwrap();
    let report = run(&db).await;
    assert_eq!((report.purged, report.drained), (3, true));
    marking.batch_execute("COMMIT").await.unwrap();
    assert_eq!(left(&db).await, pending);
}

/// Each failure rolls back only its own batch. The cases are a deadlock, a lock timeout, a failover
/// to a server that is still read-only, a shutdown and a lost connection.
#[tokio::test]
async fn a_purge_retries_a_batch_after_a_transient_failure() {
    for fault in [
        "RAISE 'fault' USING ERRCODE = '40P01'",
        "RAISE 'fault' USING ERRCODE = '55P03'",
        "RAISE 'fault' USING ERRCODE = '25006'",
        "RAISE 'fault' USING ERRCODE = '57P01'",
        "PERFORM pg_terminate_backend(pg_backend_pid()); PERFORM pg_sleep(5)",
    ] {
        let db = Database::fresh().await;
        old(&db, 1_000).await;
        fail_deletes(&db, "IN (3, 4)", fault).await;
        let report = run(&db).await;
        assert_eq!((report.purged, report.drained), (1_000, true), "{fault}");
    }
}

#[tokio::test]
async fn a_persistent_failure_ends_the_purge_in_time_and_reports_its_progress() {
    for (state, is_retried) in [("40P01", true), ("23514", false)] {
        with_enough_time(Duration::from_secs(2), async |time| {
            let db = Database::fresh().await;
            old(&db, 1_000).await;
            fail_deletes(&db, ">= 2", &format!("RAISE 'fault' USING ERRCODE = '{state}'")).await;
            let until = Instant::now() + time;
            let purged = TestPurge::of(&db.url())
                .run_within(TimeLimits { start_until: Some(until), end_by: None })
                .await;
            // Without the limit it would retry for two minutes.
            assert!(until.elapsed() < Duration::from_secs(30), "{:?} late", until.elapsed());
            let n_tries: i64 = db.value("SELECT last_value - 1 FROM deletes").await;
            if n_tries < 1 + i64::from(is_retried) {
                return Limit::TooShort;
            }
            assert!(is_retried || n_tries == 1, "{n_tries}");
            let Failed { report, failure } = purged.unwrap_err();
            assert_eq!(failure.code, state, "{}", failure.message);
            assert_eq!((report.purged, report.drained), (100, false));
            assert_eq!(db.count("dispatched").await, 900);
            Limit::LongEnough
        })
        .await;
    }
}

#[tokio::test]
async fn a_statement_that_runs_past_the_deadline_is_abandoned_without_an_error() {
    with_enough_time(Duration::from_secs(2), async |time| {
        let db = Database::fresh().await;
        old(&db, 1_000).await;
        fail_deletes(&db, "= 2", "PERFORM pg_sleep(60)").await;
        let soon = Some(Instant::now() + time);
        let limits = TimeLimits { start_until: soon, end_by: soon };
        let purged = TestPurge::of(&db.url()).run_within(limits).await;
        if db.value::<i64>("SELECT last_value FROM deletes").await < 2 {
            return Limit::TooShort;
        }
        let report = purged.unwrap();
        assert_eq!((report.purged, report.drained), (100, false));
        Limit::LongEnough
    })
    .await;
}

/// The test also expects the batch size to double. That happens only if a batch takes less than
/// 250 ms, so a busy machine may need several tries.
#[tokio::test]
async fn progress_is_reported_after_each_batch() {
    let db = Database::fresh().await;
    let mut purge = TestPurge::of(&db.url());
    purge.settings.batch_size = 300;
    let has_growing_batches = async || {
        old(&db, 750).await;
        let progress = std::cell::RefCell::new(Vec::new());
        let on_batch = |n_purged, _| {
            let mut totals = progress.borrow_mut();
            let total: u64 = totals.last().unwrap_or(&0) + n_purged;
            totals.push(total);
        };
        assert_eq!(purge.run_with(TimeLimits::default(), on_batch).await.unwrap().purged, 750);
        let progress = progress.take();
        assert!(
            progress[0] == 100 && progress.ends_with(&[750, 750]),
            "the last step finds nothing: {progress:?}"
        );
        (progress == [100, 300, 600, 750, 750]).then_some(())
    };
    eventually("a purge in batches of 100, 200 and 300", has_growing_batches).await;
    assert!(claim(&db.store(), &[quota("orders", 9)]).await.is_empty());
}
