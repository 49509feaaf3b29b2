//! Beside many delayed messages, the bookmark starts from the indexes. `database/plan/aged.rs` counts
//! the pages that this takes.

use super::{catch_up, claimed_ids, lower_limit, uncovered, undisturbed_database};

#[tokio::test]
async fn the_indexes_give_the_same_bounds_as_reading_every_message() {
    let db = undisturbed_database().await;
    let values = "'queue-' || i % 3, CASE WHEN i % 5 > 1 THEN 'g' || i % 7 END,
                  CASE WHEN i % 2 = 0 THEN now() + (i * 7 % 100 - 9) * interval '1 hour' END";
    db.fill(600, "destination, message_group, available_at", values).await;
    db.run(
        "UPDATE outbox.message SET dispatched_at = now() WHERE id < 100 AND id % 11 > 0;
         UPDATE outbox.message SET dead_at = now(), dead_reason = 'refused', holds_group = true WHERE id IN (22, 33);
         UPDATE outbox.message SET destination = 'only-held' WHERE id = 33",
    )
    .await;
    // With little room, some groups come after the entries that are read one by one.
    for most_groups in [2_000, 30] {
        let tight = async |bounds: &str| -> String {
            db.value(&format!("SELECT outbox.tighten_bounds({bounds}, {most_groups})::text")).await
        };
        assert_eq!(
            tight(&format!("outbox.bound_groups(outbox.first_bounds(), {most_groups})")).await,
            tight("outbox.widen_bounds('{}', 0, 600, NULL)").await
        );
    }
}

#[tokio::test]
async fn too_many_delayed_groups_have_no_bound_until_few_enough_remain() {
    let db = undisturbed_database().await;
    let store = db.store_as(&db.url_as("outbox_relay").await);
    lower_limit(&db, "move_bookmark", "2000", "50").await;
    db.fill(300, "destination, message_group, available_at", "'orders', i, now() + '1 day'").await;
    let due = db.insert(1, "'orders'", "'live'").await;
    let unlisted_from = "SELECT unlisted_from FROM outbox.bounds(NULL)";
    catch_up(&store).await;
    assert_eq!(db.value::<Option<i64>>(unlisted_from).await, Some(i64::MIN));
    assert_eq!(claimed_ids(&store, "orders").await, due);

    db.run("DELETE FROM outbox.message WHERE id < 280").await;
    lower_limit(&db, "move_bookmark", "'minute'", "'microsecond'").await;
    catch_up(&store).await;
    assert_eq!(db.value::<Option<i64>>(unlisted_from).await, None);
    assert_eq!(uncovered(&db.client).await, [0; 0]);
}
