//! Reads the messages of a file one by one, in whatever layout JSON allows.
//!
//! One object a line, several, or one over many lines; beside each other or in an array.

use std::io::{self, BufRead, Read};
use std::vec;

use outbox::json_problem;
use outbox_ops::read_time;
use serde::de::DeserializeSeed;

use super::cursor::Cursor;
use super::given::{Budget, FileMessage, ObjectSeed, ParsedObject};
use super::psql::{self, Backslashes, Clues, PsqlEvidence, StatedSize};

/// Longest object. The largest payload has 16 MiB, and quotes and line ends in it are escaped.
const MAX_OBJECT_BYTES: u64 = 64 << 20;

/// Most blanks between two objects.
const MAX_GAP_BYTES: u64 = 1 << 20;

/// A line that holds no message, and why.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct BadLine {
    pub(super) line: u64,
    pub(super) problem: String,
}

/// What comes next in a file.
pub(super) enum FileItem {
    /// A message, with the number of the line where it begins.
    Message(u64, Box<FileMessage>),
    /// The end of a line outside of any object. `--from-line` can continue after it.
    LineEnd,
    End,
}

pub(super) struct FileReader<R> {
    cursor: Cursor<R>,
    from_line: u64,
    nesting: Nesting,
    /// Whether the gap after the last object has begun.
    is_in_gap: bool,
    /// The last object's line, and its messages that are yet to be returned.
    object: (u64, vec::IntoIter<FileMessage>),
    /// Whether the user has turned off the check for doubled backslashes.
    keep_backslashes: bool,
    /// Whether the user or the file has ruled out that COPY doubled the backslashes.
    is_plain_json: bool,
    /// The first warning of each kind, with its line.
    warnings: Vec<(u64, &'static str)>,
    n_warnings_taken: usize,
}

/// Where the next byte stands, which tells what may come.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Nesting {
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

impl<R: BufRead> FileReader<R> {
    /// Skips the lines before `from_line`, whatever they hold.
    pub(super) fn new(input: R, from_line: u64, keep_backslashes: bool) -> Self {
        Self {
            cursor: Cursor::new(input, MAX_OBJECT_BYTES),
            from_line,
            nesting: if from_line > 1 { Nesting::Unknown } else { Nesting::Outside },
            is_in_gap: false,
            object: (0, Vec::new().into_iter()),
            keep_backslashes,
            is_plain_json: keep_backslashes,
            warnings: Vec::new(),
            n_warnings_taken: 0,
        }
    }

    pub(super) fn bytes_read(&self) -> u64 {
        self.cursor.n_bytes
    }

    pub(super) fn lines_read(&self) -> u64 {
        self.cursor.lines_read()
    }

    /// The warnings since the last call.
    pub(super) fn take_warnings(&mut self) -> impl Iterator<Item = String> {
        let taken = std::mem::replace(&mut self.n_warnings_taken, self.warnings.len());
        self.warnings[taken..].iter().map(|(line, warning)| format!("line {line}: {warning}"))
    }

    pub(super) fn next(&mut self) -> Result<FileItem, BadLine> {
        self.skip_lines()?;
        loop {
            if let Some(written) = self.object.1.next() {
                return Ok(FileItem::Message(self.object.0, Box::new(written)));
            }
            if let Some(item) = self.skip_gap()? {
                return Ok(item);
            }
            let line = self.cursor.line;
            let mut messages = self.read_object()?;
            messages.iter_mut().try_for_each(|written| self.settle_times(line, written))?;
            self.object = (line, messages.into_iter());
        }
    }

    fn skip_lines(&mut self) -> Result<(), BadLine> {
        let mut backslashes = Backslashes::default();
        while self.cursor.line < self.from_line {
            match self.cursor.next().map_err(|error| self.unread(&error))? {
                Some(b'\n') => self.cursor.begin(MAX_OBJECT_BYTES),
                Some(byte) => backslashes.see(byte),
                None => break,
            }
        }
        self.is_plain_json |= backslashes.evidence == PsqlEvidence::NotDoubled;
        Ok(())
    }

