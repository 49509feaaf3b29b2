//! A damaged bookmark only delays messages.
//!
//! The *bookmark* records where the unsent messages start, so that scans can skip older rows.

use outbox_tests::endpoint::Endpoint;

use super::{traffic_passes, uncovered, undisturbed_database};
use crate::function::set_up;

const ONE_OF_EACH_KIND: &str = "
    INSERT INTO outbox.message (destination, message_type, payload, message_group, available_at)
    VALUES ('orders', 't', '1', NULL, NULL), ('orders', 't', '2', NULL, now()), ('orders', 't', '3', 'h', NULL)";

/// Changes the bookmark so that it still counts as valid.
fn damage(change: &str) -> String {
    format!("UPDATE outbox.relay_bookmark SET moved_by = pg_current_xact_id(), {change}")
}

/// The *table check* (`Store::check_table`) compares the bookmark with the message table.
#[tokio::test]
async fn the_table_check_finds_messages_that_a_corrupt_bookmark_hides() {
    let db = undisturbed_database().await;
    let store = db.store_as(&db.url_as("outbox_admin").await);
    db.run(ONE_OF_EACH_KIND).await;
    traffic_passes(&db, &db.store()).await;
    let right: String = db.value("SELECT bounds::text FROM outbox.relay_bookmark").await;
    for (bound, value, missed) in [
        ("fresh_from", "1", &[][..]),
        ("fresh_from", "2", &[1]),
        ("scheduled_from", "null", &[2]),
        ("since_from", r#""2999-01-01""#, &[2, 3]),
        ("groups", "{}", &[3]),
        ("groups, h", "4", &[3]),
    ] {
        db.run(&damage(&format!(
            "bounds = jsonb_set('{right}', '{{orders, {bound}}}', '{value}')"
        )))
        .await;
        for check in [store.check_table().await, store.check_part_of_table(i64::MAX).await] {
            let check = check.unwrap();
            assert_eq!(check.n_missed, missed.len() as u64, "{bound}");
            assert_eq!((check.first_missed_id, check.next_part), (missed.first().copied(), None));
        }
    }
}

#[tokio::test]
async fn a_relay_logs_an_error_and_sends_what_a_wrong_or_unreadable_bookmark_hides() {
    let db = undisturbed_database().await;
    let url = db.url_as("outbox_relay").await;
    for (change, error) in [
        ("bounds = '{}'", "the bookmark hid messages"),
        ("bounds = '[7]'", "the bookmark was unreadable"),
        (r#"open_transactions = '{"3": {"from_id": "x"}}'"#, "the bookmark was unreadable"),
    ] {
        let endpoint = Endpoint::start();
        db.run(ONE_OF_EACH_KIND).await;
        traffic_passes(&db, &db.store()).await;
        db.run(&damage(change)).await;
        let output = set_up("outbox", &url, &endpoint)
            .args(["relay", "--until-drained"])
            .output()
            .await
            .unwrap();
        let log = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success() && log.contains(error), "{change}: {output:?}");
        assert_eq!(endpoint.accepted().len(), 3, "{change}");
        assert_eq!(uncovered(&db.client).await, [0; 0]);
    }
}
