//! A file of messages, in whatever layout JSON allows, read in chunks and never as a whole.
//!
//! One object a line, several, or one over many lines; beside each other or in an array.

use std::io::{self, BufRead};

use outbox::json_problem;
use outbox_ops::read_time;
use serde::Deserialize;

use super::given::{Given, Written};
use super::source::Source;

/// Messages of one transaction, at least: it ends with a line, so that one can go on with the next.
const TRANSACTION_MESSAGES: usize = 1_000;

/// A chunk is held in memory and sent at once, so it is bounded in number and in bytes. A transaction usually fits into one,
/// so that its groups are known before it locks them.
const CHUNK_MESSAGES: usize = 2 * TRANSACTION_MESSAGES;
const CHUNK_BYTES: u64 = 4 << 20;

/// Longest object. The largest payload has 16 MiB, and quotes and line ends in it are escaped.
const MAX_OBJECT_BYTES: u64 = 64 << 20;

/// Most blanks between two objects.
const MAX_GAP_BYTES: u64 = 1 << 20;

/// Messages that follow one another, all of one transaction.
#[derive(Debug, Default)]
pub(super) struct Chunk {
    /// Each with the number of the line where it begins, from 1.
    pub(super) messages: Vec<(u64, Written)>,
    /// Whether the transaction ends with this chunk.
    pub(super) ends_transaction: bool,
    /// Lines of the file up to the end of this chunk.
    pub(super) lines_read: u64,
}

/// A line that holds no message, and why.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct BadLine {
    pub(super) line: u64,
    pub(super) problem: String,
}

/// The chunks of a file. After a bad line there are no more.
pub(super) struct Chunks<R> {
    source: Source<R>,
    from_line: u64,
    place: Place,
    in_transaction: usize,
    is_over: bool,
}

/// Where the next byte stands, which tells what may come.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Place {
    /// Outside of an array.
    Outside,
    /// Behind the [ of an array.
    ArrayStart,
    /// Behind an object of an array.
    Object,
    /// Behind a comma of an array.
    Comma,
    /// In a file whose beginning was skipped: there may be an array around it.
    Unknown,
}

/// What comes next.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Next {
    Object,
    Line,
    End,
}

impl<R: BufRead> Chunks<R> {
    /// Skips the lines before `from_line`, whatever they hold.
    pub(super) fn new(input: R, from_line: u64) -> Self {
        let place = if from_line > 1 { Place::Unknown } else { Place::Outside };
        let source = Source::new(input, MAX_OBJECT_BYTES);
        Self { source, from_line, place, in_transaction: 0, is_over: false }
    }

    fn next_chunk(&mut self) -> Result<Chunk, BadLine> {
        self.skip_lines()?;
        let mut chunk = Chunk::default();
        let end = self.source.n_bytes + CHUNK_BYTES;
        while chunk.messages.len() < CHUNK_MESSAGES && self.source.n_bytes < end {
            if self.skip_to(Next::Object)? == Next::End {
                chunk.ends_transaction = true;
                self.is_over = true;
                break;
            }
            let line = self.source.line;
            let messages = self.read_object()?;
            self.in_transaction += messages.len();
            chunk.messages.extend(messages.into_iter().map(|message| (line, message)));
            if self.in_transaction >= TRANSACTION_MESSAGES {
                let next = self.skip_to(Next::Line)?;
                if next != Next::Object {
                    chunk.ends_transaction = true;
                    self.is_over = next == Next::End;
                    break;
                }
            }
        }
        if chunk.ends_transaction {
            self.in_transaction = 0;
        }
        chunk.lines_read = self.source.lines_read();
        Ok(chunk)
    }

    fn skip_lines(&mut self) -> Result<(), BadLine> {
        while self.source.line < self.from_line {
            match self.source.next() {
                Ok(Some(b'\n')) => self.source.begin(MAX_OBJECT_BYTES),
                Ok(Some(_)) => {}
                Ok(None) => break,
                Err(error) => return Err(self.unread(&error)),
            }
        }
        Ok(())
    }