    /// Reads what stands between objects, up to the end of a line. Returns `None` where an object
    /// begins.
    fn skip_gap(&mut self) -> Result<Option<FileItem>, BadLine> {
        use Nesting::{ArrayStart, Comma, Object, Outside, Unknown};
        if !std::mem::replace(&mut self.is_in_gap, true) {
            self.cursor.begin(MAX_GAP_BYTES);
        }

        loop {
            let Some(byte) = self.cursor.peek().map_err(|error| self.unread(&error))? else {
                return match self.nesting {
                    Outside | Unknown => Ok(Some(FileItem::End)),
                    _ => {
                        Err(self.bad("the file ends inside an array: it is cut off, or lacks a ]"))
                    }
                };
            };

            self.nesting = match (byte, self.nesting) {
                // A byte order mark stands where files were joined, a record separator in a JSON
                // sequence.
                (b' ' | b'\t' | b'\n' | 0x1e | 0xef | 0xbb | 0xbf, nesting) => nesting,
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
                (_, nesting) => {
                    if byte != b'{' {
                        self.refuse_other_format()?;
                    }
                    if nesting == Object {
                        return Err(self.bad("a comma is missing between objects of an array"));
                    }
                    self.is_in_gap = false;
                    return Ok(None);
                }
            };

            self.cursor.next().map_err(|error| self.unread(&error))?;
            if byte == b'\n' {
                // COPY would have escaped a line break in an array.
                self.is_plain_json |= matches!(self.nesting, ArrayStart | Object | Comma);
                return Ok(Some(FileItem::LineEnd));
            }
        }
    }

    fn refuse_other_format(&mut self) -> Result<(), BadLine> {
        let is_first_line = self.cursor.line == 1 && self.nesting == Nesting::Outside;
        let format = psql::other_format(self.cursor.buffered(), is_first_line);
        format.map_or(Ok(()), |problem| Err(self.bad(&problem)))
    }

    /// Reads one object. The parser takes byte after byte, so that it names the first that is
    /// wrong.
    fn read_object(&mut self) -> Result<Vec<FileMessage>, BadLine> {
        self.cursor.begin(MAX_OBJECT_BYTES);
        let (line, column) = (self.cursor.line, self.cursor.column);
        let budget = Budget::default();
        let mut seen = SeenText::default();
        let text = ObjectText { cursor: &mut self.cursor, budget: &budget, seen: &mut seen };
        let mut parser = serde_json::Deserializer::from_reader(text);
        let given = ObjectSeed::new(&budget).deserialize(&mut parser);
        let ParsedObject { messages, clues } =
            given.map_err(|error| self.explain(&error, &seen, line, column))?;
        if self.nesting != Nesting::Outside && self.nesting != Nesting::Unknown {
            self.nesting = Nesting::Object;
        }
        self.check_backslashes(line, &seen, &clues)?;
        Ok(messages)
    }

