//! What a command for all sources prints: the troubles grouped by cause, the worst first, and then
//! the counts.

mod cause;

use std::borrow::Borrow;

use outbox_ops::{Failure, FailureKind, Finding};
use outbox_runtime::logs::about_source;
use outbox_sources::EMPTY_CATALOGUE;
use serde::Serialize;

use super::SourceResults;
use crate::exit::Exit;
use crate::output::{Output, hanging, plain, width};
pub(crate) use cause::{Rank, SharedCause, Trouble, by_cause};

/// These keep the text to a screen or two, however many sources there are.
const MOST_CAUSES: usize = 10;
const MOST_NAMES: usize = 8;

pub(crate) const EMPTY_LIST: &str = "the list of sources is empty: check OUTBOX_SOURCES, and \
    whether row security hides the catalogue's rows from this login";

/// A verb's result for one source.
pub(crate) trait Judged: Serialize {
    /// The worst first. It is empty if all is well.
    fn troubles(&self, _source: &str) -> Vec<Trouble> {
        Vec::new()
    }

    /// Whether to mark the source as paused.
    fn is_paused(&self) -> bool {
        false
    }

    /// Orders sources of the same rank: the larger comes first.
    fn weight(&self) -> (i64, i64) {
        (0, 0)
    }
}

/// The JSON of a command for all sources.
#[derive(Serialize)]
pub(crate) struct Summary<T> {
    /// Whether every source is, and there is no `error`.
    pub(crate) ok: bool,
    /// A problem of the whole command.
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<Failure>,
    /// What is worth knowing about the list itself.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    notes: Vec<Finding>,
    n_ok: usize,
    n_with_problems: usize,
    n_failed: usize,
    /// The worst first.
    pub(crate) sources: Vec<SummaryRow<T>>,
}

#[derive(Serialize)]
pub(crate) struct SummaryRow<T> {
    pub(crate) source: String,
    ok: bool,
    /// What the command prints with `--source`.
    #[serde(skip_serializing_if = "Option::is_none")]
    result: Option<T>,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<Failure>,
    #[serde(skip)]
    troubles: Vec<Trouble>,
}

impl<T: Judged> Summary<T> {
    pub(crate) fn of(visited: SourceResults<T>) -> Self {
        let row = |(source, ended): (String, Result<T, Failure>)| {
            let troubles = match &ended {
                Ok(result) => about_source(&source, || result.troubles(&source)),
                Err(failure) => vec![Trouble::of_failure(&source, failure)],
            };
            let error = ended.as_ref().err().cloned();
            SummaryRow { source, ok: troubles.is_empty(), result: ended.ok(), error, troubles }
        };
        let mut sources: Vec<_> = visited.into_iter().map(row).collect();
        sources.sort_by_cached_key(|row| {
            let rank = row.troubles.iter().map(|trouble| trouble.rank).min();
            let weight = row.result.as_ref().map(T::weight);
            (row.ok, rank, std::cmp::Reverse(weight), row.source.clone())
        });
        let n_ok = sources.iter().filter(|row| row.ok).count();
        let n_failed = sources.iter().filter(|row| row.error.is_some()).count();
        let n_with_problems = sources.len() - n_ok - n_failed;
        let ok = n_ok == sources.len();
        Self { ok, error: None, notes: Vec::new(), n_ok, n_with_problems, n_failed, sources }
    }

    /// Adds notes, which don't change the exit code.
    pub(crate) fn noting(self, notes: Vec<Finding>) -> Self {
        Self { notes, ..self }
    }

    /// Makes an empty list of sources a problem.
    pub(crate) fn expecting_sources(self) -> Self {
        if !self.sources.is_empty() {
            return self;
        }
        let error = Failure::new(EMPTY_CATALOGUE, EMPTY_LIST.to_owned());
        Self { ok: false, error: Some(error), ..self }
    }

    /// Reports `problem` if all went well, but no result passes the test.
    pub(crate) fn expecting_any(self, test: impl Fn(&T) -> bool, problem: &str) -> Self {
        if !self.ok || self.results().any(test) {
            return self;
        }
        Self { ok: false, error: Some(Failure::problem(problem)), ..self }
    }

    pub(crate) fn results(&self) -> impl Iterator<Item = &T> {
        self.sources.iter().filter_map(|row| row.result.as_ref())
    }

    pub(crate) fn named_results(&self) -> impl Iterator<Item = (&str, &T)> {
        self.sources.iter().filter_map(|row| Some((row.source.as_str(), row.result.as_ref()?)))
    }

    pub(crate) fn failures(&self) -> impl Iterator<Item = (&str, &Failure)> {
        self.sources.iter().filter_map(|row| Some((row.source.as_str(), row.error.as_ref()?)))
    }

