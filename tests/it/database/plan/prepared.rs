//! A session prepares the statements that the relay repeats, such as claims and marks. Their plans
//! stay good however the table grows.

use std::collections::BTreeMap;
use std::time::Duration;

use outbox::ClaimToken;
use outbox_runtime::{Program, Settings, pool};
use outbox_store::statement::{BEGIN_GUARDED, KEEP_PLANS};
use outbox_store::{EndedRun, Function, GroupQuota, Schema, Store, Wanted};
use outbox_tests::Database;
use serde_json::json;
use uuid::Uuid;

use super::{guarded_for_the_relay, indexes_in, named_indexes, walks_the_primary_key};
use crate::database::statement;
use crate::relay::claim::{TERMS, claim, claim_ungrouped, quota};

const PREPARED: &str = "due unfinished groups claim claim_groups mark_dispatched mark_retry mark_dead release next_wake \
                    claim_unordered next_wake_unordered";

#[tokio::test]
async fn a_prepared_statement_uses_the_right_indexes_whatever_the_table_held_when_it_was_planned() {
    let db = Database::fresh().await;
    db.run("ALTER TABLE outbox.message SET (autovacuum_enabled = off)").await;
    let without_bookmark = statements_without_a_bookmark(&db).await;
    let fill = "INSERT INTO outbox.message (destination, message_type, payload, message_group)
                SELECT 'orders', 't', '{}', CASE WHEN i % 2 = 0 THEN 'g' END FROM generate_series(1, 5000) AS i";
    for change in [
        "",
        "VACUUM ANALYZE outbox.message",
        "SELECT outbox.enqueue('orders', 't', '{}'); ANALYZE outbox.message",
        fill,
        "ANALYZE outbox.message",
        "UPDATE outbox.message SET dispatched_at = now(); ANALYZE outbox.message",
        "DELETE FROM outbox.message; ANALYZE outbox.message",
    ] {
        db.run(change).await;
        let session = db.connect().await;
        session.batch_execute(&format!("{BEGIN_GUARDED}; {KEEP_PLANS}")).await.unwrap();
        for name in PREPARED.split(' ') {
            let (_, ways) = guarded_for_the_relay().into_iter().find(|it| it.0 == name).unwrap();
            let query = crate::database::statement::named(name);
            let check = async || {
                let plan = statement::explain(&session, "COSTS OFF", name, &ways[0]).await;
                let is_right = indexes_in(&plan) == named_indexes(&query.sql)
                    && !walks_the_primary_key(&plan)
                    && !plan.contains("Seq Scan on message");
                assert!(is_right, "{name} after {change:?}:\n{plan}");
            };
            statement::prepare(&session, name).await;
            check().await;
            if let Some(sql) = without_bookmark.get(name) {
                session
                    .batch_execute(&format!("DEALLOCATE {name}; PREPARE {name} AS {sql}"))
                    .await
                    .unwrap();
                check().await;
            }
        }
    }
}

/// The scan and claim statements that a store prepares when there is no bookmark, by name.
async fn statements_without_a_bookmark(db: &Database) -> BTreeMap<String, String> {
    let settings =
        Settings::from_vars(Program::Purge, [("OUTBOX_DATABASE_URL", db.url().as_str())]);
    let pool = pool(&settings.unwrap().database).unwrap();
    let store = Store::new(pool.clone(), Schema::default());
    let group =
        GroupQuota { destination: "orders".into(), message_group: "g".into(), n_messages: 1 };
    let wanted = Wanted { groups: vec![group], ..Wanted::default() };
    for _ in 0..5 {
        store.scan().await.unwrap();
        claim(&store, &[quota("orders", 1)]).await;
        store.claim(&wanted, 0..=0, TERMS).await.unwrap();
    }
    let prepared = "SELECT substring(statement, '[.](\\w+)'), statement FROM pg_prepared_statements WHERE statement ~ ' AS unlisted_from'";
    let rows = pool.get().await.unwrap().query_typed(prepared, &[]).await.unwrap();
    let statements: BTreeMap<String, String> =
        rows.iter().map(|row| (row.get(0), row.get(1))).collect();
    assert_eq!(statements.keys().collect::<Vec<_>>(), ["claim", "claim_groups", "due", "groups"]);
    statements
}

#[tokio::test]
async fn a_direct_connection_prepares_a_claim_once_and_again_if_the_session_loses_it() {
    let db = Database::fresh().await;
    let settings =
        Settings::from_vars(Program::Purge, [("OUTBOX_DATABASE_URL", db.url().as_str())]);
    let pool = pool(&settings.unwrap().database).unwrap();
    let store = Store::new(pool.clone(), Schema::default());
    db.pending(21).await;
    for _ in 0..20 {
        assert_eq!(claim(&store, &[quota("orders", 1)]).await.len(), 1);
    }
    let session = pool.get().await.unwrap();
    let uses = "SELECT ARRAY[generic_plans, custom_plans] FROM pg_prepared_statements WHERE statement ~ '^-- \\S+claim\\s'";
    let uses: Vec<i64> = session.query_one(uses, &[]).await.unwrap().get(0);
    assert!(uses[0] >= 9 && uses[1] == 0, "{uses:?}");
    session.batch_execute("DEALLOCATE ALL").await.unwrap();
    drop(session);
    assert_eq!(claim(&store, &[quota("orders", 1)]).await.len(), 1);
}

