//! Whatever `discard --save` writes, `enqueue --file` stores unchanged.

use fastrand::Rng;
use outbox_tests::Database;
use serde_json::json;
use tokio_postgres::types::ToSql;

use super::{Folder, n_messages};
use crate::cli::outbox;
use crate::cli::via::{MARK_ALL_DEAD, run};

const N_MESSAGES: i64 = 150;

/// Each group keeps its order. A group of backdated messages may draw new ids at the commit.
const STORED: &str = "
    SELECT array_agg((message_id, destination, message_type, message_group, payload, headers, content_type, correlation_id,
                      created_at, traceparent, tracestate, CASE WHEN available_at > now() THEN available_at END)::text
                     ORDER BY message_group, id)
    FROM outbox.message";

const SCHEDULE_HALF: &str =
    "UPDATE outbox.message SET available_at = now() + id * interval '1 hour' WHERE id % 2 = 0";

/// With these alone, a file looks as if `COPY` had doubled its backslashes.
const LIKE_ESCAPES: &[&str] = &[r"\n", r"\t", r"\\", r"\u0041", r"\/", r"D:\reports", "a"];

const ANYTHING: &[&str] = &[
    "\\",
    r"\n",
    r"\N",
    r"\.",
    r"\u0000",
    r"\ud83d",
    "\"",
    "'",
    "\n",
    "\r\n",
    "\r",
    "\t",
    " ",
    "{",
    "}",
    "[",
    ",",
    "null",
    "1.10",
    "1e400",
    "ü",
    "u\u{308}",
    "🦀",
    "\u{7f}",
    "\u{85}",
    "\u{2028}",
    "\u{202e}",
    "\u{feff}",
    "\u{fffd}",
    "\u{10ffff}",
];

const NUMBERS: &[&str] = &["12345678901234567890123", "1.10", "-0.000000000000000000001", "1e30"];

fn text(rng: &mut Rng, pieces: &[&str]) -> String {
    (0..rng.usize(1..8)).map(|_| pieces[rng.usize(..pieces.len())]).collect()
}

async fn enqueue_any(db: &Database, rng: &mut Rng, pieces: &[&str]) {
    let number = NUMBERS[rng.usize(..NUMBERS.len())];
    let headers = format!(r#"{{"text": {}, "number": {number}}}"#, json!(text(rng, pieces)));
    let (payload, bytes) = if rng.u8(..4) == 0 {
        ("$1::bytea", (0..rng.usize(1..40)).map(|_| rng.u8(..)).collect())
    } else {
        ("convert_from($1, 'UTF8')", text(rng, pieces).into_bytes())
    };
    let sql = format!(
        "SELECT outbox.enqueue('orders', 't', {payload}, message_group => $2::text, headers => $3::text::jsonb,
                               correlation_id => $4::text, traceparent => $5::text, tracestate => $6::text)"
    );
    let group = rng.bool().then(|| text(rng, LIKE_ESCAPES));
    let correlation_id = rng.bool().then(|| text(rng, LIKE_ESCAPES));
    let parent = rng.bool().then(|| format!("00-{:032x}-{:016x}-01", rng.u128(1..), rng.u64(1..)));
    let state = parent.as_ref().map(|_| format!("a={}", text(rng, LIKE_ESCAPES)));
    let params: [&(dyn ToSql + Sync); 6] =
        [&bytes, &group, &headers, &correlation_id, &parent, &state];
    db.client.execute(&sql, &params).await.unwrap();
}

#[tokio::test]
async fn any_saved_message_is_enqueued_unchanged() {
    let (db, folder) = (Database::fresh().await, Folder::new());
    let (dead, waiting) =
        ((MARK_ALL_DEAD, "--all"), (SCHEDULE_HALF, "--pending --destination orders"));
    for (seed, pieces, (prepare, selection)) in
        [(1, LIKE_ESCAPES, dead), (2, ANYTHING, dead), (3, ANYTHING, waiting)]
    {
        let mut rng = Rng::with_seed(seed);
        db.run("DELETE FROM outbox.message").await;
        for _ in 0..N_MESSAGES {
            enqueue_any(&db, &mut rng, pieces).await;
        }
        // After this correction, the size from the insert is that of the unescaped payload.
        db.run(
            r"SELECT outbox.enqueue('orders', 'corrected', E'a\nb');
              UPDATE outbox.message SET payload = 'a\nb' WHERE message_type = 'corrected'",
        )
        .await;
        db.run(prepare).await;
        let before: Vec<String> = db.value(STORED).await;

        let name = seed.to_string();
        let saved = run(folder.discard(&db.url(), selection, &name)).await;
        assert_eq!((saved.code, n_messages(&db).await), (Some(0), 0), "{}", saved.output);
        let path = folder.0.join(name);
        let enqueued = outbox(&db.url(), &["enqueue", "--file", path.to_str().unwrap()]).await;
        assert_eq!((enqueued.code, &enqueued.output), (Some(0), &enqueued.stdout), "seed {seed}");
        assert_eq!(db.value::<Vec<String>>(STORED).await, before, "seed {seed}");
    }
}
