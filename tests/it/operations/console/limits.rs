//! Limits that keep `status` and `show` fast enough for the console.

use outbox_ops::{COUNTED_ROWS, Shown};

use super::set_up;
use crate::operations::run_as;

#[tokio::test]
async fn with_very_many_held_groups_status_reports_a_lower_bound_for_the_held_messages() {
    let (db, store) = set_up().await;
    // The page limit would not cut this count in a small table, or after a vacuum.
    db.run("ALTER TABLE outbox.message SET (fillfactor = 10, autovacuum_enabled = off)").await;
    let columns = "destination, message_group, dead_at, dead_reason, holds_group";
    db.fill(12_000, columns, "'queue-' || i % 100, i, now(), 'refused', true").await;
    db.insert(120, "'queue-0'", "(i * 100)::text").await;
    db.insert(120, "'queue-99'", "(i * 100 - 1)::text").await;
    let counted = crate::operations::status::counted(&store, COUNTED_ROWS).await;
    let (first, last) = (&counted[0], &counted[99]);
    assert_eq!(
        (first.backlog.held_groups, first.backlog.held, first.is_bounded),
        (120, 120, false)
    );
    assert!(last.is_bounded && (1..120).contains(&last.backlog.held), "{last:?}");
    assert!(counted.iter().all(|of| of.backlog.held_groups > 0 && of.backlog.dead > 0));
}

#[tokio::test]
async fn show_finds_the_audit_entry_of_a_message_even_if_the_entry_is_megabytes_long() {
    let (db, store) = set_up().await;
    db.pending(1).await;
    let gone = uuid::Uuid::new_v4();
    db.run(&format!(
        "ALTER TABLE outbox.audit ALTER details SET STORAGE EXTERNAL;
         INSERT INTO outbox.audit (actor, action, n_messages, reason, details)
         VALUES ('ada', 'reroute', 1, 'test', jsonb_build_object(1, 'ordres', 9, repeat('x', 3000000))),
                ('ada', 'discard', 1, 'test', jsonb_build_object(2, '{gone}', 9, repeat('x', 3000000)))"
    ))
    .await;
    for (id, message_id, action) in [(Some(1), None, "reroute"), (None, Some(gone), "discard")] {
        let show = serde_json::json!({"command": "show", "id": id, "message_id": message_id});
        let Shown { audit, .. } = run_as(&store, "ada", show).await;
        assert_eq!(audit.iter().find(|entry| entry.names_it).unwrap().action, action);
    }
}
