//! Colours for standard output, used only on a terminal.

use std::env;
use std::io::{self, IsTerminal};

use anstyle::{AnsiColor, Style};

pub(crate) const GREEN: Style = AnsiColor::Green.on_default();
pub(crate) const YELLOW: Style = AnsiColor::Yellow.on_default();
pub(crate) const RED: Style = AnsiColor::Red.on_default();
pub(crate) const DIM: Style = Style::new().dimmed();

/// What follows the escape character in these styles, in bold, and in the reset.
const CODES: [&str; 6] = ["[0m", "[1m", "[2m", "[31m", "[32m", "[33m"];

/// Whether text is coloured.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Colour {
    On,
    Off,
}

impl Colour {
    /// On for a terminal, unless it is a dumb one or `NO_COLOR` is set (<https://no-color.org>).
    pub(crate) fn for_stdout() -> Self {
        let is_disabled = env::var_os("NO_COLOR").is_some_and(|value| !value.is_empty())
            || env::var_os("TERM").is_some_and(|term| term == "dumb");
        if io::stdout().is_terminal() && !is_disabled { Self::On } else { Self::Off }
    }

    pub(crate) fn paint(self, style: Style, text: &str) -> String {
        match self {
            Self::On => format!("{style}{text}{style:#}"),
            Self::Off => text.to_owned(),
        }
    }

    /// Whether [`Self::paint`] may have written the escape character before this text.
    pub(crate) fn starts_style(self, after_escape: &str) -> bool {
        matches!(self, Self::On) && CODES.iter().any(|&code| after_escape.starts_with(code))
    }

    /// Paints the text in the colour of a message's status, or of an event of `outbox tail`.
    pub(crate) fn by_status(self, status: &str, text: &str) -> String {
        match status {
            "dispatched" => self.paint(GREEN, text),
            "claimed" | "failed" | "redriven" => self.paint(YELLOW, text),
            "dead" => self.paint(RED, text),
            _ => text.to_owned(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_coloured_only_when_colour_is_on() {
        assert_eq!(Colour::On.by_status("dead", "7"), "\u{1b}[31m7\u{1b}[0m");
        assert_eq!(Colour::Off.by_status("dead", "7"), "7");
    }
}