    /// Reads what stands between objects, up to the next one or no further than the end of the line.
    fn skip_to(&mut self, wanted: Next) -> Result<Next, BadLine> {
        use Place::{ArrayStart, Comma, Object, Outside, Unknown};
        self.source.begin(MAX_GAP_BYTES);
        loop {
            let Some(byte) = self.source.peek().map_err(|error| self.unread(&error))? else {
                return match self.place {
                    Outside | Unknown => Ok(Next::End),
                    _ => {
                        Err(self.bad("the file ends inside an array: it is cut off, or lacks a ]"))
                    }
                };
            };
            self.place = match (byte, self.place) {
                // A byte order mark stands where files were joined, a record separator in a JSON sequence.
                (b' ' | b'\t' | b'\n' | 0x1e | 0xef | 0xbb | 0xbf, place) => place,
                (b',' | b'[' | b']', Unknown) => Unknown,
                (b'[', Outside) => ArrayStart,
                (b',', Object) => Comma,
                (b']', ArrayStart | Object) => Outside,
                (b']', Comma) => return Err(self.bad("trailing comma before the end of an array")),
                (b',', Outside) => {
                    return Err(self.bad(
                        "unexpected comma between objects: remove it, or put them in an array",
                    ));
                }
                (_, Object) => {
                    return Err(self.bad("a comma is missing between objects of an array"));
                }
                _ => return Ok(Next::Object),
            };
            self.source.next().map_err(|error| self.unread(&error))?;
            if byte == b'\n' && wanted == Next::Line {
                return Ok(Next::Line);
            }
        }
    }

    /// Reads one object. The parser takes byte after byte, so that it names the first that is wrong.
    fn read_object(&mut self) -> Result<Vec<Written>, BadLine> {
        self.source.begin(MAX_OBJECT_BYTES);
        let line = self.source.line;
        let column = self.source.column;
        let first = self.source.peek().map_err(|error| self.unread(&error))?;
        let mut parser = serde_json::Deserializer::from_reader(&mut self.source);
        let given = Given::deserialize(&mut parser);
        let Given(mut messages) = given.map_err(|error| {
            let mut problem = json_problem(&error, self.source.last);
            if first != Some(b'{') {
                problem += "; a message is a JSON object: {\"destination\": \"orders\", ...}";
            } else if problem.contains("unicode code point") {
                problem = String::from("a character that is not UTF-8; save the file as UTF-8");
            }
            if error.line() == 0 {
                return BadLine { line, problem };
            }
            if error.is_eof() {
                let problem = format!("{problem}: the object that begins here is cut off");
                return BadLine { line, problem };
            }
            if error.line() == 1 {
                let column = column + error.column();
                return BadLine { line, problem: format!("{problem} (column {column})") };
            }
            // The beginning may be what is wrong: a line that was cut off goes on in the next.
            let column = error.column();
            let begin = line;
            let line = line + error.line() as u64 - 1;
            let problem =
                format!("{problem} (column {column} of an object that begins in line {begin})");
            BadLine { line, problem }
        })?;
        if self.place != Place::Outside && self.place != Place::Unknown {
            self.place = Place::Object;
        }
        for available_at in messages.iter_mut().filter_map(|it| it.message.available_at.as_mut()) {
            if is_clear_to_postgres(available_at) {
                continue;
            }
            // The database would read it by its own time zone and date style.
            let Some(time) = read_time(available_at) else {
                let problem = "available_at is not a valid time. Write it like 2026-12-24T18:00:00Z or \
                     2026-12-24T19:00:00+01:00; a time without an offset is in UTC";
                return Err(BadLine { line, problem: problem.to_owned() });
            };
            *available_at = humantime::format_rfc3339_micros(time).to_string();
        }
        Ok(messages)
    }

    fn bad(&self, problem: &str) -> BadLine {
        BadLine { line: self.source.line, problem: problem.to_owned() }
    }

    fn unread(&self, error: &io::Error) -> BadLine {
        self.bad(&format!("cannot be read: {error}"))
    }
}

