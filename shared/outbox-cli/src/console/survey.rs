//! The console's list of sources. One survey at a time asks each source for its status, and all
//! pages read its results from memory.
//!
//! A *source* is one of many outboxes that a relay serves.

use std::cell::{Cell, RefCell};
use std::cmp::Reverse;
use std::collections::{HashMap, HashSet};
use std::time::{Duration, Instant};

use outbox_ops::{Failure, Request, Status, StatusOptions};
use serde::Serialize;
use serde_json::{Value, json};

use crate::all_sources::AllSources;
use crate::all_sources::summary::{EMPTY_LIST, Judged, Rank, Trouble, by_cause};
use crate::backend::Backend;

/// The next survey waits this long, or ten times as long as the last one took.
const SHORTEST_PAUSE: Duration = Duration::from_mins(1);

const MOST_ROWS: usize = 100;
const MOST_NAMES: usize = 20;

#[derive(Default)]
pub(super) struct Survey {
    rows: RefCell<HashMap<String, SurveyRow>>,
    /// Sources that the running survey has not finished yet.
    n_left: Cell<Option<usize>>,
    /// When the last survey ended, and how long it took.
    last: Cell<Option<(Instant, Duration)>>,
    /// Why the last survey found no sources.
    error: RefCell<Option<String>>,
}

#[derive(Default, Serialize)]
struct SurveyRow {
    name: String,
    is_checked: bool,
    is_paused: bool,
    /// Of its worst trouble.
    rank: Option<Rank>,
    due: i64,
    dead: i64,
    oldest_due_seconds: f64,
    #[serde(skip)]
    weight: (i64, i64),
    #[serde(skip)]
    troubles: Vec<Trouble>,
}

impl Survey {
    /// Whether the caller must now call [`Survey::run`].
    pub(super) fn begins(&self, is_asked_for: bool) -> bool {
        let is_old =
            |(ended, took): (Instant, Duration)| ended.elapsed() > SHORTEST_PAUSE.max(took * 10);
        let begins =
            self.n_left.get().is_none() && (is_asked_for || self.last.get().is_none_or(is_old));
        if begins {
            self.n_left.set(Some(self.rows.borrow().len()));
        }
        begins
    }

    pub(super) async fn run(&self, sources: &AllSources) {
        let began = Instant::now();
        let failure = self.visit(sources).await.err();
        if failure.is_some() {
            // No source was asked, so the earlier results would pass for new ones.
            for (name, row) in self.rows.borrow_mut().iter_mut() {
                *row = SurveyRow::unchecked(name);
            }
        }
        self.error.replace(failure.map(|failure| failure.message));
        self.last.set(Some((Instant::now(), began.elapsed())));
        self.n_left.set(None);
    }

    /// Takes the status that a source's own page has loaded, so that the list shows a repair at
    /// once.
    pub(super) fn update(&self, name: &str, status: Result<Status, Failure>) {
        if let Some(row) = self.rows.borrow_mut().get_mut(name) {
            *row = SurveyRow::of(name, status);
        }
    }

    async fn visit(&self, sources: &AllSources) -> Result<(), Failure> {
        let names = sources.list(false).await?;
        let listed: HashSet<&String> = names.sources.iter().map(|it| &it.name).collect();
        self.rows.borrow_mut().retain(|name, _| listed.contains(name));
        if listed.is_empty() {
            return Err(Failure::problem(EMPTY_LIST));
        }
        for name in listed {
            self.rows
                .borrow_mut()
                .entry(name.clone())
                .or_insert_with(|| SurveyRow::unchecked(name));
        }
        self.n_left.set(Some(names.sources.len()));
        let status = async |it: &Backend| it.send(Request::Status(StatusOptions::default())).await;
        let done = |name: &str, status| {
            self.rows.borrow_mut().insert(name.to_owned(), SurveyRow::of(name, status));
            self.n_left.update(|n_left| n_left.map(|n| n - 1));
        };
        sources.each_of(&names, status, done).await;
        Ok(())
    }

    /// The sources whose name contains `search`: a group for each cause, and then each other source
    /// by itself. `SourceSurvey` in `ui/types.d.ts` is its type.
    pub(super) fn page(&self, search: &str) -> Value {
        let (rows, search) = (self.rows.borrow(), search.to_lowercase());
        let mut found: Vec<&SurveyRow> =
            rows.values().filter(|row| row.name.to_lowercase().contains(&search)).collect();
        found.sort_by_key(|row| (row.rank.is_none(), row.rank, Reverse(row.weight), &row.name));

        let causes = by_cause(found.iter().copied(), |row| &row.troubles);
        let mut others: Vec<&SurveyRow> =
            found.iter().copied().filter(|row| row.troubles.is_empty()).collect();
        others.sort_by_key(|row| !row.is_paused);
        let troubled = causes.iter().map(|cause| group(Some(cause.first), &cause.sources));
        let groups = troubled.chain(others.iter().map(|row| group(None, &[row])));

        let count = |test: fn(&SurveyRow) -> bool| rows.values().filter(|row| test(row)).count();
        json!({
            "groups": groups.take(MOST_ROWS).collect::<Vec<_>>(),
            "n_groups": causes.len() + others.len(),
            "n_sources": rows.len(),
            "n_ok": count(|row| row.is_checked && row.rank.is_none()),
            "n_with_problems": count(|row| row.rank.is_some_and(|rank| rank != Rank::Failed)),
            "n_failed": count(|row| row.rank == Some(Rank::Failed)),
            "n_paused": count(|row| row.is_paused),
            "n_left": self.n_left.get(),
            "checked_seconds_ago": self.last.get().map(|(ended, _)| ended.elapsed().as_secs()),
            "error": *self.error.borrow(),
        })
    }
}

/// One line of the page's table.
fn group(trouble: Option<&Trouble>, sources: &[&SurveyRow]) -> Value {
    json!({
        "rank": trouble.map(|it| it.rank),
        "text": trouble.map(|it| &it.text),
        "sources": sources[..sources.len().min(MOST_NAMES)],
        "n_sources": sources.len(),
        "due": sources.iter().map(|it| it.due).sum::<i64>(),
        "dead": sources.iter().map(|it| it.dead).sum::<i64>(),
        "oldest_due_seconds": sources.iter().map(|it| it.oldest_due_seconds).fold(0.0, f64::max),
    })
}

impl SurveyRow {
    fn unchecked(name: &str) -> Self {
        Self { name: name.to_owned(), ..Self::default() }
    }

    fn of(name: &str, status: Result<Status, Failure>) -> Self {
        let row = Self { is_checked: true, ..Self::unchecked(name) };
        let row = match status {
            Err(failure) => Self { troubles: vec![Trouble::of_failure(name, &failure)], ..row },
            Ok(status) => Self {
                troubles: status.troubles(name),
                is_paused: status.is_paused(),
                due: status.due,
                dead: status.dead,
                oldest_due_seconds: status.oldest_due_seconds,
                weight: status.weight(),
                ..row
            },
        };
        Self { rank: row.troubles.iter().map(|it| it.rank).min(), ..row }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_truncated_list_of_sources_shows_the_paused_source_first() {
        let row =
            |n: usize| SurveyRow { is_paused: n == 999, ..SurveyRow::unchecked(&format!("t{n}")) };
        let survey = Survey::default();
        survey.rows.replace((0..3_000).map(row).map(|row| (row.name.clone(), row)).collect());
        let page = survey.page("");
        assert_eq!(page["groups"].as_array().unwrap().len(), 100);
        assert_eq!(page["n_groups"], 3_000);
        assert_eq!(page["groups"][0]["sources"][0]["name"], "t999");
    }
}
