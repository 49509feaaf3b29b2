//! A relay's poll, with the checks that every poll needs: that the database takes writes, that the
//! destinations keep the relay's targets, and that no other outbox's rows were restored here.

use std::sync::LazyLock;

use tokio_postgres::Row;

use super::targets::RefusedTarget;
use crate::error::Error;
use crate::statement::marks::Section;
use crate::statement::{FromRows, Statement, params};
use crate::store::Store;

pub(super) static UNFINISHED: LazyLock<String> =
    LazyLock::new(|| with_checks(include_str!("unfinished.sql")));
pub(super) static BOOKMARK_STATE: LazyLock<String> =
    LazyLock::new(|| with_checks(include_str!("bookmark_state.sql")));

/// How a poll runs.
#[derive(Clone, Copy)]
pub(super) enum PollWay {
    /// On a connection that polls this outbox again and again.
    Prepared,
    /// With short time limits, for one of many outboxes on a connection.
    Briefly,
}

/// The answer to a poll.
pub(super) struct Polled {
    /// The rows of the first statement, if there was one.
    pub(super) first: Vec<Row>,
    pub(super) checked: Vec<Row>,
    pub(super) refused: Vec<RefusedTarget>,
}

/// The statement keeps its name, which is its first line.
fn with_checks(statement: &str) -> String {
    let checks = Section::find(include_str!("poll.sql"), "polled").expect("it has both marks");
    format!("{}\n{}", statement.lines().next().unwrap_or_default(), checks.fill(statement))
}

impl Store {
    /// Runs `first` and `checked`, which is one of this module's statements, in one round trip.
    /// Another follows only if a target is new or disputed, or the identity has changed.
    pub(super) async fn poll(
        &self,
        first: Option<Statement<'_>>,
        checked: &str,
        way: PollWay,
    ) -> Result<Polled, Error> {
        let names = self.own_targets.names();
        let checked = (checked, params![names]);
        let statements: Vec<_> = first.into_iter().chain([checked]).collect();
        let mut answers = self.run_poll(&statements, way).await?;
        let checked = answers.pop().unwrap_or_default();
        let first = answers.pop().unwrap_or_default();

        let n_known: Vec<i32> = checked[0].get("n_known");
        // The table was emptied. If a restore refills it, only an identity of our own shows that
        // the kept targets are not those of the restored messages.
        if n_known.is_empty() && !names.is_empty() {
            Box::pin(self.adopt()).await?;
        }
        let is_merged =
            n_known.iter().max().is_some_and(|&n| usize::try_from(n) != Ok(n_known.len()));
        let are_settled = self.own_targets.are_settled(&self.poller, checked[0].get("kept"));
        if names.is_empty() || (are_settled && !is_merged) {
            return Ok(Polled { first, checked, refused: Vec::new() });
        }

        let refused = Vec::from_rows(Box::pin(self.keep_targets(way)).await?);
        Ok(Polled { first, checked, refused })
    }

    pub(super) async fn run_poll(
        &self,
        statements: &[Statement<'_>],
        way: PollWay,
    ) -> Result<Vec<Vec<Row>>, Error> {
        match way {
            PollWay::Prepared => self.polled(statements).await,
            PollWay::Briefly => self.guarded_briefly(statements).await,
        }
    }
}