    /// Says why the object that begins at this line and column is no message.
    fn explain(
        &self,
        error: &serde_json::Error,
        seen: &SeenText,
        line: u64,
        column: usize,
    ) -> BadLine {
        if error.is_io() {
            return BadLine { line, problem: unreadable(error) };
        }

        let evidence = seen.backslashes.evidence;
        let is_doubled = evidence == PsqlEvidence::PairBeforeQuote
            || (evidence < PsqlEvidence::NotDoubled && self.cursor.last == Some(b'\\'));
        if is_doubled && error.is_syntax() && self.cursor.line == line && !self.is_plain_json {
            return BadLine { line, problem: psql::doubled() };
        }

        let mut problem = json_problem(error, self.cursor.last);
        if seen.start.first() != Some(&b'{') {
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
        let problem =
            format!("{problem} (column {column} of an object that begins in line {line})");
        BadLine { line: line + error.line() as u64 - 1, problem }
    }

    /// Refuses a valid object whose backslashes COPY has probably doubled, and warns if nothing
    /// rules that out.
    fn check_backslashes(
        &mut self,
        line: u64,
        seen: &SeenText,
        clues: &Clues,
    ) -> Result<(), BadLine> {
        if clues.stated_size == StatedSize::FitsIfUnescaped && !self.keep_backslashes {
            return Err(BadLine { line, problem: psql::doubled_by_size() });
        }

        let evidence = seen.backslashes.evidence;
        self.is_plain_json |= evidence > PsqlEvidence::Ambiguous
            || self.cursor.line > line
            || clues.stated_size == StatedSize::FitsAsWritten;
        if self.is_plain_json || evidence == PsqlEvidence::None {
            return Ok(());
        }

        if Backslashes::rule_out_copy(self.cursor.buffered()) {
            self.is_plain_json = true;
        } else if clues.point_to_postgres(&seen.start) {
            return Err(BadLine { line, problem: psql::perhaps_doubled() });
        } else {
            self.warn(line, psql::DOUBLED_WARNING);
        }
        Ok(())
    }

    /// Rewrites times in UTC, because the database would read them by its own time zone and date
    /// style.
    fn settle_times(&mut self, line: u64, written: &mut FileMessage) -> Result<(), BadLine> {
        let in_utc =
            |time: &str| Some(humantime::format_rfc3339_micros(read_time(time)?).to_string());
        if let Some(created_at) = written.created_at.take() {
            written.created_at = in_utc(&created_at);
            if written.created_at.is_none() {
                let warning = "created_at is not a time like 2026-12-24T18:00:00Z, so it is \
                               ignored, here and in any later line like it";
                self.warn(line, warning);
            }
        }
        if let Some(available_at) = &mut written.message.available_at
            && !is_clear_to_postgres(available_at)
        {
            let problem = "available_at is not a valid time. Write it like 2026-12-24T18:00:00Z or \
                 2026-12-24T19:00:00+01:00; a time without an offset is in UTC";
            *available_at = in_utc(available_at)
                .ok_or_else(|| BadLine { line, problem: problem.to_owned() })?;
        }
        Ok(())
    }

    fn warn(&mut self, line: u64, warning: &'static str) {
        if self.warnings.iter().all(|(_, earlier)| *earlier != warning) {
            self.warnings.push((line, warning));
        }
    }

    fn bad(&self, problem: &str) -> BadLine {
        BadLine { line: self.cursor.line, problem: problem.to_owned() }
    }

    fn unread(&self, error: &io::Error) -> BadLine {
        self.bad(&unreadable(error))
    }
}

fn unreadable(error: &impl std::error::Error) -> String {
    let error = error.to_string();
    let error = error.split_once(" at line ").map_or(&*error, |(error, _)| error);
    // gzip has its checksum at the end, after the damaged text.
    let consequence = if error.contains("corrupt") {
        "; the file is damaged, so earlier lines may be wrong too (check files with gzip -t first)"
    } else if error.contains("incomplete deflate") || error.contains("unexpected end of file") {
        "; the gzipped file is cut off"
    } else {
        ""
    };
    format!("cannot be read: {error}{consequence}")
}

/// What an object's text shows, apart from its meaning.
#[derive(Default)]
struct SeenText {
    /// Its first bytes.
    start: Vec<u8>,
    backslashes: Backslashes,
}

/// Hands out single bytes, so that the parser takes nothing after the object.
struct ObjectText<'a, R> {
    cursor: &'a mut Cursor<R>,
    budget: &'a Budget,
    seen: &'a mut SeenText,
}

impl<R: BufRead> Read for ObjectText<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let Some(place) = buffer.first_mut() else { return Ok(0) };
        let Some(byte) = self.cursor.next()? else { return Ok(0) };
        self.budget.count(byte)?;
        self.seen.backslashes.see(byte);
        if self.seen.start.len() < 32 {
            self.seen.start.push(byte);
        }
        *place = byte;
        Ok(1)
    }
}

/// Whether any database reads this time alike: it names its zone (`Europe/Berlin`, `CET`), or is
/// the zero time of Go and .NET.
fn is_clear_to_postgres(time: &str) -> bool {
    let names_zone = |(local, zone): (&str, &str)| {
        (3..=64).contains(&zone.len())
            && zone.starts_with(char::is_alphabetic)
            && read_time(local).is_some()
    };
    time.starts_with("0001-01-01T00:00:00")
        || (read_time(time).is_none() && time.rsplit_once(' ').is_some_and(names_zone))
}
