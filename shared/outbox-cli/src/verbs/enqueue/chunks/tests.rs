//! How `outbox enqueue` parses its JSON input and splits it into transactions. A *chunk* is a batch
//! of parsed messages. A transaction has one or more chunks.

use std::io::{self, Read};

use super::*;

const GOOD: &str = r#"{"destination":"orders","message_type":"t","payload":"p"}"#;

fn of<R: BufRead>(input: R) -> Chunks<R> {
    Chunks::new(FileReader::new(input, 1, false), Arc::default())
}

fn from_line(text: &str, line: u64) -> Chunks<&[u8]> {
    Chunks::new(FileReader::new(text.as_bytes(), line, false), Arc::default())
}

fn chunks(text: &str) -> Vec<Result<Chunk, BadLine>> {
    from_line(text, 1).collect()
}

/// The error, and the number of messages in the transactions that ended before it.
fn bad_line(text: &str) -> (u64, String) {
    let BadLine { line, problem } = chunks(text).pop().unwrap().unwrap_err();
    (line, problem)
}

/// Numbers of the lines of each transaction.
fn transactions(chunks: Vec<Result<Chunk, BadLine>>) -> Vec<Vec<u64>> {
    let mut transactions = vec![vec![]];
    for chunk in chunks.into_iter().map(Result::unwrap) {
        assert!(chunk.messages.len() <= CHUNK_MESSAGES);
        transactions.last_mut().unwrap().extend(chunk.messages.iter().map(|(line, _)| *line));
        if chunk.ends_transaction {
            transactions.push(vec![]);
        }
    }
    assert_eq!(transactions.pop(), Some(vec![]), "the last transaction has not ended");
    transactions
}

#[test]
fn the_input_is_split_into_transactions_of_a_thousand_messages() {
    let transactions = transactions(chunks(&format!("{GOOD}\n").repeat(2_345)));
    let expected: [Vec<u64>; 3] =
        [(1..=1_000).collect(), (1_001..=2_000).collect(), (2_001..=2_345).collect()];
    assert_eq!(transactions, expected);
}

#[test]
fn blank_lines_windows_line_ends_a_byte_order_mark_and_a_missing_last_line_end_are_fine() {
    let text = format!("\u{feff}{GOOD}\r\n\r\n \t\n{GOOD}");
    assert_eq!(transactions(chunks(&text)), [[1, 4]]);
    assert_eq!(transactions(chunks(&text.replace("\r\n", "\r"))), [[1, 4]]);
}

#[test]
fn objects_are_read_in_whatever_layout_json_allows() {
    let pretty = GOOD.replace(',', ",\n  ").replace('{', "{\n  ").replace('}', "\n}");
    for (text, lines) in [
        (format!("{GOOD}{GOOD} {GOOD}\n{GOOD}"), vec![1, 1, 1, 2]),
        (format!("{pretty}\n{pretty}\n"), vec![1, 6]),
        (format!("[{GOOD},{GOOD}]"), vec![1, 1]),
        (format!("[\n  {pretty},\n  {pretty}\n]\n"), vec![2, 7]),
        (format!("[]\n[{GOOD}]\n\u{feff}[{GOOD}\n,{GOOD}]"), vec![2, 3, 4]),
        (format!("\u{1e}{GOOD}\n\u{1e}{GOOD}\n"), vec![1, 2]),
    ] {
        assert_eq!(transactions(chunks(&text)), [lines], "{text}");
    }
}

#[test]
fn a_json_array_is_split_into_transactions_only_at_line_ends() {
    let in_a_line = format!("[{}]", vec![GOOD; 2_345].join(","));
    assert_eq!(transactions(chunks(&in_a_line)), [vec![1; 2_345]]);
    let array = format!("[\n{}\n]\n", vec![GOOD; 2_345].join(",\n"));
    let sizes: Vec<usize> = transactions(chunks(&array)).iter().map(Vec::len).collect();
    assert_eq!(sizes, [1_000, 1_000, 345]);
    let rest = transactions(from_line(&array, 1_002).collect());
    assert_eq!(rest[0][0], 1_002, "where the first transaction ended");
}

#[test]
fn a_syntax_error_between_objects_is_reported() {
    for (text, named) in [
        (format!("{GOOD},\n{GOOD}"), "unexpected comma"),
        (format!("[{GOOD},]"), "trailing comma"),
        (format!("[{GOOD} {GOOD}]"), "a comma is missing"),
        (format!("[{GOOD}"), "cut off"),
        (format!("{GOOD} \\."), "psql -XAtc"),
        (format!("# messages\n{GOOD}"), "JSON has no comments"),
        (format!("\"{GOOD}"), "an object with destination"),
    ] {
        let (line, problem) = bad_line(&text);
        assert!(line == 1 && problem.contains(named), "{problem}");
    }
}

