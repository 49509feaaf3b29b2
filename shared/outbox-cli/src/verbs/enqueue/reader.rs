//! Reads the messages of a file one by one, in whatever layout JSON allows.
//!
//! One object a line, several, or one over many lines; beside each other or in an array.

use std::io::{self, BufRead, ErrorKind};
use std::vec;

use outbox::json_problem;
use outbox_ops::read_time;

use super::cursor::Cursor;
use super::given::{FileMessage, ParsedObject};

/// Longest object. The largest payload has 16 MiB, and quotes and line ends in it are escaped.
const MAX_OBJECT_BYTES: u64 = 64 << 20;

/// Most blanks between two objects.
const MAX_GAP_BYTES: u64 = 1 << 20;

const FORMAT: &str = "the file must contain JSON objects, in UTF-8 or in UTF-16 with a byte order \
    mark, and only gzip is unpacked. For CSV, a table or the output of psql's \\copy";

/// The export that leaves JSON as it is.
const EXPORT: &str =
    "export JSON with psql -XAtc 'SELECT row_to_json(m) FROM (YOUR QUERY) AS m' > FILE";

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
    /// The first line whose `created_at` was ignored, and whether the user has been warned.
    bad_time_line: Option<u64>,
    has_warned: bool,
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
    /// In a file whose beginning was skipped, until a comma or a bracket shows if this is an array.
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
            bad_time_line: None,
            has_warned: false,
        }
    }

    pub(super) fn bytes_read(&self) -> u64 {
        self.cursor.n_bytes
    }

    pub(super) fn lines_read(&self) -> u64 {
        self.cursor.lines_read()
    }

    /// Returns the warning only once.
    pub(super) fn take_warning(&mut self) -> Option<String> {
        let line = self.bad_time_line.filter(|_| !self.has_warned)?;
        self.has_warned = true;
        Some(format!(
            "line {line}: created_at is not a time like 2026-12-24T18:00:00Z, so it is ignored, \
             here and in any later line like it"
        ))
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
        while self.cursor.line < self.from_line {
            match self.cursor.next().map_err(|error| self.unread(&error))? {
                Some(b'\n') => self.cursor.begin(MAX_OBJECT_BYTES),
                Some(_) => {}
                None => break,
            }
        }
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
                (b'[', Outside | Unknown) => ArrayStart,
                (b',', Object | Unknown) => Comma,
                (b']', ArrayStart | Object | Unknown) => Outside,
                (b']', Comma) => return Err(self.bad("trailing comma before the end of an array")),
                (b',', Outside) => {
                    return Err(self.bad(
                        "unexpected comma between objects: remove it, or put them in an array",
                    ));
                }
                (b'{', Object) => {
                    return Err(self.bad("a comma is missing between objects of an array"));
                }
                _ => {
                    self.is_in_gap = false;
                    return Ok(None);
                }
            };

            self.cursor.next().map_err(|error| self.unread(&error))?;
            if byte == b'\n' {
                return Ok(Some(FileItem::LineEnd));
            }
        }
    }

    fn read_object(&mut self) -> Result<Vec<FileMessage>, BadLine> {
        self.cursor.begin(MAX_OBJECT_BYTES);
        let line = self.cursor.line;
        let is_object = self.cursor.peek().map_err(|error| self.unread(&error))? == Some(b'{');
        let parsed = self.cursor.value().map_err(|error| self.unread(&error))?;
        let ParsedObject { messages, has_doubled_backslashes } =
            parsed.map_err(|error| self.explain(&error, line, is_object))?;
        if has_doubled_backslashes && !self.keep_backslashes {
            let problem = format!(
                "payload_bytes shows that the payload's backslashes were doubled, as by psql's \
                 \\copy; {EXPORT}. If the payload is right, pass --keep-backslashes"
            );
            return Err(BadLine { line, problem });
        }
        if self.nesting != Nesting::Outside && self.nesting != Nesting::Unknown {
            self.nesting = Nesting::Object;
        }
        Ok(messages)
    }

    /// Says why the value that begins in this line is no message.
    fn explain(&self, error: &serde_json::Error, line: u64, is_object: bool) -> BadLine {
        let mut problem = json_problem(error, self.cursor.last);
        if error.is_eof() && is_object {
            let problem = format!("{problem}: the object that begins here is cut off");
            return BadLine { line, problem };
        }
        let advice = if problem.contains("unicode code point") {
            problem = String::from("a character that is not UTF-8");
            "; save the file as UTF-8".to_owned()
        } else if error.is_syntax() || !is_object {
            format!("; {FORMAT}, {EXPORT}")
        } else {
            String::new()
        };
        // The beginning may be what is wrong: a line that was cut off goes on in the next.
        let object = if self.cursor.line == line {
            String::new()
        } else {
            format!(" of an object that begins in line {line}")
        };
        self.bad(&format!("{problem} (column {}{object}){advice}", self.cursor.column))
    }

    /// Rewrites times in UTC, because the database would read them by its own time zone and date
    /// style.
    fn settle_times(&mut self, line: u64, written: &mut FileMessage) -> Result<(), BadLine> {
        let in_utc =
            |time: &str| Some(humantime::format_rfc3339_micros(read_time(time)?).to_string());
        if let Some(created_at) = written.created_at.take() {
            written.created_at = in_utc(&created_at);
            if written.created_at.is_none() {
                self.bad_time_line.get_or_insert(line);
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

    fn bad(&self, problem: &str) -> BadLine {
        BadLine { line: self.cursor.line, problem: problem.to_owned() }
    }

    fn unread(&self, error: &io::Error) -> BadLine {
        let consequence = match error.kind() {
            // gzip has its checksum at the end, after the damaged text.
            ErrorKind::InvalidInput => {
                "; the file is damaged, so earlier lines may be wrong too (check files with gzip \
                 -t first)"
            }
            ErrorKind::UnexpectedEof => "; the gzipped file is cut off",
            _ => "",
        };
        self.bad(&format!("cannot be read: {error}{consequence}"))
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
