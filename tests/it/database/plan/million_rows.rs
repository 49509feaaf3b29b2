//! Query plans on a large table: a million dispatched messages, and a hundred that are due.

use outbox_store::statement::BEGIN_GUARDED;
use outbox_tests::Database;

use super::{guarded, indexes_in, unguarded, walks_the_primary_key, walks_without_end};
use crate::database::statement;

/// With and without statistics, and with both custom and generic plans.
#[tokio::test]
async fn no_statement_does_a_full_scan_of_a_table_with_a_million_dispatched_messages() {
    let db = Database::fresh().await;
    db.run("ALTER TABLE outbox.message SET (autovacuum_enabled = off, fillfactor = 100)").await;
    let values = "'orders', 1, now() - i * interval '1 second'";
    db.fill(1_000_000, "destination, attempts, dispatched_at", values).await;
    db.insert(100, "'orders'", "CASE WHEN i % 2 = 0 THEN 'g' || i END").await;
    for statistics in ["SELECT", "ANALYZE outbox.message"] {
        db.run(statistics).await;
        for (name, ways) in guarded() {
            assert_no_full_scan(&db, name, &ways, BEGIN_GUARDED).await;
        }
    }
    for (name, ways) in unguarded() {
        assert_no_full_scan(&db, name, &ways, "BEGIN").await;
    }
}

async fn assert_no_full_scan(db: &Database, name: &str, ways: &[String], begin: &str) {
    let query = statement::named(name);
    for mode in ["force_custom_plan", "force_generic_plan"] {
        let session = db.connect().await;
        session.batch_execute(&format!("SET plan_cache_mode = {mode}")).await.unwrap();
        statement::prepare(&session, name).await;
        for arguments in ways {
            session.batch_execute(begin).await.unwrap();
            let plan = statement::explain(&session, "COSTS OFF", name, arguments).await;
            session.batch_execute("COMMIT").await.unwrap();
            let may_walk = query.sql.contains("Walks it on purpose");
            let walks =
                if may_walk { walks_without_end(&plan) } else { walks_the_primary_key(&plan) };
            let reads_all = plan.contains("Seq Scan on message") || indexes_in(&plan).is_empty();
            assert!(!walks && !reads_all, "{name}, {mode}:\n{plan}");
        }
    }
}