#[test]
fn a_time_without_an_offset_is_in_utc_and_an_ambiguous_date_is_refused() {
    let read = |time: &str| {
        let text = GOOD.replace('}', &format!(r#","available_at":"{time}"}}"#));
        let chunk = chunks(&text).pop().unwrap();
        chunk.map(|chunk| chunk.messages[0].1.message.available_at.clone().unwrap())
    };
    for time in ["2027-01-07 18:00:00", "2027-01-07T18:00:00Z", "2027-01-07 20:00:00+02"] {
        assert_eq!(read(time).unwrap(), "2027-01-07T18:00:00.000000Z");
    }
    for time in ["2027-01-07 18:00 Europe/Berlin", "2027-01-07 18:00 CET", "0001-01-01T00:00:00Z"] {
        assert_eq!(read(time).unwrap(), time);
    }
    for time in ["07/01/2027", "07/01/2027 18:00 CET", "07/01/2027 18:00:00", "tomorrow"] {
        assert!(read(time).unwrap_err().problem.contains("in UTC"));
    }
}

#[test]
fn an_empty_file_is_an_empty_transaction() {
    assert_eq!(transactions(chunks("")), [[0; 0]]);
    assert_eq!(transactions(chunks("\n\n")), [[0; 0]]);
}

#[test]
fn the_from_line_option_skips_earlier_lines_without_parsing_them() {
    let text = format!("nonsense\n{GOOD}\n{GOOD}");
    assert_eq!(transactions(from_line(&text, 3).collect()), [[3]]);
}

#[test]
fn reading_can_continue_at_any_line_between_the_objects_of_arrays() {
    let text = format!("[\n{GOOD},\n{GOOD}\n,{GOOD}\n]\n[{GOOD}\n]\n{GOOD}");
    for first in 1..=8 {
        let expected: Vec<u64> = [2, 3, 4, 6, 8].into_iter().filter(|&it| it >= first).collect();
        assert_eq!(transactions(from_line(&text, first).collect()), [expected]);
    }
}

#[test]
fn an_array_that_is_cut_off_is_also_refused_after_skipped_lines() {
    for rest in [format!("{GOOD},"), format!("{GOOD},\n{GOOD}"), format!("]\n[{GOOD}")] {
        let text = format!("[\n{rest}\n");
        let BadLine { problem, .. } = from_line(&text, 2).last().unwrap().unwrap_err();
        assert!(problem.contains("cut off"), "{rest}: {problem}");
    }
}

#[test]
fn reading_stops_at_a_bad_line_with_an_error_that_gives_its_position_and_cause() {
    for (bad, named) in [
        ("nonsense", "column 2"),
        (r#"{"destination":"d","message_type":"t"}"#, "missing field `payload`"),
        (r#"{"destination":"d","message_type":"t","payload":"p","group":"g"}"#, "`group`"),
        (r#"{"destination":"d","message_type":"t","payload":null}"#, "payload is null"),
        (r#"{"destination":"d","message_type":"t" // why"#, "JSON has no comments"),
        (r#"{"destination":"d","message_type":"t","payload":"p",}"#, "trailing comma"),
        (r#"{"destination":"d" "message_type":"t"}"#, "column 20"),
    ] {
        let (line, problem) = bad_line(&format!("{GOOD}\n\n{bad}\n{GOOD}\n"));
        assert_eq!(line, 3);
        assert!(problem.contains(named) && !problem.contains("line 1"), "{problem}");
    }
}

#[test]
fn a_type_error_names_the_type_but_not_the_value() {
    for (field, named) in [
        (r#""headers":"s3cret, expected \" too""#, "invalid type: string, expected a map"),
        (r#""available_at":4111111111111111"#, "invalid type: integer, expected a string"),
        (r#""message_group":true"#, "invalid type: boolean, expected a string"),
        (r#""message_id":"s3cret""#, "UUID parsing failed"),
    ] {
        let bad = format!(r#"{{"destination":"d","message_type":"t","payload":"p",{field}}}"#);
        let (_, problem) = bad_line(&bad);
        assert!(problem.starts_with(named) && problem.contains("(column "), "{problem}");
        assert!(!problem.contains("s3cret") && !problem.contains("4111"), "{problem}");
    }
}

#[test]
fn a_bad_line_aborts_only_its_own_transaction() {
    let text = format!("{}x\n{GOOD}\n", format!("{GOOD}\n").repeat(1_250));
    let mut chunks = chunks(&text);
    assert_eq!(chunks.pop().unwrap().unwrap_err().line, 1_251);
    let ended = chunks.iter().rposition(|chunk| chunk.as_ref().unwrap().ends_transaction);
    let committed: usize =
        chunks[..=ended.unwrap()].iter().map(|c| c.as_ref().unwrap().messages.len()).sum();
    assert_eq!(committed, 1_000);
}

#[test]
fn an_endless_line_is_refused_before_it_fills_the_memory() {
    let mut chunks = of(io::BufReader::new(io::repeat(b' ')));
    let BadLine { line, problem } = chunks.next().unwrap().unwrap_err();
    assert!(line == 1 && problem.contains("longer than 1 MiB"), "{problem}");
    assert!(chunks.next().is_none());
}

#[test]
fn large_messages_go_in_smaller_chunks() {
    let large = GOOD.replace(":\"p\"", &format!(":\"{}\"", "p".repeat(1_400_000)));
    let chunks = chunks(&format!("{large}\n").repeat(4));
    let sizes: Vec<usize> = chunks.iter().map(|c| c.as_ref().unwrap().messages.len()).collect();
    assert_eq!(sizes, [3, 1]);
}

#[test]
fn an_endless_object_or_gap_is_refused() {
    for (start, filler, named) in
        [(r#"{"payload":""#, b'x', "longer than 64 MiB"), (GOOD, b'\n', "longer than 1 MiB")]
    {
        let input = io::BufReader::new(start.as_bytes().chain(io::repeat(filler)));
        let BadLine { problem, .. } = of(input).find_map(Result::err).unwrap();
        assert!(problem.contains(named), "{problem}");
    }
}

#[test]
fn messages_and_errors_do_not_depend_on_how_the_input_arrives() {
    let object =
        "{\"destination\":\"d\",\r\n\"message_type\":\"t\",\r\"payload\":[-1.5e3, \"ü\\u00fc\"]}";
    let good = format!("{object}\r\n{object}{GOOD}\r\n");
    for n_bytes in 1..=good.len() {
        let read = |text: &str| of(io::BufReader::with_capacity(n_bytes, text.as_bytes())).next();
        let messages = read(&good).unwrap().unwrap().messages;
        let found: Vec<_> = messages.iter().map(|(n, it)| (*n, &*it.message.payload)).collect();
        let payload = r#"[-1.5e3,"ü\u00fc"]"#;
        assert_eq!(found, [(1, payload), (4, payload), (6, "p")], "{n_bytes}");

        let bad = read(&format!("{good}{}", object.replace("e3", "e3 x"))).unwrap().unwrap_err();
        let place = "(column 19 of an object that begins in line 7)";
        assert!(bad.line == 9 && bad.problem.contains(place), "{bad:?}");
    }
}

#[test]
fn an_oversized_key_field_or_list_is_refused_without_being_quoted() {
    for (text, named) in [
        (format!(r#"{{"{}":1}}"#, "k".repeat(257)), "longer than 256 bytes"),
        (format!(r#"{{"last_error":"{}"}}"#, "e".repeat(4 << 20)), "last_error is longer than 4"),
        (format!(r#"{{"payload":"{}"}}"#, "p".repeat((16 << 20) + 1)), "more than 16 MiB"),
        (format!(r#"{{"messages":[{}]}}"#, vec![GOOD; 100_001].join(",")), "100000 entries"),
    ] {
        let (_, problem) = bad_line(&text);
        assert!(problem.contains(named) && problem.len() < 200, "{named}");
    }
}

#[test]
fn a_complete_line_is_available_while_the_next_line_is_still_incomplete() {
    let text = format!("{GOOD}\n{GOOD} {{\"dest");
    let lines = Arc::new(Mutex::new(Chunk::default()));
    Chunks::new(FileReader::new(text.as_bytes(), 1, false), lines.clone()).next();
    let lines = lock(&lines);
    assert_eq!((lines.messages.len(), lines.lines_read), (1, 1));
}

#[test]
fn backslashes_are_read_as_json_says_without_a_warning() {
    for line in [
        r#"{"destination" : "d", "message_type" : "t", "payload" : "C:\\temp"}"#,
        r#"{"payload": "C:\\temp", "destination": "d", "message_type": "t"}"#,
        r#"{"destination":"d","message_type":"t","payload":"C:\\temp","payload_bytes":7}"#,
        r#"{"destination":"d","message_type":"t","payload":"C:\\temp","payload_bytes":2}"#,
    ] {
        let Chunk { messages, warnings, .. } = chunks(line).pop().unwrap().unwrap();
        assert_eq!((&*messages[0].1.message.payload, warnings.len()), (r"C:\temp", 0), "{line}");
    }
}

/// `payload_bytes` is the size of the original payload. `--keep-backslashes` accepts the line
/// anyway.
#[test]
fn a_line_is_refused_if_its_payload_bytes_field_shows_that_backslashes_were_doubled() {
    for payload in ["two\nlines", r"C:\temp", "\u{1}"] {
        let row = serde_json::json!({
            "destination": "d", "message_type": "t", "payload": payload, "payload_bytes": payload.len(),
        });
        for line in [row.to_string(), format!(r#"{{"messages":[{row}]}}"#)] {
            assert_eq!(chunks(&line).pop().unwrap().unwrap().warnings, [""; 0]);
            let doubled = line.replace('\\', r"\\");
            assert!(bad_line(&doubled).1.contains("doubled"), "{doubled}");
            let mut kept =
                Chunks::new(FileReader::new(doubled.as_bytes(), 1, true), Arc::default());
            assert!(kept.next().unwrap().is_ok());
        }
    }
}
