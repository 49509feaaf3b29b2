//! What a command for all sources prints: the troubles grouped by cause, the worst first, and then the counts.

use std::collections::HashMap;

use outbox_ops::{Failure, FailureKind, Finding, naming_source};
use serde::Serialize;

use super::Visited;
use crate::exit::Exit;
use crate::output::{Output, hanging, plain, width};

/// These keep the text to a screen or two, however many sources there are.
const MOST_CAUSES: usize = 10;
const MOST_NAMES: usize = 8;

/// How bad a trouble is, the worst first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Rank {
    /// The command did not work.
    Failed,
    Critical,
    Warning,
    Info,
    /// For commands that don't rank their problems.
    Problem,
}

/// Something that is wrong with a source.
pub(crate) struct Trouble {
    pub(crate) rank: Rank,
    /// Equal for troubles with the same cause.
    pub(crate) cause: String,
    pub(crate) text: String,
    pub(crate) next: Option<String>,
}

/// A verb's result for one source.
pub(crate) trait Judged: Serialize {
    /// The worst first. It is empty if all is well.
    fn troubles(&self, source: &str) -> Vec<Trouble>;

    /// Orders sources of the same rank: the larger comes first.
    fn weight(&self) -> (i64, i64) {
        (0, 0)
    }
}

/// The JSON of a command for all sources.
#[derive(Serialize)]
pub(crate) struct Summary<T> {
    /// Whether every source is.
    pub(crate) ok: bool,
    n_ok: usize,
    n_with_problems: usize,
    n_failed: usize,
    /// The worst first.
    pub(crate) sources: Vec<Row<T>>,
}

#[derive(Serialize)]
pub(crate) struct Row<T> {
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

impl Trouble {
    pub(crate) fn of_finding(source: &str, Finding { subject, advice, .. }: &Finding) -> Self {
        Self::new(Rank::Problem, source, &format!("{subject}: {advice}"))
    }

    /// Its cause is its text, without the words that differ between sources.
    pub(crate) fn new(rank: Rank, source: &str, text: &str) -> Self {
        let words = text.split(' ').map(|word| match word.split_once('/') {
            Some((server, _)) => server,
            None if is_name_in(word, source) => "",
            None if word.starts_with('"') || word.parse::<f64>().is_ok() => "",
            None => word,
        });
        let cause = words.collect::<Vec<_>>().join(" ");
        Self { rank, cause, text: naming_source(text, Some(source)), next: None }
    }
}

/// Whether the name stands in the word by itself, as in `orders-acme.fifo`.
fn is_name_in(word: &str, name: &str) -> bool {
    word.match_indices(name).any(|(start, _)| {
        !word[..start].ends_with(char::is_alphanumeric)
            && !word[start + name.len()..].starts_with(char::is_alphanumeric)
    })
}

impl<T: Judged> Summary<T> {
    pub(crate) fn of(visited: Visited<T>) -> Self {
        let row = |(source, ended): (String, Result<T, Failure>)| {
            let troubles = match &ended {
                Ok(result) => result.troubles(&source),
                Err(failure) => vec![Trouble::new(Rank::Failed, &source, &failure.message)],
            };
            let error = ended.as_ref().err().cloned();
            Row { source, ok: troubles.is_empty(), result: ended.ok(), error, troubles }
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
        Self { ok: n_ok == sources.len(), n_ok, n_with_problems, n_failed, sources }
    }

    pub(crate) fn results(&self) -> impl Iterator<Item = &T> {
        self.sources.iter().filter_map(|row| row.result.as_ref())
    }

    /// Names the first sources whose result passes the test. `None` if there are none.
    pub(crate) fn names_where(&self, test: impl Fn(&T) -> bool) -> Option<String> {
        let rows = self.sources.iter().filter(|row| row.result.as_ref().is_some_and(&test));
        let names: Vec<_> = rows.map(|row| row.source.as_str()).collect();
        (!names.is_empty()).then(|| first_names(&names))
    }

    /// Prints it. `totals` is the verb's own line about the results.
    pub(crate) fn show(&self, output: Output, totals: Option<String>) -> Result<Exit, Failure> {
        output.show_list(self, &self.sources, || self.text(totals))?;
        let is_unreachable = |row: &Row<T>| {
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
        let causes = self.by_cause();
        let mut lines: Vec<_> = causes.iter().take(MOST_CAUSES).map(Alike::text).collect();
        if causes.len() > MOST_CAUSES {
            let n_more = causes.len() - MOST_CAUSES;
            lines.push(format!("and {n_more} more causes; see --output json\n"));
        }
        lines.extend(totals.filter(|_| self.n_failed < self.sources.len()));
        let Self { n_ok, n_with_problems, n_failed, .. } = self;
        let all = sources_in_words(self.sources.len());
        lines.push(format!("{all}: {n_ok} ok, {n_with_problems} with problems, {n_failed} failed"));
        lines.join("\n")
    }

    fn by_cause(&self) -> Vec<Alike<'_>> {
        let mut causes: Vec<Alike<'_>> = Vec::new();
        let mut positions = HashMap::new();
        for row in &self.sources {
            for first in &row.troubles {
                let position = *positions.entry((first.rank, &first.cause)).or_insert_with(|| {
                    causes.push(Alike { first, names: Vec::new() });
                    causes.len() - 1
                });
                let names = &mut causes[position].names;
                if names.last() != Some(&&*row.source) {
                    names.push(&row.source);
                }
            }
        }
        causes.sort_by_key(|alike| (alike.first.rank, std::cmp::Reverse(alike.names.len())));
        causes
    }
}

/// The sources that have one cause, and the trouble of the worst of them.
struct Alike<'a> {
    first: &'a Trouble,
    names: Vec<&'a str>,
}

impl Alike<'_> {
    fn text(&self) -> String {
        let Self { first, names } = self;
        let rank = format!("{:?}", first.rank).to_lowercase();
        let text = match names[..] {
            [_] => first.text.clone(),
            _ => format!("{}: {}", names[0], first.text),
        };
        let mut lines = vec![hanging(&format!("{rank}: "), &first_names(names), width())];
        lines.push(hanging("  ", &text, width()));
        // A command is never wrapped, so that it can be copied.
        lines.extend(first.next.iter().map(|next| format!("    {}", plain(next))));
        lines.join("\n") + "\n"
    }
}

fn first_names(names: &[&str]) -> String {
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
                0 => format!("no outbox in schema \"s{n}\": run outbox migrate"),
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
