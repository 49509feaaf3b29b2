//! A bench's progress on standard error: a bar on a terminal, and plain lines elsewhere.

use std::io::{self, Write};

use indicatif::{ProgressBar, ProgressStyle};

#[derive(Clone)]
pub(crate) struct BenchProgress(ProgressBar);

impl BenchProgress {
    /// Each message counts once when it is inserted, and once when it is dispatched.
    pub(crate) fn new(n_messages: u64) -> Self {
        let style = ProgressStyle::with_template("{bar:32} {percent}%  {msg}  {eta} left");
        let style = style.expect("the template is well formed");
        Self(ProgressBar::new(n_messages).with_style(style))
    }

    pub(crate) fn hidden() -> Self {
        Self(ProgressBar::hidden())
    }

    /// Shows the current step.
    pub(crate) fn show_step(&self, what: &str) {
        if self.0.is_hidden() {
            // A closed standard error is no failure.
            _ = writeln!(io::stderr(), "{what}");
        } else {
            self.0.set_message(what.to_owned());
        }
    }

    pub(crate) fn add(&self, n_messages: u64) {
        self.0.inc(n_messages);
    }

    /// The plain bar, for the publisher.
    pub(crate) fn bar(&self) -> ProgressBar {
        self.0.clone()
    }

    pub(crate) fn end(&self) {
        self.0.finish_and_clear();
    }
}
