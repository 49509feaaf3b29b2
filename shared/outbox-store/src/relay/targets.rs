//! A relay's targets. Each poll compares them with those that the destinations keep
//! (`sql/schema/targets.sql`). Relays also record them, so that operators see idle destinations too.

use std::collections::BTreeSet;

use macro_rules_attribute::derive;
use outbox::Destinations;
use serde::{Deserialize, Serialize};
use tokio_postgres::Row;

use super::NEEDS_WRITER;
use super::unordered::unordered_names;
use crate::error::Error;
use crate::statement::{FromRow, FromRows, Statement, param, sql};
use crate::store::Store;

/// The destination of `outbox verify`, as in `sql/schema/probe.sql`.
pub const PROBE_DESTINATION: &str = "_outbox_verify";

/// A relay's target that a destination refuses, because it keeps another.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, FromRow!)]
#[cfg_attr(feature = "_typescript", derive(ts_rs::TS))]
pub struct RefusedTarget {
    /// Its logical name.
    pub destination: String,
    /// The relay's target: a queue's URL, or the ARN of a topic or bus.
    pub target: String,
    /// The target that the destination keeps.
    pub kept_target: String,
}

/// A relay's destinations and their targets, as the arrays that `keep_targets.sql` takes.
#[derive(Default)]
pub(crate) struct OwnTargets {
    names: Vec<String>,
    targets: Vec<String>,
}

/// How a poll runs.
#[derive(Clone, Copy)]
pub(super) enum PollWay {
    /// On a connection that polls this outbox again and again.
    Prepared,
    /// With short time limits, for one of many outboxes on a connection.
    Briefly,
}

impl OwnTargets {
    /// It leaves out destinations that await a source, whose targets are only samples. Each stack
    /// has its own queue for probes, and they mean nothing to a consumer.
    pub(super) fn of(destinations: &Destinations) -> Self {
        let own = destinations.iter().filter_map(|it| destinations.get(&it.name));
        let own = own.filter(|it| it.name != PROBE_DESTINATION);
        let (names, targets) =
            own.map(|it| (it.name.clone(), it.target.address().to_owned())).unzip();
        Self { names, targets }
    }
}

impl Store {
    /// Runs a relay's poll, in one round trip with the checks that every poll needs.
    /// Returns the rows of `statements`, and the destinations that refuse the relay.
    pub(super) async fn poll<const N: usize>(
        &self,
        statements: [Statement<'_>; N],
        way: PollWay,
    ) -> Result<([Vec<Row>; N], Vec<RefusedTarget>), Error> {
        let OwnTargets { names, targets } = &*self.own_targets;
        let keep_targets = sql!("keep_targets.sql", names, targets);
        let mut all = vec![NEEDS_WRITER];
        all.extend((!names.is_empty()).then_some(keep_targets));
        let n_checks = all.len();
        all.extend(statements);

        let mut checks = match way {
            PollWay::Prepared => self.polled(&all).await?,
            PollWay::Briefly => self.guarded_briefly(&all).await?,
        };
        let rows = checks.split_off(n_checks);
        let rows = rows.try_into().unwrap_or_else(|_| unreachable!("an answer for each statement"));
        Ok((rows, checks.into_iter().flat_map(Vec::from_rows).collect()))
    }

    /// Records each destination's target, `claim_check` and `ordered_groups`, and the time. It also
    /// confirms the places for large bodies, and ends the holds on unordered groups. Returns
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
        let end_holds = sql!("end_holds.sql", unordered);
        let mut statements: Vec<_> = of_places.iter().map(|it| (record_place, &it[..])).collect();
        statements.push(record_targets);
        if !unordered.is_empty() {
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
