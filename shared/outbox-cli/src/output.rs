//! The answer on standard output, in the form asked for.

use std::env;
use std::io::{self, ErrorKind, IsTerminal, Write};

use comfy_table::{CellAlignment, ContentArrangement, LineStyle, Table, TableStyle};
use outbox_ops::Failure;
use serde::Serialize;
use terminal_size::Width;
use textwrap::Options;
use textwrap::WordSplitter::NoHyphenation;

use crate::args::Form;
use crate::colour::Colour;
use crate::wake::warn;

pub(crate) use outbox_ops::messages_in_words as messages;

/// The form in which a verb answers.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Output(pub(crate) Form);

impl Output {
    /// Shows one answer: as this text for people, or as JSON. Control characters in the text are
    /// escaped, except line ends and our own colours.
    pub(crate) fn show(
        self,
        answer: &impl Serialize,
        text: impl FnOnce() -> String,
    ) -> Result<(), Failure> {
        let shown = match self.0 {
            Form::Table => Ok(plain_with_colours(&text(), Colour::for_stdout())),
            Form::Json => serde_json::to_string_pretty(answer),
            Form::Ndjson => serde_json::to_string(answer),
        };
        print(&shown.expect("an answer has string keys and writes to memory"))
    }

    /// Shows an answer that is mainly a list. As NDJSON, each item gets a line.
    pub(crate) fn show_list<T: Serialize>(
        self,
        answer: &impl Serialize,
        items: &[T],
        text: impl FnOnce() -> String,
    ) -> Result<(), Failure> {
        match self.0 {
            Form::Ndjson => items.iter().try_for_each(|item| self.show(item, String::new)),
            Form::Table | Form::Json => self.show(answer, text),
        }
    }

    /// Like [`Self::show_list`], for a file's text, which must stay exactly as it is.
    pub(crate) fn show_verbatim<T: Serialize>(
        self,
        items: &[T],
        text: &str,
    ) -> Result<(), Failure> {
        match self.0 {
            Form::Table => print(text),
            Form::Json | Form::Ndjson => self.show_list(&items, items, String::new),
        }
    }

    /// Says on standard error that a list in JSON is cut. The text for people says so itself.
    pub(crate) fn note_cut(self, note: Option<&str>) {
        warn(note.filter(|_| self.0 != Form::Table));
    }
}

/// A table as wide as its contents. All columns but the first hold numbers.
pub(crate) fn table(header: &[&str], rows: impl IntoIterator<Item = Vec<String>>) -> String {
    aligned(header, rows, CellAlignment::Right)
}

/// A table of left-aligned texts, as wide as its contents. It has two lines of header, and one for
/// each row.
pub(crate) fn text_table(header: &[&str], rows: impl IntoIterator<Item = Vec<String>>) -> String {
    aligned(header, rows, CellAlignment::Left)
}

