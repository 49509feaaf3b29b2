//! What a count says beside the number: the types, and the held messages that a change releases.

use outbox_tests::Database;
use serde_json::{Value, json};

use super::{query, with};

async fn count(db: &Database, request: Value) -> Value {
    query(&db.read_only_store().await, with(&request, json!({"dry_run": true}))).await
}

/// Type `t01` has one message, and `t12` twelve, in two destinations. Type `t00` has two,
/// and fifty that a relay has tried.
#[tokio::test]
async fn every_count_has_the_ten_largest_types_of_the_messages_that_it_takes_and_sums_up_the_rest()
{
    let db = Database::fresh().await;
    db.run(
        "INSERT INTO outbox.message (destination, message_type, payload, message_group, available_at, correlation_id)
         SELECT CASE WHEN i % 2 = 0 THEN 'orders' ELSE 'events' END, 't' || to_char(size, 'FM00'), '{}',
                CASE WHEN i % 3 = 0 THEN 'g' END, now() + interval '1 day', CASE WHEN size = 0 AND i > 2 THEN 'tried' END
         FROM generate_series(0, 12) AS size, generate_series(1, CASE size WHEN 0 THEN 52 ELSE size END) AS i;
         UPDATE outbox.message SET attempts = 1 WHERE correlation_id = 'tried'",
    )
    .await;
    let ids: Vec<i64> = db.value("SELECT array_agg(id) FROM outbox.message").await;
    let types = |largest: &[(u32, u32)], other_types: u32, other_messages: u32| {
        let count = |(name, n)| json!({"message_type": format!("t{name:02}"), "messages": n});
        let largest: Vec<_> = largest.iter().copied().map(count).collect();
        json!({"largest": largest, "other_types": other_types, "other_messages": other_messages})
    };
    let by_size: Vec<_> = (3..=12).rev().map(|size| (size, size)).collect();
    let of_untried = types(&by_size, 3, 5);
    let of_all = types(&[&[(0, 52)], &by_size[..9]].concat(), 3, 6);

    for (request, expected) in [
        (json!({"command": "discard", "pending": true}), &of_untried),
        (json!({"command": "discard", "pending": true, "tried": true}), &of_all),
        (json!({"command": "redrive", "pending": true, "to": "aside"}), &of_untried),
        (json!({"command": "redrive", "status": "scheduled"}), &of_all),
        (json!({"command": "redrive"}), &types(&[], 0, 0)),
        (
            json!({"command": "discard", "pending": true, "correlation_id": "tried"}),
            &types(&[], 0, 0),
        ),
    ] {
        let preview = count(&db, with(&request, json!({"ids": ids}))).await;
        assert_eq!(
            (&preview["types"], preview.get("releases_held")),
            (expected, None),
            "{request}"
        );
    }

    db.run("UPDATE outbox.message SET dead_at = now(), dead_reason = 'refused', last_error_code = 'c' || id % 3").await;
    for verb in ["redrive", "discard"] {
        assert_eq!(count(&db, json!({"command": verb, "all": true})).await["types"], of_all);
    }
    let tied = json!({"command": "discard", "ids": [54, 55, 1, 2]});
    assert_eq!(count(&db, tied).await["types"], types(&[(0, 2), (2, 2)], 0, 0));
}

/// One group for each case, with a letter for each message:
///
/// - `X` is dead, holds its group and is selected, and `x` is the same but holds nothing.
/// - `K` is dead, holds its group and is kept, and `k` holds nothing.
/// - `w` waits, and `s` is sent.
#[tokio::test]
async fn a_discard_counts_the_held_messages_that_can_go_out_afterwards() {
    let db = Database::fresh().await;
    let cases = [
        ("Xww", 2),
        ("X", 0),
        ("xww", 0),
        ("XXww", 2),
        ("XwXw", 2),
        ("XKww", 0),
        ("KXww", 0),
        ("KwXw", 0),
        ("XwKww", 1),
        ("wwXw", 1),
        ("Xskxw", 1),
    ];
    for (group, _) in cases {
        db.run(&format!(
            "INSERT INTO outbox.message (destination, message_group, message_type, payload)
             SELECT destination, '{group}', letter, '{{}}'
             FROM unnest(ARRAY['orders', 'events']) AS destination, regexp_split_to_table('{group}', '') WITH ORDINALITY AS l (letter, n)
             ORDER BY n"
        ))
        .await;
    }
    db.run(
        "UPDATE outbox.message SET dispatched_at = now() WHERE message_type = 's';
         UPDATE outbox.message SET dead_at = now(), dead_reason = 'refused', holds_group = message_type IN ('X', 'K'),
                                   last_error_code = CASE WHEN message_type IN ('X', 'x') THEN 'bad' END
         WHERE message_type NOT IN ('w', 's')",
    )
    .await;

    let store = db.read_only_store().await;
    let discard =
        json!({"command": "discard", "destination": "orders", "code": "bad", "dry_run": true});
    for (group, n_released) in cases {
        let preview = query(&store, with(&discard, json!({"group": group}))).await;
        assert_eq!(preview["releases_held"], n_released, "{group}");
    }
    assert_eq!(query(&store, discard).await["releases_held"], 9);

    let everywhere = json!({"command": "discard", "code": "bad", "dry_run": true});
    assert_eq!(query(&store, everywhere).await["releases_held"], 18);
    let by_id = json!({"command": "discard", "ids": [1], "dry_run": true});
    assert_eq!(query(&store, by_id).await["releases_held"], 2);

    // Messages that already have the new destination stay ahead of their groups.
    for (to, n_released) in [("aside", 18), ("orders", 9)] {
        let moved = json!({"command": "redrive", "code": "bad", "to": to, "dry_run": true});
        assert_eq!(query(&store, moved).await["releases_held"], n_released, "{to}");
    }
}