    /// The sources whose result passes the test. `None` if there are none.
    pub(crate) fn names_where(&self, test: impl Fn(&T) -> bool) -> Option<Vec<&str>> {
        let passed = self.named_results().filter(|(_, result)| test(result));
        let names: Vec<_> = passed.map(|(name, _)| name).collect();
        (!names.is_empty()).then_some(names)
    }

    /// The same as a line: `START in 2 sources: acme, globex`.
    pub(crate) fn line_where(&self, start: &str, test: impl Fn(&T) -> bool) -> Option<String> {
        self.names_where(test).map(|names| format!("{start} {}", in_sources(&names)))
    }

    /// Prints it. `totals` is the verb's own line about the results.
    pub(crate) fn show(&self, output: Output, totals: Option<String>) -> Result<Exit, Failure> {
        output.show_list(self, &self.sources, || self.text(totals))?;
        if let Some(error) = &self.error {
            return Err(error.clone());
        }
        let is_unreachable = |row: &SummaryRow<T>| {
            row.error.as_ref().is_some_and(|it| it.kind() == FailureKind::Unreachable)
        };
        Ok(if self.ok {
            Exit::Ok
        } else if self.sources.iter().all(is_unreachable) {
            Exit::Unreachable
        } else {
            Exit::Problem
        })
    }

    pub(crate) fn text(&self, totals: Option<String>) -> String {
        let causes = by_cause(&self.sources, |row| &row.troubles);
        let mut lines: Vec<_> = causes.iter().take(MOST_CAUSES).map(cause_text).collect();
        if causes.len() > MOST_CAUSES {
            let n_more = causes.len() - MOST_CAUSES;
            lines.push(format!("and {n_more} more causes; see --output json\n"));
        }
        lines.extend(self.notes.iter().map(|note| hanging("note: ", &note.advice, width())));
        lines.extend(totals.filter(|it| !it.is_empty() && self.n_failed < self.sources.len()));
        let Self { n_ok, n_with_problems, n_failed, .. } = self;
        let all = sources_in_words(self.sources.len());
        lines.push(format!("{all}: {n_ok} ok, {n_with_problems} with problems, {n_failed} failed"));
        lines.join("\n")
    }
}

fn cause_text<T: Judged>(
    SharedCause { first, sources }: &SharedCause<'_, SummaryRow<T>>,
) -> String {
    let rank = format!("{:?}", first.rank).to_lowercase();
    let text = match sources[..] {
        [_] => first.text.clone(),
        _ => format!("{}: {}", sources[0].source, first.text),
    };
    let marked = |row: &&SummaryRow<T>| match &row.result {
        Some(result) if result.is_paused() => format!("{} (paused)", row.source),
        _ => row.source.clone(),
    };
    let names: Vec<_> = sources.iter().map(marked).collect();
    let mut lines = vec![hanging(&format!("{rank}: "), &first_names(&names), width())];
    lines.push(hanging("  ", &text, width()));
    // A command is never wrapped, so that it can be copied.
    lines.extend(first.next.iter().map(|next| format!("    {}", plain(next))));
    lines.join("\n") + "\n"
}

/// `in 2 sources: acme, globex`.
pub(crate) fn in_sources(names: &[&str]) -> String {
    format!("in {}: {}", sources_in_words(names.len()), first_names(names))
}

pub(crate) fn first_names(names: &[impl Borrow<str>]) -> String {
    match names.split_at_checked(MOST_NAMES) {
        Some((first, more @ [_, ..])) => format!("{} and {} more", first.join(", "), more.len()),
        _ => names.join(", "),
    }
}

/// `1 source`, `2 sources`.
pub(crate) fn sources_in_words(n_sources: usize) -> String {
    format!("{n_sources} source{}", if n_sources == 1 { "" } else { "s" })
}

#[cfg(test)]
mod tests {
    use outbox_ops::Diagnosis;

    use super::*;

    #[test]
    fn ten_thousand_failures_are_grouped_by_cause_and_fit_a_screen() {
        let failed = |n: usize| {
            let message = match n % 2 {
                0 => format!("no outbox in schema \"s{n}\": run outbox --source t{n} migrate"),
                _ => format!("cannot reach db{n}:5432/shop"),
            };
            (format!("t{n}"), Err::<Diagnosis, _>(Failure::problem(message)))
        };
        let text = Summary::of((0..10_000).map(failed).collect()).text(None);
        for part in
            ["and 4992 more", "outbox --source t0 migrate", "4991 more causes", "10000 failed"]
        {
            assert!(text.contains(part), "{text}");
        }
        assert!(text.lines().count() < 50, "{text}");
    }
}