/// The text on one line, with control characters escaped, because it may come from a producer.
pub(crate) fn plain(text: &str) -> String {
    let plain = |c: char| {
        // These break the line, or change the direction of the text that follows.
        let is_plain =
            !c.is_control() && !matches!(c, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
        if is_plain { c.to_string() } else { c.escape_default().to_string() }
    };
    text.chars().map(plain).collect()
}

/// Like [`plain`], but keeps the line ends. Answers, errors and questions all pass through it, so
/// a user's text needs [`plain`] only to stay on its line.
pub(crate) fn plain_lines(text: &str) -> String {
    text.split('\n').map(plain).collect::<Vec<_>>().join("\n")
}

/// Like [`plain_lines`], but also keeps the styles that `colour` paints.
fn plain_with_colours(text: &str, colour: Colour) -> String {
    let mut parts = text.split('\u{1b}');
    let mut shown = plain_lines(parts.next().unwrap_or_default());
    for part in parts {
        shown.push_str(if colour.starts_style(part) { "\u{1b}" } else { "\\u{1b}" });
        shown.push_str(&plain_lines(part));
    }
    shown
}

fn aligned(
    header: &[&str],
    rows: impl IntoIterator<Item = Vec<String>>,
    alignment: CellAlignment,
) -> String {
    const STYLE: TableStyle =
        TableStyle::new().header_separator(LineStyle::none().fill('─').junction('─'));
    let rows = rows.into_iter().map(|row| row.iter().map(|cell| plain(cell)).collect::<Vec<_>>());
    let mut table = Table::new();
    table
        .load_style(STYLE)
        .set_content_arrangement(ContentArrangement::Disabled)
        .set_header(header.to_vec())
        .add_rows(rows);
    for (number, column) in table.column_iter_mut().enumerate() {
        column.set_padding((0, 1));
        if number > 0 {
            column.set_cell_alignment(alignment);
        }
    }
    table.trim_fmt()
}

/// The width from `COLUMNS` or the terminal. Without either, the text goes to a program or a file,
/// and lines may have any length.
pub(crate) fn width() -> usize {
    let asked = env::var("COLUMNS").ok().and_then(|columns| columns.parse().ok());
    let size = || terminal_size::terminal_size_of(io::stdout());
    let of_terminal = || size().map_or(80, |(Width(width), _)| usize::from(width));
    let width = asked.or_else(|| io::stdout().is_terminal().then(of_terminal));
    width.map_or(usize::MAX, |width| width.max(40))
}

/// Wraps the text between words to that width, and escapes control characters.
pub(crate) fn wrapped(text: &str, width: usize) -> Vec<String> {
    // An id, an ARN or an option must stay in one piece, so that it can be copied.
    let options = Options::new(width).word_splitter(NoHyphenation).break_words(false);
    textwrap::wrap(&plain(text), options).into_iter().map(String::from).collect()
}

/// Wraps the text after `beginning`, and indents the further lines to match.
pub(crate) fn hanging(beginning: &str, text: &str, width: usize) -> String {
    let indent = beginning.chars().count();
    let lines = wrapped(text, width.saturating_sub(indent));
    beginning.to_owned() + &lines.join(&format!("\n{:indent$}", ""))
}

/// A closed pipe, as after `head`, is no failure.
pub(crate) fn print(text: &str) -> Result<(), Failure> {
    match writeln!(io::stdout(), "{}", text.trim_end()) {
        Err(error) if error.kind() != ErrorKind::BrokenPipe => {
            Err(Failure::problem(format!("cannot write the output: {error}")))
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::colour::{DIM, GREEN, RED, YELLOW};

    #[test]
    fn terminal_control_characters_are_escaped() {
        assert_eq!(plain("a\u{1b}[31m\nb"), "a\\u{1b}[31m\\nb");
        assert_eq!(plain("\u{202e}"), "\\u{202e}");
        assert_eq!(plain("Zürich 🦀"), "Zürich 🦀");
    }

    #[test]
    fn an_answer_keeps_only_its_line_ends_and_its_own_colours() {
        for style in [GREEN.bold(), YELLOW, RED, DIM] {
            let painted = Colour::On.paint(style, "a\n");
            let shown = plain_with_colours(&format!("\r{painted}\u{1b}[2J\u{7}"), Colour::On);
            assert_eq!(shown, format!("\\r{painted}{}", r"\u{1b}[2J\u{7}"));
            assert_eq!(plain_with_colours(&painted, Colour::Off), plain_lines(&painted));
        }
    }

    #[test]
    fn a_long_sentence_is_broken_between_words() {
        assert_eq!(wrapped("one two three", 7), ["one two", "three"]);
        assert_eq!(wrapped("incomprehensibilities", 7), ["incomprehensibilities"]);
        assert_eq!(wrapped("use --from-line 7", 11), ["use", "--from-line", "7"]);
        assert_eq!(wrapped("", 7), [""]);
        assert_eq!(hanging("note ", "one two three", 12), "note one two\n     three");
        assert_eq!(hanging("note ", "one two three", usize::MAX), "note one two three");
    }

    #[test]
    fn a_text_table_has_a_line_for_each_row() {
        let rows = [vec!["7".to_owned(), "a\nb".to_owned()], vec!["8".to_owned(), String::new()]];
        assert_eq!(text_table(&["id", "type"], rows).lines().count(), 4);
    }
}
