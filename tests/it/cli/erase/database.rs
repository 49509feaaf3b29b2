//! What an erasure leaves in the database.

use outbox_tests::Database;

use super::{SECRET, customers, tables_with};
use crate::cli::replay::{reply, run};
use crate::database::statement;
use crate::schema::upgrade::dump;

const ERASE: &str = "erase --yes --reason request";

async fn statistics(db: &Database) -> String {
    db.value("SELECT coalesce(string_agg(s::text, ''), '') FROM pg_stats AS s WHERE schemaname = 'outbox'").await
}

async fn n_unfinished(db: &Database) -> usize {
    statement::run(db, "unfinished_erasures", "").await.len()
}

/// The *key* is the group or correlation id that selects the messages to erase.
#[tokio::test]
async fn the_erased_key_is_gone_from_a_dump_and_from_planner_statistics() {
    let key = r#"(lovelace+1)\"é@example.com"#;
    for (by, is_purged) in [("group", false), ("correlation-id", true)] {
        let db = Database::fresh().await;
        // An upgrade leaves the statistics on where it can't remove their samples.
        db.run(
            "ALTER TABLE outbox.message ALTER message_group SET STATISTICS -1, ALTER correlation_id SET STATISTICS -1;
             ALTER TABLE outbox.audit ALTER selection SET STATISTICS -1, ALTER reason SET STATISTICS -1;
             ALTER TABLE outbox.replay ALTER request SET STATISTICS -1",
        )
        .await;
        db.run(&format!(
            "INSERT INTO outbox.message (destination, message_type, message_group, correlation_id, traceparent, tracestate, payload, dispatched_at)
             SELECT 'orders', 't', name, name, name, 'of=' || name, name, now() FROM unnest(ARRAY['{key}', '{key}', 'babbage']) AS name;
             INSERT INTO outbox.audit (actor, action, n_messages, reason) VALUES ('me', 'discard', 1, 'for {key}.');
             INSERT INTO outbox.relay_bookmark VALUES ('1', now(), '', 0, 0, '{{}}', jsonb_build_object('orders', '{key}'))"
        ))
        .await;
        for ids in ["same", "new"] {
            reply(&db, &format!("replay --yes --reason bug --ids {ids} --{by} {key}"), 0).await;
        }
        db.run("UPDATE outbox.message SET dispatched_at = now(); ANALYZE outbox.message, outbox.audit, outbox.replay").await;
        db.run(&format!("DELETE FROM outbox.message WHERE {is_purged}")).await;
        assert!(statistics(&db).await.contains("lovelace"));

        reply(&db, &format!("erase --yes --reason {key} --{by} {key}"), 0).await;
        let all = dump(&db, &[]).await + &statistics(&db).await;
        assert_eq!(all.lines().find(|line| line.contains("lovelace")), None);
        assert_eq!(all.contains("babbage"), !is_purged);
        assert_eq!(db.count("dispatched").await, if is_purged { 0 } else { 7 });
    }
}

#[tokio::test]
async fn audit_reasons_that_contain_the_erased_groups_name_only_by_coincidence_are_unchanged() {
    let db = Database::fresh().await;
    db.run("INSERT INTO outbox.audit (actor, action, n_messages, reason) VALUES ('me', 'discard', 1, 'ticket 7 of customer-70')").await;
    for key in ["7", "customer-7"] {
        reply(&db, &format!("{ERASE} --group {key}"), 0).await;
    }
    assert_eq!(tables_with(&db, "ticket 7 of customer-70").await, ["audit"]);
}

/// A group is *held* while a dead message blocks its later messages.
#[tokio::test]
async fn a_held_group_stays_held_and_the_erasure_is_unfinished_until_the_hold_ends() {
    let db = Database::fresh().await;
    customers(&db).await;
    db.run("DELETE FROM outbox.message WHERE id = 3; UPDATE outbox.message SET holds_group = true WHERE id = 2").await;
    for mode in ["--dry-run", "--yes", "--yes"] {
        let erased = reply(&db, &format!("erase {mode} --reason request --group ada"), 1).await;
        assert!(erased["left"][0].as_str().unwrap().contains("outbox discard 2"), "{erased}");
    }
    assert_eq!(
        db.value::<String>("SELECT message_group FROM outbox.message WHERE holds_group").await,
        "ada"
    );
    db.run("SELECT outbox.enqueue('other', 't', 'text')").await;
    for other in ["--group bob", "--correlation-id ada", "--group ada --destination other"] {
        reply(&db, &format!("{ERASE} {other}"), 0).await;
    }
    assert_eq!(n_unfinished(&db).await, 1);

    reply(&db, "discard 2 --reason request --yes", 0).await;
    reply(&db, &format!("{ERASE} --group ada"), 0).await;
    assert_eq!(n_unfinished(&db).await, 0);
}

#[tokio::test]
async fn an_unfinished_replay_stale_statistics_and_hidden_rows_are_reported() {
    let db = Database::fresh().await;
    db.run(&format!(
        r#"SELECT outbox.start_replay('{{"message_group": "ada"}}', '{{"selection": {{}}}}', 1, 0, 'me', 'bug');
           SELECT outbox.enqueue('orders', 't', '{SECRET}') FROM generate_series(1, 2);
           ALTER TABLE outbox.message ALTER payload SET STATISTICS 10;
           ANALYZE outbox.message;
           ALTER TABLE outbox.message ALTER payload SET STATISTICS 0;
           ALTER TABLE outbox.audit ENABLE ROW LEVEL SECURITY"#
    ))
    .await;
    let ended = run(&db, &format!("{ERASE} --group ada")).await;
    for named in ["replay --cancel 1", "the column payload", "row security hides"] {
        assert!(ended.code == Some(1) && ended.stdout.contains(named), "{}", ended.output);
    }
}
