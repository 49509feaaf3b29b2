//! `outbox enqueue`

use std::fmt::Write as _;
use std::process::Stdio;

use outbox_tests::Database;
use serde_json::{Value, json};
use tokio::process::Child;

use super::command;

mod encodings;
mod exports;
mod interrupted;
mod pipes;
mod pooled;

/// Runs `outbox enqueue` with `input` in a file on standard input. Returns the exit code and all
/// output.
pub(super) async fn enqueue(
    database_url: &str,
    input: &str,
    args: &[&str],
) -> (Option<i32>, String) {
    all_output(start(database_url, file_of(input), args)).await
}

/// Like [`enqueue`], through a pipe.
pub(super) async fn enqueue_piped(
    database_url: &str,
    input: &str,
    args: &[&str],
) -> (Option<i32>, String) {
    let mut child = start(database_url, Stdio::piped(), args);
    pipes::write(&mut child, input).await;
    all_output(child).await
}

async fn all_output(child: Child) -> (Option<i32>, String) {
    let output = child.wait_with_output().await.unwrap();
    let bytes = [output.stdout, output.stderr].concat();
    (output.status.code(), String::from_utf8(bytes).unwrap())
}

fn start(database_url: &str, input: Stdio, args: &[&str]) -> Child {
    let args = [&["enqueue", "--output", "json", "--file", "-"], args].concat();
    let mut command = command(database_url, &args);
    command.stdin(input).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap()
}

/// Puts the text in a regular file, which is one transaction.
fn file_of(text: &(impl AsRef<[u8]> + ?Sized)) -> Stdio {
    let path = std::env::temp_dir().join(format!("outbox-{}.ndjson", uuid::Uuid::new_v4()));
    std::fs::write(&path, text).unwrap();
    let file = std::fs::File::open(&path).unwrap();
    std::fs::remove_file(path).unwrap();
    file.into()
}

/// Waits for the process, and returns its exit code, JSON output and standard error.
async fn ended(child: Child) -> (Option<i32>, Value, String) {
    let output = child.wait_with_output().await.unwrap();
    let text = String::from_utf8(output.stderr).unwrap();
    let answer = serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{text}"));
    (output.status.code(), answer, text)
}

/// One input line for each number, with the number as its payload.
fn lines(numbers: std::ops::RangeInclusive<u32>) -> String {
    numbers.fold(String::new(), |mut text, n| {
        let line =
            json!({ "destination": "orders", "message_type": "t", "payload": n.to_string() });
        writeln!(text, "{line}").unwrap();
        text
    })
}

async fn payloads(db: &Database) -> Vec<String> {
    db.value("SELECT array_agg(payload ORDER BY id) FROM outbox.message").await
}

#[tokio::test]
async fn a_stream_is_enqueued_in_order_under_the_role_of_a_producer() {
    let db = Database::fresh().await;
    let input =
        format!("\u{feff}{}\r\n\r\n   \n{}", lines(1..=1_200).trim_end(), lines(1_201..=2_500));
    let (code, output) = enqueue(&db.url_as("outbox_producer").await, &input, &[]).await;
    assert_eq!(code, Some(0), "{output}");
    let expected = json!({ "enqueued": 2_500, "last_line": 2_502 });
    assert_eq!(serde_json::from_str::<Value>(&output).unwrap(), expected);
    let expected: Vec<String> = (1..=2_500).map(|n: u32| n.to_string()).collect();
    assert_eq!(payloads(&db).await, expected);
}

#[tokio::test]
async fn enqueueing_a_file_again_reports_how_many_messages_already_exist() {
    let db = Database::fresh().await;
    let line = |n: u32| {
        let id = format!("0192a4c8-1111-7abc-8def-{n:012}");
        json!({ "destination": "orders", "message_type": "t", "payload": "p", "message_id": id })
            .to_string()
    };
    let file = |numbers: &[u32]| numbers.iter().map(|n| line(*n) + "\n").collect::<String>();
    let url = db.url_as("outbox_producer").await;
    let run = async |input: String| {
        let (code, text) = enqueue(&url, &input, &[]).await;
        assert_eq!(code, Some(0), "{text}");
        serde_json::from_str::<Value>(&text).unwrap()
    };
    assert_eq!(run(file(&[1, 2, 3])).await, json!({ "enqueued": 3, "last_line": 3 }));
    let again = json!({ "enqueued": 2, "already_there": 4, "last_line": 6 });
    assert_eq!(run(file(&[1, 2, 3, 4, 5, 4])).await, again);
    assert_eq!(db.value::<i64>("SELECT count(*) FROM outbox.message").await, 5);
}