impl<R: BufRead> Iterator for Chunks<R> {
    type Item = Result<Chunk, BadLine>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.is_over {
            return None;
        }
        let chunk = self.next_chunk();
        self.is_over |= chunk.is_err();
        Some(chunk)
    }
}

/// Whether any database reads this time alike: it names its zone (`Europe/Berlin`, `CET`), or is the zero time of Go and .NET.
fn is_clear_to_postgres(time: &str) -> bool {
    let names_zone = |(local, zone): (&str, &str)| {
        zone.len() >= 3 && zone.starts_with(char::is_alphabetic) && read_time(local).is_some()
    };
    time.starts_with("0001-01-01T00:00:00")
        || (read_time(time).is_none() && time.rsplit_once(' ').is_some_and(names_zone))
}

#[cfg(test)]
mod tests {
    use super::*;

    const GOOD: &str = r#"{"destination":"orders","message_type":"t","payload":"p"}"#;

    fn chunks(text: &str) -> Vec<Result<Chunk, BadLine>> {
        Chunks::new(text.as_bytes(), 1).collect()
    }

    /// What is wrong, after how many messages of ended transactions.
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
    fn a_transaction_ends_after_a_thousand_messages_and_at_the_end() {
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
    fn a_transaction_ends_with_a_line_also_within_an_array() {
        let in_a_line = format!("[{}]", vec![GOOD; 2_345].join(","));
        assert_eq!(transactions(chunks(&in_a_line)), [vec![1; 2_345]]);
        let array = format!("[\n{}\n]\n", vec![GOOD; 2_345].join(",\n"));
        let sizes: Vec<usize> = transactions(chunks(&array)).iter().map(Vec::len).collect();
        assert_eq!(sizes, [1_000, 1_000, 345]);
        let rest = transactions(Chunks::new(array.as_bytes(), 1_002).collect());
        assert_eq!(rest[0][0], 1_002, "where the first transaction ended");
    }

    #[test]
    fn what_is_wrong_between_objects_is_named() {
        for (text, named) in [
            (format!("{GOOD},\n{GOOD}"), "unexpected comma"),
            (format!("[{GOOD},]"), "trailing comma"),
            (format!("[{GOOD} {GOOD}]"), "a comma is missing"),
            (format!("[{GOOD}"), "cut off"),
            (format!("# messages\n{GOOD}"), "JSON has no comments"),
            (format!("\"{GOOD}"), "an object with destination"),
        ] {
            let (line, problem) = bad_line(&text);
            assert!(line == 1 && problem.contains(named), "{problem}");
        }
    }

    #[test]
    fn a_time_without_an_offset_is_in_utc_and_one_with_two_meanings_is_refused() {
        let read = |time: &str| {
            let text = GOOD.replace('}', &format!(r#","available_at":"{time}"}}"#));
            let chunk = chunks(&text).pop().unwrap();
            chunk.map(|chunk| chunk.messages[0].1.message.available_at.clone().unwrap())
        };
        for time in ["2027-01-07 18:00:00", "2027-01-07T18:00:00Z", "2027-01-07 20:00:00+02"] {
            assert_eq!(read(time).unwrap(), "2027-01-07T18:00:00.000000Z");
        }
        for time in
            ["2027-01-07 18:00 Europe/Berlin", "2027-01-07 18:00 CET", "0001-01-01T00:00:00Z"]
        {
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
    fn lines_before_the_first_wanted_are_not_even_looked_at() {
        let text = format!("nonsense\n{GOOD}\n{GOOD}");
        assert_eq!(transactions(Chunks::new(text.as_bytes(), 3).collect()), [[3]]);
    }

    #[test]
    fn a_bad_line_is_named_with_its_column_and_nothing_follows_it() {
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
    fn a_value_of_the_wrong_kind_is_named_by_its_kind_and_not_shown() {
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
    fn a_bad_line_takes_the_whole_of_its_transaction_along_and_leaves_those_before() {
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
        let mut chunks = Chunks::new(std::io::BufReader::new(std::io::repeat(b' ')), 1);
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
}
