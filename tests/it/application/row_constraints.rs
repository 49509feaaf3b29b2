//! The constraints on a message's row that the relay relies on. They hold for every INSERT and
//! UPDATE, even the owner's.

use outbox_tests::Database;
use tokio_postgres::error::SqlState;

use crate::database::roles::connect_as;
use crate::schema::upgrade::at_version;

#[tokio::test]
async fn a_row_that_breaks_a_rule_gets_a_check_violation_with_the_rules_name() {
    let db = Database::fresh().await;
    db.pending(1).await;
    for (rule, columns, values) in [
        ("destination_length", "destination", "''"),
        ("destination_length", "destination", "repeat('é', 129)"),
        ("type_length", "message_type", "''"),
        ("type_length", "message_type", "repeat('é', 257)"),
        ("group_length", "message_group", "repeat('é', 513)"),
        ("headers_object", "headers", "'[]'"),
        ("created_at_finite", "created_at", "'infinity'"),
        ("first_failed_at_finite", "first_failed_at", "'-infinity'"),
        ("attempts_range", "attempts", "-1"),
        ("attempts_range", "attempts", "1000000001"),
        ("lost_claims_range", "lost_claims", "-1"),
        ("lost_claims_range", "lost_claims", "1000000001"),
        ("dead_with_reason", "dead_at", "now()"),
        ("dead_with_reason", "dead_reason", "'refused'"),
        ("dispatched_or_dead", "dispatched_at, dead_at, dead_reason", "now(), now(), 'refused'"),
        ("holds_group_when_dead", "holds_group, message_group", "true, 'g'"),
        ("holds_group_when_dead", "holds_group, dead_at, dead_reason", "true, now(), 'refused'"),
    ] {
        let others =
            ["destination", "message_type", "payload"].into_iter().filter(|it| *it != columns);
        let others: Vec<_> = others.collect();
        let insert = format!(
            "INSERT INTO outbox.message ({columns}, {}) VALUES ({values}{})",
            others.join(", "),
            ", 'x'".repeat(others.len()),
        );
        for sql in [insert, format!("UPDATE outbox.message SET ({columns}) = ROW ({values})")] {
            assert_breaks(&db, &sql, rule).await;
        }
    }
    let nil = format!("UPDATE outbox.message SET message_id = '{}'", uuid::Uuid::nil());
    assert_breaks(&db, &nil, "id_given").await;
    let error =
        db.client.batch_execute("UPDATE outbox.message SET payload = NULL").await.unwrap_err();
    assert_eq!(error.code(), Some(&SqlState::NOT_NULL_VIOLATION));

    // A change of state always fires the trigger, so these start from a message that is dead
    // already.
    db.run("UPDATE outbox.message SET dead_at = now(), dead_reason = 'refused'").await;
    for (rule, change) in [
        ("dead_with_reason", "dead_reason = NULL"),
        ("dispatched_or_dead", "dispatched_at = now()"),
        ("holds_group_when_dead", "holds_group = true"),
    ] {
        assert_breaks(&db, &format!("UPDATE outbox.message SET {change}"), rule).await;
    }
}

#[tokio::test]
async fn a_row_at_every_limit_is_accepted() {
    let db = Database::fresh().await;
    db.run(
        "INSERT INTO outbox.message (destination, message_type, payload, message_group, attempts, lost_claims)
         VALUES (repeat('é', 128), repeat('é', 256), '', repeat('é', 512), 1000000000, 1000000000)",
    )
    .await;
    assert_eq!(db.count("pending").await, 1);
}

#[tokio::test]
async fn a_login_without_privileges_on_the_schema_inserts_through_a_view() {
    let db = Database::fresh().await;
    db.run(
        "CREATE VIEW public.events AS SELECT destination, message_type, payload, message_group FROM outbox.message;
         GRANT INSERT ON public.events TO PUBLIC",
    )
    .await;
    let insert = "INSERT INTO public.events VALUES (repeat('é', 128), repeat('é', 256), '', repeat('é', 512))";
    connect_as(&db, "pg_read_all_stats").await.batch_execute(insert).await.unwrap();
    assert_eq!(db.count("pending").await, 1);
}

#[tokio::test]
async fn enqueue_refuses_the_same_messages_in_the_same_words_as_schema_version_19() {
    let (db, earlier) = tokio::join!(Database::fresh(), at_version(19));
    for db in [&db, &earlier] {
        db.run("INSERT INTO outbox.destination (name, max_bytes) VALUES ('x', 1024)").await;
    }
    let mut rng = fastrand::Rng::with_seed(0);
    let mut n_accepted = 0;
    for _ in 0..600 {
        let mut values = [(); 9].map(|()| Some("x".to_owned()));
        if rng.bool() {
            values[7] = None; // No header.
        }
        for _ in 0..rng.usize(1..=2) {
            let lengths = [0, 128, 129, 256, 257, rng.usize(870..930), 1_024, 1_025];
            values[rng.usize(..9)] = match rng.u8(..8) {
                0 => None,
                1 => rng.choice(["*", "a\u{1}", "\u{ffff}", "é"]).map(str::to_owned),
                _ => Some("x".repeat(rng.choice(lengths).unwrap())),
            };
        }
        let (found, expected) = tokio::join!(refusal(&db, &values), refusal(&earlier, &values));
        assert_eq!(found, expected, "{values:?}");
        n_accepted += i32::from(found.is_none());
    }
    assert!((100..500).contains(&n_accepted), "{n_accepted}");
}

async fn refusal(db: &Database, values: &[Option<String>; 9]) -> Option<String> {
    let enqueue = "SELECT outbox.enqueue($1::text, $2::text, $3::text, $4::text, correlation_id => $5, traceparent => $6,
                       content_type => $7, headers => CASE WHEN $8::text IS NOT NULL THEN jsonb_build_object($8, $9::text) END)";
    let error =
        db.client.execute(enqueue, &values.each_ref().map(|value| value as _)).await.err()?;
    assert_eq!(error.code(), Some(&SqlState::INVALID_PARAMETER_VALUE), "{values:?}");
    let text = error.as_db_error().unwrap().to_string();
    let text = REWORDED.iter().fold(text, |text, (earlier, today)| text.replace(earlier, today));
    // The advice that follows the size limit names S3 since version 21.
    text.split_inclusive(".destination.max_bytes").next().map(str::to_owned)
}

/// The words of the earlier version's refusals, with today's.
const REWORDED: [(&str, &str); 5] = [
    ("has under ", "entry "),
    (" a value that ", " "),
    (
        "strings of 1 or more characters that XML 1.0 has, and numbers",
        "a non-empty string, or a number",
    ),
    ("all from U+0020 but", "U+0020 and above except"),
    (", as \"outbox\".destination", " (\"outbox\".destination"),
];

async fn assert_breaks(db: &Database, sql: &str, rule: &str) {
    let error = db.client.batch_execute(sql).await.expect_err(sql);
    let error = error.as_db_error().unwrap();
    let expected = (&SqlState::CHECK_VIOLATION, Some(&*format!("message_{rule}")));
    assert_eq!((error.code(), error.constraint()), expected, "{sql}");
}