#[tokio::test]
async fn a_number_in_the_headers_of_a_line_keeps_its_digits() {
    let db = Database::fresh().await;
    let headers = r#"{"n": 12345678901234567890123, "price": 1.10}"#;
    let line = format!(
        r#"{{"destination": "orders", "message_type": "t", "payload": "p", "headers": {headers}}}"#
    );
    let (code, output) = enqueue(&db.url_as("outbox_producer").await, &line, &[]).await;
    assert_eq!(code, Some(0), "{output}");
    assert_eq!(db.value::<String>("SELECT headers::text FROM outbox.message").await, headers);
}

#[tokio::test]
async fn every_field_of_a_line_reaches_its_column() {
    let db = Database::fresh().await;
    let line = json!({
        "destination": "orders", "message_type": "order.placed.v1", "payload": " {\"id\": 1.10} ",
        "message_group": "customer-7", "message_id": "0192a4c8-1111-7abc-8def-000000000042",
        "headers": { "tenant": "acme", "amount": 1.5 }, "available_at": "2030-01-02T03:04:05Z",
        "correlation_id": "order-42", "traceparent": "00-aa-bb-01", "tracestate": "a=1",
        "content_type": "text/plain",
    });
    let (code, output) = enqueue(&db.url(), &line.to_string(), &[]).await;
    assert_eq!(code, Some(0), "{output}");
    let row: Value = db
        .value(
            "SELECT to_jsonb(m) || jsonb_build_object('available_at', to_char(available_at AT TIME ZONE 'UTC',
                'YYYY-MM-DD\"T\"HH24:MI:SS\"Z\"')) FROM outbox.message AS m",
        )
        .await;
    for (name, value) in line.as_object().unwrap() {
        assert_eq!(&row[name], value, "{name}");
    }
}

/// The database refuses the first bad line, and the parser the second.
#[tokio::test]
async fn a_file_with_a_bad_line_enqueues_nothing_so_the_mended_file_has_no_duplicates() {
    let db = Database::fresh().await;
    for bad in [lines(2_400..=2_400).replace("orders", ""), "nonsense\n".to_owned()] {
        let input = [lines(1..=2_399), bad, lines(2_401..=2_500)].concat();
        let (code, answer, output) = ended(start(&db.url(), file_of(&input), &[])).await;
        let expected = json!({ "enqueued": 0, "last_line": 0, "next_line": 1 });
        assert_eq!((code, answer), (Some(1), expected), "{output}");
        assert!(
            output.contains("line 2400: ") && output.contains("nothing was enqueued"),
            "{output}"
        );
        assert_eq!(db.count("pending").await, 0);
    }

    let (code, output) = enqueue(&db.url(), &lines(1..=2_500), &[]).await;
    assert_eq!(code, Some(0), "{output}");
    let expected: Vec<String> = (1..=2_500).map(|n: u32| n.to_string()).collect();
    assert_eq!(payloads(&db).await, expected);
    assert_eq!(db.value::<i64>("SELECT count(DISTINCT xmin::text) FROM outbox.message").await, 1);
}

#[tokio::test]
async fn after_a_bad_line_in_a_pipe_the_error_gives_the_option_that_resumes_it() {
    let db = Database::fresh().await;
    let mut child = start(&db.url(), Stdio::piped(), &[]);
    pipes::write(&mut child, lines(1..=3)).await;
    pipes::committed(&db, 3).await;
    pipes::write(&mut child, lines(4..=4).replace("orders", "")).await;
    let (code, answer, output) = ended(child).await;
    assert_eq!((code, answer), (Some(1), json!({ "enqueued": 3, "last_line": 3, "next_line": 4 })));
    assert!(output.contains("line 4: ") && output.contains("destination is empty"), "{output}");
    assert!(output.contains("--from-line 4"), "{output}");

    let (code, output) = enqueue_piped(&db.url(), &lines(1..=6), &["--from-line", "4"]).await;
    assert_eq!(code, Some(0), "{output}");
    assert_eq!(payloads(&db).await, ["1", "2", "3", "4", "5", "6"]);
}

