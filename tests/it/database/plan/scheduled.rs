//! Messages that are scheduled for later add only a few page reads to the relay's queries, and
//! never hide a due message.
//!
//! A *wake* is a small SQS message that starts a relay run.

use std::collections::BTreeSet;

use outbox_store::GroupsFrom;
use outbox_store::statement::BEGIN_GUARDED;
use outbox_tests::Database;

use super::blocked::touched;
use crate::database::statement;

const OWN_GROUP: &str = "md5(i::text)";

/// Reminders that are due in two to three hours, in another order than that of their rows.
async fn with_reminders(n: i64, group: &str) -> Database {
    let db = Database::fresh().await;
    let time = "now() + interval '2 hours' + i * 7919 % 3600 * interval '1 second'";
    let values = format!("'orders', {group}, {time}");
    db.fill(n, "destination, message_group, available_at", &values).await;
    db
}

#[tokio::test]
async fn no_statement_of_a_run_reads_the_scheduled_messages() {
    for group in [OWN_GROUP, "NULL"] {
        let db = with_reminders(10_000, group).await;
        db.insert(2, "'orders'", "CASE WHEN i = 1 THEN 'live' END").await;
        for (name, arguments) in [
            ("due", ""),
            ("groups", "ARRAY['orders'], ARRAY[''], 2000, false"),
            ("claimable", "ARRAY['orders'], 500, 500"),
            ("next_wake", "ARRAY['orders'], 0, 0"),
            ("next_wake_unordered", "ARRAY['orders'], 0, 0"),
        ] {
            let session = db.connect().await;
            statement::prepare(&session, name).await;
            session.batch_execute(BEGIN_GUARDED).await.unwrap();
            let explain = || statement::explain(&session, "ANALYZE, BUFFERS", name, arguments);
            explain().await; // The first run also reads the catalog.
            let pages = touched(&explain().await);
            assert!(pages < 100, "{name} reads {pages} pages beside reminders in group {group}");
        }
    }
}

#[tokio::test]
async fn paging_finds_every_claimable_group_however_many_messages_are_due() {
    for (n_reminders, n_due, n_groups) in [(5, 30, 30), (300, 30, 30), (300, 700, 90), (60, 700, 3)]
    {
        let db = with_reminders(n_reminders, OWN_GROUP).await;
        db.insert(n_due, "'orders'", &format!("'G' || i % {n_groups}")).await;
        db.insert(3, "'orders'", OWN_GROUP).await; // These wait behind a reminder.
        let store = db.store();
        let mut from = [GroupsFrom { destination: "orders".into(), group: String::new() }];
        let mut free = BTreeSet::new();
        loop {
            let page = store.groups(&from, 7).await.unwrap();
            let found = page.iter().filter(|it| it.lost_claims.is_some());
            free.extend(found.map(|it| it.message_group.clone()));
            match page.iter().map(|it| &it.message_group).max() {
                Some(last) if page.len() == 7 => from[0].group = format!("{last}\u{1}"),
                _ => break,
            }
        }
        assert_eq!(
            free,
            (0..n_groups).map(|n| format!("G{n}")).collect(),
            "{n_reminders}, {n_due}"
        );
    }
}

#[tokio::test]
async fn an_upgrade_grants_the_function_due_groups_to_a_role_that_could_call_group_heads() {
    let db = crate::schema::upgrade::at_version(21).await;
    db.run("GRANT EXECUTE ON FUNCTION outbox.group_heads TO pg_monitor").await;
    outbox_store::migrate(&mut db.connect().await, &outbox_store::Schema::default()).await.unwrap();
    let may_search =
        "SELECT has_function_privilege('pg_monitor', 'outbox.due_groups'::regproc, 'EXECUTE')";
    assert!(db.value::<bool>(may_search).await);
}

#[tokio::test]
async fn the_next_wake_is_for_the_first_scheduled_message_or_an_earlier_retry() {
    for group in [OWN_GROUP, "NULL"] {
        let db = with_reminders(6_000, group).await;
        db.insert(1, "'orders'", "'stuck'").await;
        for (retry_in_hours, wake_in_hours) in [(5, 2), (1, 1)] {
            db.run(&format!(
                "UPDATE outbox.message
                 SET first_failed_at = now(), available_at = now() + interval '{retry_in_hours} hours'
                 WHERE message_group = 'stuck'"
            ))
            .await;
            let wake = db.store().next_wake(&["orders".into()], None, 0).await.unwrap().unwrap();
            assert_eq!(wake.delay.as_secs().div_ceil(600), 6 * wake_in_hours, "{group}");
        }
    }
}
