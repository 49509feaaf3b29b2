//! A redrive skips expired messages, unless they are named.

use outbox_tests::Database;
use serde_json::json;

use super::{answer, outbox};
use crate::operations::redrive::{dead, expired};

const CONFIRMED: [&str; 3] = ["--reason", "mended", "--yes"];

#[tokio::test]
async fn a_redrive_or_a_move_by_any_other_filter_skips_and_counts_them() {
    for (filter, n_redriven, n_expired) in [
        (&["--all"][..], 3, 5),
        (&["--destination", "codes"], 1, 3),
        (&["--dead-after", "1h"], 3, 5),
        (&["--destination", "codes", "--to", "orders"], 1, 3),
    ] {
        let db = Database::fresh().await;
        expired(&db, 3, "codes").await;
        dead(&db, 1, "codes", "too_large").await;
        expired(&db, 2, "alerts").await;
        dead(&db, 2, "orders", "no_route").await;

        let (count, code) = answer(&db, &[&["redrive", "--dry-run"], filter].concat()).await;
        let counted = (&count["matched"], &count["expired"], code);
        assert_eq!(counted, (&json!(n_redriven), &json!(n_expired), Some(0)), "{filter:?}");
        let (reply, code) = answer(&db, &[&["redrive"], filter, &CONFIRMED].concat()).await;
        let done = (&reply["redriven"], &reply["expired"], &reply["skipped"], code);
        assert_eq!(done, (&json!(n_redriven), &json!(n_expired), &json!(0), Some(1)), "{filter:?}");
        let left = "SELECT count(*) FROM outbox.message WHERE dead_reason = 'expired' AND destination <> 'orders'";
        assert_eq!((db.value::<i64>(left).await, db.count("pending").await), (5, n_redriven));
    }
}

#[tokio::test]
async fn an_id_a_message_id_or_their_code_redrives_them_and_a_discard_always_takes_them() {
    let db = Database::fresh().await;
    expired(&db, 4, "codes").await;
    expired(&db, 2, "alerts").await;
    let message_id: String =
        db.value("SELECT message_id::text FROM outbox.message WHERE id = 2").await;
    for (args, n_dead) in [
        (&["redrive", "1"][..], 5),
        (&["redrive", "--message-id", &message_id], 4),
        (&["redrive", "--destination", "codes", "--code", "expired"], 2),
        (&["discard", "--all"], 0),
    ] {
        let (reply, code) = answer(&db, &[args, &CONFIRMED].concat()).await;
        assert_eq!((code, reply.get("expired"), db.count("dead").await), (Some(0), None, n_dead));
    }
}

#[tokio::test]
async fn if_only_expired_messages_match_the_output_says_so() {
    let db = Database::fresh().await;
    expired(&db, 2, "codes").await;
    for args in [&["--dry-run"][..], &CONFIRMED] {
        let ended = outbox(&db.url(), &[&["redrive", "--all"], args].concat()).await;
        let text = &ended.output;
        assert!(
            text.contains("2 messages that expired") && text.contains("--code expired"),
            "{text}"
        );
        assert!(ended.code == Some(1) && !text.contains("no dead message"), "{text}");
    }
}
