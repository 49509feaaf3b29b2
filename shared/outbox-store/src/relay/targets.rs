//! A relay's targets. Each poll compares them with those that the destinations keep
//! (`sql/schema/targets.sql`). Relays also record them, so that operators see idle destinations too.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use macro_rules_attribute::derive;
use outbox::Destinations;
use serde::{Deserialize, Serialize};
use tokio_postgres::Row;

use super::holds::{HOLDS_PER_PAGE, hold_limits};
use super::poll::PollWay;
use super::unordered::unordered_names;
use crate::error::Error;
use crate::statement::{FromRow, milliseconds, param, sql};
use crate::store::Store;

/// The destination of `outbox verify`, as in `sql/schema/probe.sql`.
pub const PROBE_DESTINATION: &str = "_outbox_verify";

/// A relay's target that a destination refuses.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, FromRow!)]
#[cfg_attr(feature = "_typescript", derive(ts_rs::TS))]
pub struct RefusedTarget {
    /// Its logical name.
    pub destination: String,
    /// The relay's target: a queue's URL, or the ARN of a topic or bus.
    pub target: String,
    /// The target that the destination keeps.
    pub kept_target: String,
    /// Whether the target has an emulator's account, or is the kept one at an emulator's endpoint.
    #[serde(default)]
    pub is_emulated: bool,
}

impl RefusedTarget {
    /// The relay's target, for a sentence.
    pub fn target_in_words(&self) -> String {
        format!("{}{}", self.target, if self.is_emulated { " at an emulator" } else { "" })
    }
}

/// What a relay's polls say about it.
#[derive(Debug, Default)]
pub struct Poller {
    /// The name that operators see.
    pub name: Option<String>,
    /// When it got its settings.
    pub since: Option<SystemTime>,
    /// The pause between the polls of a run.
    pub poll: Duration,
    /// The destinations that it sends to an emulator's endpoint.
    pub emulated: BTreeSet<String>,
}

/// A relay's destinations and their targets, as the arrays that `keep_targets.sql` takes.
#[derive(Default)]
pub(crate) struct OwnTargets {
    names: Vec<String>,
    targets: Vec<String>,
    have_real_account: Vec<bool>,
}

impl OwnTargets {
    /// It leaves out destinations that await a source, whose targets are only samples. Each stack
    /// has its own queue for probes, and they mean nothing to a consumer.
    pub(super) fn of(destinations: &Destinations) -> Self {
        let own = destinations.iter().filter_map(|it| destinations.get(&it.name));
        let (names, targets, have_real_account) = own
            .filter(|it| it.name != PROBE_DESTINATION)
            .map(|it| {
                (it.name.clone(), it.target.address().to_owned(), it.target.has_real_account())
            })
            .collect();
        Self { names, targets, have_real_account }
    }

    fn are_emulated(&self, poller: &Poller) -> Vec<bool> {
        self.names.iter().map(|name| poller.emulated.contains(name)).collect()
    }

    pub(super) fn names(&self) -> &Vec<String> {
        &self.names
    }

    /// Whether `outbox.keep_targets` would refuse and change nothing. `kept` is from `poll.sql`.
    pub(super) fn are_settled(&self, poller: &Poller, kept: Vec<String>) -> bool {
        let own = self.names.iter().zip(&self.targets).zip(&self.have_real_account);
        let expected = own.filter(|(_, is_real)| **is_real).map(|((name, target), _)| {
            let reaches_aws = if poller.emulated.contains(name) { 'f' } else { 't' };
            format!("{name} {target} {reaches_aws} f")
        });
        expected.collect::<BTreeSet<_>>() == BTreeSet::from_iter(kept)
    }
}

impl Store {
    /// The same store for that relay. Without this call, its polls have no name, and count every
    /// endpoint as AWS's.
    #[must_use]
    pub fn with_poller(self, poller: Arc<Poller>) -> Self {
        Self { poller, ..self }
    }

    /// The destinations that would refuse this relay. It writes nothing.
    pub async fn foresee_refusals(&self) -> Result<Vec<RefusedTarget>, Error> {
        let OwnTargets { names, targets, .. } = &*self.own_targets;
        let are_emulated = self.own_targets.are_emulated(&self.poller);
        self.query(sql!("foresee_refusals.sql", names, targets, are_emulated)).await
    }

    /// Records this relay's targets or its refusals, and returns the rows of the refusals.
    pub(super) async fn keep_targets(&self, way: PollWay) -> Result<Vec<Row>, Error> {
        let OwnTargets { names, targets, .. } = &*self.own_targets;
        let Poller { name, since, poll, .. } = &*self.poller;
        let are_emulated = self.own_targets.are_emulated(&self.poller);
        let age = since.and_then(|it| it.elapsed().ok()).map(milliseconds);
        let gap = milliseconds(self.run_interval.unwrap_or_default().max(*poll));
        let keep = sql!("keep_targets.sql", names, targets, are_emulated, name, age, gap);
        Ok(self.run_poll(&[keep], way).await?.swap_remove(0))
    }

    /// Records each destination's target, `claim_check` and `ordered_groups`, and the time. It also
    /// confirms the places for large bodies, and ends a page of holds that are over. Returns
    /// `false` if it skipped a locked destination, or the database takes no writes.
    pub async fn record_targets(&self, destinations: &Destinations) -> Result<bool, Error> {
        let (names, targets): (Vec<&str>, Vec<&str>) =
            destinations.iter().map(|it| (it.name.as_str(), it.target.address())).unzip();
        let places =
            destinations.iter().map(|it| Some(it.claim_check.as_ref()?.location.to_string()));
        let places: Vec<_> = places.collect();
        let unordered: Vec<_> = unordered_names(destinations).collect();

        // The places come first and in order, so that this can't deadlock with another relay or
        // with `record_identity`.
        let distinct_places: BTreeSet<_> = places.iter().flatten().collect();
        let of_places: Vec<_> =
            distinct_places.into_iter().map(|place| [param(&"bodies"), param(place)]).collect();
        let record_place = include_str!("../identity/record_place.sql");
        let record_targets = sql!("record_targets.sql", names, targets, places, unordered);
        // A run checks the holds only of destinations with due messages, but status shows them all.
        let (limited, limits): (Vec<&str>, Vec<i64>) = hold_limits(destinations).unzip();
        let end_holds = sql!("end_holds.sql", limited, limits, "", HOLDS_PER_PAGE);
        let mut statements: Vec<_> = of_places.iter().map(|it| (record_place, &it[..])).collect();
        statements.push(record_targets);
        if !limited.is_empty() {
            statements.push(end_holds);
        }

        let answers = match self.guarded_all(&statements).await {
            Err(error) if error.is_read_only() => return Ok(false),
            answer => answer?,
        };
        let n_recorded: i64 = answers[of_places.len()][0].get("n_recorded");
        Ok(usize::try_from(n_recorded) == Ok(names.len()))
    }
}
