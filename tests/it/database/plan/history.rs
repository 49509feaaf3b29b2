//! A message's history in a large audit.

use outbox_store::statement::BEGIN_GUARDED;
use outbox_tests::Database;

use crate::database::statement;

/// Every replay has copied the message, and every erasure is of another group.
const AUDIT: &str = "
    INSERT INTO outbox.audit (actor, action, selection, n_messages, reason, changed_ids)
    SELECT 'ada', 'replay', '{}'::jsonb, 1, 'test', NULL FROM generate_series(1, 1000)
    UNION ALL
    SELECT 'ada', 'erase', jsonb_build_object('message_group_sha256', md5(i::text)), 0, 'test', '{}'::int8multirange
    FROM generate_series(1, 3000) AS i";

#[tokio::test]
async fn it_reads_no_erasure_of_another_group_and_compares_no_replay_with_the_others() {
    let db = Database::fresh().await;
    db.insert(1, "'orders'", "'g'").await;
    db.run("UPDATE outbox.message SET dispatched_at = now()").await;
    db.run(AUDIT).await;
    db.run("ANALYZE outbox.audit").await;

    let session = db.connect().await;
    statement::prepare(&session, "replays_of").await;
    session.batch_execute(BEGIN_GUARDED).await.unwrap();
    let arguments = "ARRAY[1], NULL, 21";
    assert_eq!(statement::execute(&session, "replays_of", arguments).await.len(), 21);
    let plan = statement::explain(&session, "ANALYZE", "replays_of", arguments).await;
    let removals = plan.lines().filter(|line| line.contains("Rows Removed"));
    let n_removed: u32 =
        removals.map(|line| line.rsplit(' ').next().unwrap().parse::<u32>().unwrap()).sum();
    assert!(n_removed < 3_000, "{plan}");
}
