//! Recognises what psql does to JSON: `\copy` doubles backslashes or writes CSV, and a query prints
//! a table.
//!
//! Doubled backslashes can leave valid JSON with another meaning: a line feed `\n` becomes a
//! backslash and an n.

/// The export that leaves JSON as it is.
const EXPORT: &str =
    "export JSON with psql -XAtc 'SELECT row_to_json(m) FROM (YOUR QUERY) AS m' > FILE";

const DOUBLED: &str = "psql's \\copy or COPY has doubled the backslashes";

/// What the runs of backslashes in some text reveal.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Backslashes {
    /// The length of the current run.
    run: u64,
    /// The strongest evidence so far.
    pub(super) evidence: PsqlEvidence,
}

/// Ordered from weak to strong.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum PsqlEvidence {
    #[default]
    None,
    /// Such as `\\n`, which is valid JSON whether it was doubled or not.
    Ambiguous,
    /// `\\"` ends a string in plain JSON. If it is a doubled quote, the JSON is broken.
    PairBeforeQuote,
    /// `\n`, `\r` or `\t`. COPY writes these too, but never inside a JSON string.
    SingleBeforeBlank,
    /// Such as `\"` or `\\U`, which COPY can't make of JSON.
    NotDoubled,
}

impl Backslashes {
    pub(super) fn see(&mut self, byte: u8) {
        if byte == b'\\' {
            self.run += 1;
        } else if self.run > 0 {
            let evidence = match (self.run % 4, byte) {
                (0, _) | (2, b'/' | b'b' | b'f' | b'n' | b'r' | b't' | b'u') => {
                    PsqlEvidence::Ambiguous
                }
                (2, b'"') => PsqlEvidence::PairBeforeQuote,
                (1, b'n' | b'r' | b't') => PsqlEvidence::SingleBeforeBlank,
                _ => PsqlEvidence::NotDoubled,
            };
            *self = Self { run: 0, evidence: self.evidence.max(evidence) };
        }
    }

    /// Whether COPY can't have written this text, which must not begin inside a run.
    pub(super) fn rule_out_copy(text: &[u8]) -> bool {
        let mut backslashes = Self::default();
        for &byte in text {
            backslashes.see(byte);
        }
        backslashes.evidence == PsqlEvidence::NotDoubled
    }
}

/// What an object's fields reveal about the program that wrote it.
#[derive(Debug, Default)]
pub(super) struct Clues {
    /// Whether the keys are sorted by length first, as in `jsonb`.
    pub(super) has_jsonb_order: bool,
    /// Whether the payload is nested JSON with a space after a colon.
    pub(super) has_spaced_payload: bool,
    /// Whether `created_at` doesn't end in Z, as ours does. Postgres writes an offset.
    pub(super) has_time_with_offset: bool,
    pub(super) stated_size: StatedSize,
}

/// What an export's `payload_bytes` proves about the backslashes of its payload.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum StatedSize {
    #[default]
    ProvesNothing,
    FitsAsWritten,
    /// The payload has that size only if its backslashes are read as escapes once more.
    FitsIfUnescaped,
}

impl StatedSize {
    pub(super) fn of(payload: &str, n_bytes: Option<usize>) -> Self {
        let Some(n_bytes) = n_bytes.filter(|_| payload.contains('\\')) else {
            return Self::ProvesNothing;
        };
        let unescaped = || serde_json::from_str::<String>(&format!("\"{payload}\""));
        if payload.len() == n_bytes {
            Self::FitsAsWritten
        } else if unescaped().is_ok_and(|payload| payload.len() == n_bytes) {
            Self::FitsIfUnescaped
        } else {
            Self::ProvesNothing
        }
    }
}

impl Clues {
    /// `start` is the object's text, at least up to its first value.
    pub(super) fn point_to_postgres(&self, start: &[u8]) -> bool {
        let after_key = start.splitn(3, |&byte| byte == b'"').nth(2).unwrap_or_default();
        let has_postgres_spacing = match after_key {
            [b' ', b':', b' ', ..] => true,           // json_build_object
            [b':', b' ', ..] => self.has_jsonb_order, // jsonb
            _ => self.has_spaced_payload,             // row_to_json with a jsonb column
        };
        has_postgres_spacing || self.has_time_with_offset
    }
}

pub(super) fn doubled() -> String {
    format!("{DOUBLED}, so this is not JSON; {EXPORT}")
}

pub(super) fn doubled_by_size() -> String {
    format!(
        "{DOUBLED}, so the payload is longer than payload_bytes says; use the original file, or {EXPORT}"
    )
}

pub(super) fn perhaps_doubled() -> String {
    format!(
        "it looks as if {DOUBLED}, which would change the message. If so, {EXPORT}. If the \
         backslashes are right, pass --keep-backslashes"
    )
}

pub(super) const DOUBLED_WARNING: &str = "each \\\\ is read as one backslash. If psql's \\copy \
    wrote this file, it has doubled them and the message is changed. Pass --keep-backslashes to \
    hide this warning";

/// Names the format of text that stands where an object should begin.
pub(super) fn other_format(text: &[u8], is_first_line: bool) -> Option<String> {
    let text = String::from_utf8_lossy(&text[..text.len().min(256)]);
    let line = text.lines().next().unwrap_or_default().trim_end();
    let starts = |starts: &[&str]| starts.iter().any(|start| line.starts_with(start));
    let is_name = line.chars().all(|c| c.is_ascii_alphanumeric() || "_?".contains(c));

    let cause = if starts(&["\"{\"\"", "\"[{\"\""]) {
        "this is JSON quoted as CSV, as psql's \\copy writes it"
    } else if starts(&["\\N"]) {
        "this is a NULL, as psql's \\copy writes it"
    } else if line == "\\." {
        "this is the end marker of psql's \\copy or of a dump"
    } else if starts(&["\\"]) {
        "this is a line break as psql's \\copy escapes it"
    } else if starts(&["PGCOPY"]) {
        "this is the binary format of psql's \\copy"
    } else if starts(&["COPY "]) {
        "this is psql's report of a \\copy"
    } else if starts(&["+", "--", "|", "-[ RECORD", "─", "┌", "↵"]) {
        "this is part of a table as psql prints it"
    } else if starts(&["("]) && line.contains(" row") {
        "this is the row count that psql prints"
    } else if starts(&["#", "//", "/*", "\"{"]) {
        return None;
    } else if is_first_line && is_name {
        "this looks like a column heading from psql's output or a CSV file of \\copy, not JSON"
    } else {
        // A nested payload may hold any of these, so only the text before it counts.
        match line.chars().take_while(|&c| c != '{').find(|c| "\t,;|".contains(*c))? {
            '\t' => "these look like columns in the text format of psql's \\copy, not JSON",
            '|' => "these look like columns of a table as psql prints it, not JSON",
            _ => "these look like CSV columns, as from psql's \\copy, not JSON",
        }
    };
    Some(format!("{cause}; {EXPORT}"))
}