/// The user gets an error with a line number now, instead of a dead message later.
#[tokio::test]
async fn an_unsendable_message_is_rejected_with_its_line_and_the_allowed_values() {
    let db = Database::fresh().await;
    let bad = |fields: &str| format!(r#"{{"destination":"orders","message_type":"t",{fields}}}"#);
    for (bad, named) in [
        (bad(r#""payload":"""#), "payload is empty; allowed: "),
        (bad(r#""payload":"secret\u0001""#), "payload has the character U+0001 at byte 6"),
        (bad(r#""payload":"secret","headers":{"a b":"x"}"#), "has the name \"a b\""),
    ] {
        let input = [lines(1..=3), bad, "\n".to_owned(), lines(5..=9)].concat();
        let (code, output) = enqueue(&db.url_as("outbox_producer").await, &input, &[]).await;
        assert_eq!(code, Some(1), "{output}");
        assert!(output.contains("line 4: ") && output.contains(named), "{output}");
        assert!(output.contains("(For example ") && !output.contains("secret"), "{output}");
        assert_eq!(db.count("pending").await, 0);
    }
}

#[tokio::test]
async fn a_missing_file_is_a_usage_error() {
    let args = ["enqueue", "--file", "/nowhere/events.ndjson"];
    let ended = super::outbox("postgres://nobody@127.0.0.1:1/nothing", &args).await;
    assert_eq!(ended.code, Some(2));
    assert!(super::sentence(&ended).contains("/nowhere/events.ndjson"), "{}", ended.output);
}

#[tokio::test]
async fn reusing_a_message_id_with_another_type_fails_and_names_the_line() {
    let db = Database::fresh().await;
    let id = uuid::Uuid::new_v4();
    let lines = ["placed", "placed", "paid"].map(|message_type| {
        json!({ "destination": "orders", "message_type": message_type, "payload": "{}", "message_id": id })
            .to_string()
    });
    let (code, output) = enqueue(&db.url_as("outbox_producer").await, &lines.join("\n"), &[]).await;
    assert_eq!(code, Some(1), "{output}");
    assert!(output.contains("line 3: ") && output.contains("OB002"), "{output}");
    assert_eq!(db.count("pending").await, 0);
}

#[tokio::test]
async fn a_conflict_with_an_earlier_part_of_the_file_names_the_message_id_and_its_lines() {
    let (db, id) = (Database::fresh().await, uuid::Uuid::new_v4());
    let [first, last] = ["placed", "paid"].map(|message_type| {
        let line = json!({ "destination": "orders", "message_type": message_type, "payload": "{}", "message_id": id });
        format!("{line}\n")
    });
    let (code, output) = enqueue(&db.url(), &[first, lines(2..=1_002), last].concat(), &[]).await;
    assert_eq!(code, Some(1), "{output}");
    assert!(
        output.contains("lines 1001 to 1003: ") && output.contains(&id.to_string()),
        "{output}"
    );
    assert_eq!(db.count("pending").await, 0);
}

#[tokio::test]
async fn text_that_looks_like_hex_is_enqueued_as_it_is() {
    let db = Database::fresh().await;
    let line = json!({ "destination": "orders", "message_type": "t", "payload": r"\x00ff" });
    let input = format!("{}{line}\n{}", lines(1..=1), lines(3..=3));
    let (code, output) = enqueue(&db.url(), &input, &[]).await;
    assert_eq!(code, Some(0), "{output}");
    assert_eq!(payloads(&db).await, ["1", r"\x00ff", "3"]);
}

#[tokio::test]
async fn if_a_resumed_file_fails_before_any_commit_the_error_suggests_the_same_start_line() {
    let db = Database::fresh().await;
    let input = lines(1..=7) + "nonsense";
    let (code, answer, output) =
        ended(start(&db.url(), file_of(&input), &["--from-line", "5"])).await;
    assert_eq!((code, answer), (Some(1), json!({ "enqueued": 0, "last_line": 4, "next_line": 5 })));
    assert!(output.contains("continue with --from-line 5"), "{output}");
}

/// An interrupted pipe can name the line after its last, so that start must work there.
#[tokio::test]
async fn a_start_past_the_end_is_an_error() {
    let db = Database::fresh().await;
    for (n_lines, from_line, of_file, of_pipe) in
        [(0, "1", 0, 0), (0, "2", 2, 2), (2, "2", 0, 0), (2, "3", 2, 0), (2, "4", 2, 2)]
    {
        let (input, args) = (lines(1..=n_lines), ["--from-line", from_line]);
        for ((code, output), expected) in [
            (enqueue(&db.url(), &input, &args).await, of_file),
            (enqueue_piped(&db.url(), &input, &args).await, of_pipe),
        ] {
            let found = (code, output.contains("past the end"));
            assert_eq!(
                found,
                (Some(expected), expected != 0),
                "{from_line} of {n_lines}: {output}"
            );
        }
    }
    assert_eq!(payloads(&db).await, ["2", "2"]);
}
