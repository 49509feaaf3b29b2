//! The view `outbox.backlog` during an incident.

use outbox_tests::Database;

/// Postgres compiles a query whose estimated cost is above the default of `jit_above_cost`. For
/// this view, compiling takes ten times as long as running it.
const JIT_ABOVE_COST: f64 = 100_000.0;

#[tokio::test]
async fn a_backlog_with_many_held_groups_does_not_make_postgres_compile_the_view() {
    let db = Database::fresh().await;
    db.fill(
        50_000,
        "destination, message_group, dead_at, dead_reason, holds_group",
        "'orders', 'g' || i % 5000, CASE WHEN i <= 2500 THEN now() END, CASE WHEN i <= 2500 THEN 'refused' END, i <= 2500",
    )
    .await;
    db.run("ANALYZE outbox.message").await;
    let held = "SELECT ARRAY[held_groups, held] FROM outbox.backlog";
    assert_eq!(db.value::<Vec<i64>>(held).await, [2_500, 22_500]);

    let plan: serde_json::Value = db.value("EXPLAIN (FORMAT JSON) TABLE outbox.backlog").await;
    assert!(plan[0]["Plan"]["Total Cost"].as_f64().unwrap() < JIT_ABOVE_COST, "{plan:#}");
}