/// Prepared statements run with Postgres settings such as `plan_cache_mode = force_generic_plan`. A
/// store leaves them set on the session only if it owns its pool, and resets them before it runs a
/// query such as `check_takes_writes`.
#[tokio::test]
async fn the_settings_of_prepared_statements_affect_no_other_statement() {
    let db = Database::fresh().await;
    db.run(
        "CREATE TABLE seen (id serial, settings text);
         CREATE FUNCTION see() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
             INSERT INTO public.seen (settings)
             SELECT concat_ws(' ', current_setting('enable_hashjoin'), current_setting('lock_timeout'), current_setting('plan_cache_mode'));
             RETURN NULL;
         END $$;
         CREATE TRIGGER see AFTER UPDATE ON outbox.message EXECUTE FUNCTION see()",
    )
    .await;
    let last_seen =
        async || db.value::<String>("SELECT settings FROM seen ORDER BY id DESC LIMIT 1").await;
    let settings =
        Settings::from_vars(Program::Purge, [("OUTBOX_DATABASE_URL", db.url().as_str())]).unwrap();
    for is_own_pool in [false, true] {
        let pool = pool(&settings.database).unwrap();
        let store = Store::new(pool.clone(), Schema::default());
        let store = if is_own_pool { store.owning_its_pool() } else { store };
        let session_has_them = async || {
            let set = "SELECT count(*) > 0 FROM pg_settings WHERE source = 'session'";
            pool.get().await.unwrap().query_typed(set, &[]).await.unwrap()[0].get::<_, bool>(0)
        };
        let claim_often = async || {
            for _ in 0..12 {
                claim_ungrouped(&store, &[quota("orders", 1)]).await.unwrap();
            }
            assert_eq!(last_seen().await, "off 2s force_generic_plan");
            assert_eq!(session_has_them().await, is_own_pool);
        };
        claim_often().await;
        let (function, duration, report) = (Function::Relay, Duration::ZERO, &json!({}));
        let run = EndedRun { function, run_by: "test", duration, error_code: None, report };
        assert!(store.record_run(&run, &BTreeMap::new()).await.unwrap());
        assert_eq!(session_has_them().await, is_own_pool, "the next run needs them too");
        store.check_takes_writes().await.unwrap();
        assert!(!session_has_them().await);
        claim_often().await;
        store.isolate(ClaimToken::new(Uuid::nil()), 1).await.unwrap();
        assert_eq!(last_seen().await, "off 2s auto");
    }
}

#[tokio::test]
async fn a_new_connection_prepares_statements_at_once_only_if_the_previous_connection_was_busy() {
    let db = Database::fresh().await;
    let settings =
        Settings::from_vars(Program::Purge, [("OUTBOX_DATABASE_URL", db.url().as_str())]);
    let pool = pool(&settings.unwrap().database).unwrap();
    let store = Store::new(pool.clone(), Schema::default());
    for (n_polls, prepares) in [(2, false), (12, true), (2, true), (2, false)] {
        for _ in 0..n_polls {
            assert!(store.is_idle().await.unwrap());
        }
        assert_eq!(pool.get().await.unwrap().statement_cache.size() > 0, prepares, "{n_polls}");
        pool.retain(|_, _| false);
    }
}

/// The table is locked until preparing the claim's statement times out. The claim may fail or
/// succeed, but the leased rows must be exactly those that it returns.
#[tokio::test]
async fn a_lock_timeout_while_preparing_a_claim_leaves_no_row_leased_but_not_returned() {
    let db = Database::fresh().await;
    let settings =
        Settings::from_vars(Program::Purge, [("OUTBOX_DATABASE_URL", db.url().as_str())]).unwrap();
    let store = Store::new(pool(&settings.database).unwrap(), Schema::default()).owning_its_pool();
    for _ in 0..15 {
        store.scan().await.unwrap();
    }
    db.pending(1).await;
    let locker = db.connect().await;
    locker.batch_execute("BEGIN; LOCK TABLE outbox.message").await.unwrap();
    let unlock_during_the_second_wait = async {
        let wait = "SELECT max(query_start)::text FROM pg_stat_activity WHERE datname = current_database() AND wait_event = 'relation'";
        let since = async || db.value::<Option<String>>(wait).await;
        let first = outbox_tests::eventually("the first wait", since).await;
        let has_ended = async || (since().await.as_ref() != Some(&first)).then_some(());
        outbox_tests::eventually("its end", has_ended).await;
        locker.batch_execute("COMMIT").await.unwrap();
    };
    let quotas = [quota("orders", 1)];
    let (claimed, ()) =
        tokio::join!(claim_ungrouped(&store, &quotas), unlock_during_the_second_wait);
    let n_leased: i64 = db.value("SELECT count(locked_until) FROM outbox.message").await;
    assert_eq!(claimed.map_or(0, |it| it.messages.len()), usize::try_from(n_leased).unwrap());
}