#[tokio::test]
async fn an_erased_message_is_not_in_the_count_of_a_move_and_keeps_holding_its_group() {
    let db = Database::fresh().await;
    db.insert(5, "'orders'", "'g'").await;
    db.run(
        "UPDATE outbox.message SET dead_at = now(), dead_reason = 'refused', holds_group = true WHERE id IN (1, 3);
         SELECT outbox.erase('{3}', 'dana', '{}', 'request')",
    )
    .await;
    let moved = count(&db, json!({"command": "redrive", "all": true, "to": "aside"})).await;
    assert_eq!([&moved["matched"], &moved["erased"], &moved["releases_held"]], [1, 1, 1]);
    assert_eq!(moved["dead_letters"].as_array().unwrap().len(), 1, "{moved}");

    let deleted = count(&db, json!({"command": "discard", "all": true})).await;
    assert_eq!([&deleted["matched"], &deleted["releases_held"]], [2, 3]);
    assert_eq!(deleted.get("erased"), None);
}

#[tokio::test]
async fn a_discard_can_be_counted_even_if_its_held_messages_cannot() {
    let db = Database::fresh().await;
    db.insert(2, "'orders'", "'g'").await;
    db.run(
        "UPDATE outbox.message SET dead_at = now(), dead_reason = 'refused', holds_group = true WHERE id = 1;
         CREATE FUNCTION times_out() RETURNS boolean LANGUAGE plpgsql AS 'BEGIN RAISE query_canceled; END';
         ALTER TABLE outbox.message ENABLE ROW LEVEL SECURITY;
         CREATE POLICY slow ON outbox.message USING (CASE WHEN dead_at IS NOT NULL THEN true
                                                          ELSE current_query() NOT LIKE '%releases_held%' OR times_out() END)",
    )
    .await;
    let preview = count(&db, json!({"command": "discard", "all": true})).await;
    assert_eq!((&preview["matched"], preview.get("releases_held")), (&json!(1), None), "{preview}");
}

#[tokio::test]
async fn a_count_that_times_out_with_the_types_is_repeated_without_them() {
    let db = Database::fresh().await;
    db.pending(2).await;
    db.run(
        "UPDATE outbox.message SET dead_at = now(), dead_reason = 'refused' WHERE id = 1;
         CREATE SEQUENCE tries;
         CREATE FUNCTION first_times_out() RETURNS boolean LANGUAGE plpgsql SECURITY DEFINER
         AS 'BEGIN IF nextval(''public.tries'') = 1 THEN RAISE query_canceled; END IF; RETURN true; END';
         ALTER TABLE outbox.message ENABLE ROW LEVEL SECURITY;
         CREATE POLICY slow ON outbox.message
             USING (CASE WHEN current_query() LIKE '%_summary%' THEN first_times_out() ELSE true END)",
    )
    .await;
    let store = db.store_as(&db.url_as("outbox_admin").await);
    for (id, pending) in [(1, false), (2, true)] {
        db.run("ALTER SEQUENCE tries RESTART").await;
        let discard =
            json!({"command": "discard", "ids": [id], "pending": pending, "dry_run": true});
        let preview = query(&store, discard).await;
        assert_eq!((&preview["matched"], preview.get("types")), (&json!(1), None), "{preview}");
    }
}
