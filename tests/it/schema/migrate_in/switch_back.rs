//! Switching back: the old table gets its name and the unsent messages back, for the old relay.

use super::{ALL, EF_CORE, QUARKUS, failure, numbers};

#[tokio::test]
async fn unsent_messages_return_to_the_old_table_in_order_and_producers_write_to_it_again() {
    for shape in ALL {
        let db = shape.prepared().await;
        shape.write_before(&db, 3).await;
        db.run(&shape.sql("-switch")).await;
        shape.import(&db, 10).await;
        db.run(&shape.insert(4, 7)).await;
        let n_of = |n: i64| format!("(payload::jsonb ->> 'n')::int = {n}");
        db.run(&format!(
            "UPDATE outbox.message SET dispatched_at = now() WHERE {};
             UPDATE outbox.message SET dead_at = now(), dead_reason = 'refused' WHERE {};
             UPDATE outbox.message SET available_at = now() + interval '1 minute', first_failed_at = now() WHERE {}",
            n_of(1),
            n_of(2),
            n_of(5)
        ))
        .await;
        db.run(&shape.sql("-back")).await;
        db.run(&shape.insert(8, 9)).await;
        let rows = format!(
            "SELECT array_agg(({}::jsonb ->> 'n')::bigint ORDER BY {}, {}::text) FROM {}",
            shape.payload, shape.created_at, shape.payload, shape.table
        );
        assert_eq!(db.value::<Vec<i64>>(&rows).await, [3, 4, 5, 6, 7, 8, 9], "{}", shape.file);
        assert_eq!(numbers(&db).await, [1, 2], "published and dead ones stay");
    }
}

/// The old table has no column for the time, so its poller would send the message at once.
#[tokio::test]
async fn a_message_that_is_scheduled_for_later_stays_and_one_whose_time_has_come_returns() {
    for shape in ALL {
        let db = shape.switched().await;
        db.run(
            r#"SELECT outbox.enqueue('orders', 'reminder', json_build_object('n', days), 'o-7', gen_random_uuid(),
                                     '{"aggregatetype": "order"}', now() + days * interval '1 day')
               FROM unnest('{-1, 7}'::int[]) AS days"#,
        )
        .await;
        db.run(&shape.sql("-back")).await;
        assert_eq!(numbers(&db).await, [7], "{}", shape.file);
        let only_row = format!("SELECT {}::jsonb ->> 'n' FROM {}", shape.payload, shape.table);
        assert_eq!(db.value::<String>(&only_row).await, "-1", "{}", shape.file);
    }
}

#[tokio::test]
async fn switching_back_is_refused_while_a_message_is_claimed() {
    for shape in ALL {
        let db = shape.switched().await;
        db.run(&shape.insert(1, 2)).await;
        let lease = "UPDATE outbox.message SET locked_until = now() + make_interval(secs => {}) WHERE payload LIKE '%2%'";
        db.run(&lease.replace("{}", "60")).await;
        let error = failure(&db.client, &shape.sql("-back")).await;
        assert!(error.message().contains("is claimed until"), "{error:?}");
        assert_eq!(numbers(&db).await, [1, 2]);
        db.run(&shape.insert(3, 3)).await;
        db.run(&lease.replace("{}", "-1")).await;
        db.run(&shape.sql("-back")).await;
        assert!(numbers(&db).await.is_empty());
    }
}

#[tokio::test]
async fn a_table_can_be_switched_again_after_switching_back() {
    for shape in ALL {
        let db = shape.prepared().await;
        for pass in 0..2 {
            db.run(&shape.sql("-switch")).await;
            shape.import(&db, 3).await;
            db.run(&shape.insert(pass * 5 + 1, pass * 5 + 5)).await;
            if pass == 0 {
                db.run(&shape.sql("-back")).await;
            }
        }
        assert_eq!(numbers(&db).await, (1..=10).collect::<Vec<_>>(), "{}", shape.file);
    }
}

#[tokio::test]
async fn a_row_comes_back_as_it_was_written() {
    let trace = "traceparent=00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";
    for (shape, insert) in [
        (
            QUARKUS,
            format!(
                "INSERT INTO outboxevent (id, aggregatetype, aggregateid, type, timestamp, payload, tracingspancontext)
                 VALUES ('6f1c9f0e-0b1f-4c55-9d59-0f6d1a2b3c4d', 'order', 'o-7', 't', '2026-01-01 12:00', '{{\"n\":  1}}', '{trace}')"
            ),
        ),
        (
            EF_CORE,
            "INSERT INTO \"OutboxMessages\"
             VALUES ('6f1c9f0e-0b1f-4c55-9d59-0f6d1a2b3c4d', 't', '{\"n\":  1}', '2026-01-01 12:00+00', NULL)"
                .to_owned(),
        ),
    ] {
        let db = shape.prepared().await;
        db.run(&insert).await;
        let row = format!("SELECT t::text FROM {} AS t", shape.table);
        let before: String = db.value(&row).await;
        db.run(&shape.sql("-switch")).await;
        shape.import(&db, 10).await;
        assert_eq!(numbers(&db).await, [1]);
        db.run(&shape.sql("-back")).await;
        assert_eq!(db.value::<String>(&row).await, before);
    }
}

/// If the outbox generated the `message_id`, the message can't have come from the old table. The
/// test covers today's ids and the version 8 UUIDs of older schemas.
#[tokio::test]
async fn a_message_with_a_generated_message_id_is_not_in_the_view_and_is_not_moved_back() {
    for shape in ALL {
        let db = shape.switched().await;
        db.run(
            r#"INSERT INTO outbox.message (id, message_id, destination, message_type, payload, headers)
               VALUES (1, NULL, 'orders', 't', '{"n":1}', '{"aggregatetype": "order"}'),
                      (26, '00000000-001a-8c55-9d59-0f6d1a2b3c4d', 'orders', 't', '{"n":2}', '{"aggregatetype": "order"}')"#,
        )
        .await;
        db.run(&shape.insert(3, 3)).await;
        let only_row = format!("SELECT {}::jsonb ->> 'n' FROM {}", shape.payload, shape.table);
        assert_eq!(db.value::<String>(&only_row).await, "3", "{}", shape.file);
        // The script for Debezium moves back every message that has this header.
        db.run("UPDATE outbox.message SET headers = '{}' WHERE id <= 26").await;
        db.run(&shape.sql("-back")).await;
        assert_eq!(numbers(&db).await, [1, 2], "{}", shape.file);
    }
}
