//! Claim: lease due messages, so that no other relay takes them for a while.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::{Duration, Instant};

use outbox::{ClaimToken, Message, Timestamp};
use tokio_postgres::Row;
use tokio_postgres::types::{FromSql, Type};
use uuid::Uuid;

use super::unordered::CLAIM_UNORDERED;
use crate::connection::pooled::IfAbandoned;
use crate::error::Error;
use crate::statement::{FromRow, Param, Statement, milliseconds, param, params, sql};
use crate::store::Store;

/// How many messages of a destination to lease at most.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Quota {
    /// The destination's logical name.
    pub destination: String,
    /// The most messages to claim. With 0, it claims nothing.
    pub n_messages: u32,
    /// Claims only fresh messages with a higher id. Pass the end of an earlier claim of the same
    /// run ([`Claim::ends`]), or [`Quota::FIRST`] for all.
    ///
    /// This skips a lower id that commits late. So the caller must restart at
    /// [`DueDestination::first_fresh_id`](crate::DueDestination::first_fresh_id) every few seconds,
    /// and must not keep the id beyond a run.
    pub after: i64,
    /// Whether it also takes messages with a group, whatever else waits in that group. Only for a
    /// destination with unordered groups. Such a claim reads past the retries that are not due.
    pub with_groups: bool,
}

impl Quota {
    /// Before the first message.
    pub const FIRST: i64 = i64::MIN;
}

/// How many messages of a group to lease at most.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupQuota {
    /// The destination's logical name.
    pub destination: String,
    /// The group.
    pub message_group: String,
    /// The most messages to claim from the group's start. With 0, it claims nothing.
    pub n_messages: u32,
}

/// What a claim asks for.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Wanted {
    /// Messages without a group, and others if [`Quota::with_groups`] is set.
    pub ungrouped: Vec<Quota>,
    /// The first messages of groups, each group once.
    pub groups: Vec<GroupQuota>,
    /// Destinations with an open breaker that the claim should try. It gets their messages only
    /// if a trial is due and no other relay is making one.
    pub probes: Vec<String>,
}

impl Wanted {
    /// Whether nothing is asked for.
    pub fn is_empty(&self) -> bool {
        self.ungrouped.is_empty() && self.groups.is_empty()
    }
}

/// Who claims, and for how long.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Terms<'a> {
    /// How long the messages are kept from other relays.
    pub lease: Duration,
    /// The relay's name, which operators see on claimed rows.
    pub claimed_by: &'a str,
    /// The most bytes of payloads and headers, so that they fit into memory. The first message is
    /// claimed whatever its size. That applies separately to messages with and without a group.
    pub max_bytes: u64,
    /// Whether each message comes with the time when it was enqueued, which an envelope or a bus
    /// needs.
    pub for_envelopes: bool,
}

/// Leased messages, and the token that marking them requires.
#[derive(Debug)]
pub struct Claim {
    /// Identifies this claim. A mark changes only rows that still have this token.
    pub token: ClaimToken,
    /// The messages, in order of their ids.
    pub messages: Vec<Message>,
    /// How old they are.
    pub ages: Ages,
    /// The requested destinations that it may try. It may still have no message for them.
    pub probes: Vec<String>,
    /// Each destination's highest id among the fresh messages without a group. The next claim may
    /// continue there.
    pub ends: BTreeMap<String, i64>,
    /// Whether the limit on bytes cut the claim short, so that more messages are waiting.
    pub is_cut: bool,
    /// The lease lasts at least until this moment, on the caller's monotonic clock.
    pub leased_until: Instant,
}

impl Claim {
    /// Whether it has got a message of that destination.
    #[must_use]
    pub fn has_any_of(&self, destination: &str) -> bool {
        self.messages.iter().any(|message| message.destination == destination)
    }
}

/// The ages of a claim's messages at the time of the claim, by id.
#[derive(Debug, Default)]
pub struct Ages {
    /// How long each has been due. Empty unless [`Terms::for_envelopes`] is set.
    pub due_for: BTreeMap<i64, Duration>,
    /// The time since the first failure, for those that have failed.
    pub failing_for: BTreeMap<i64, Duration>,
}

/// How long a relay may take to try a destination: one call with all its attempts, and one more
/// call for each entry.
const TRIAL_LEASE: Duration = Duration::from_mins(1);

impl Store {
    /// Leases due messages in one transaction. For each destination, it takes up to its quota of
    /// messages without a group, alternating between fresh and retrying ones. For each group, it
    /// takes up to its quota from the start, without a gap. It skips paused destinations, and those
    /// with an open breaker unless it tries them.
    ///
    /// A claim raises `attempts`, so that a message which crashes its relay reaches the limit.
    /// `lost_claims` selects messages by how many of their latest claims in a row ended without an
    /// outcome. Pass `0..=i32::MAX` for all.
    ///
    /// # Errors
    /// After an error, messages may be leased. They can be claimed again when the lease runs out.
    ///
    /// # Cancellation
    /// A dropped future may leave messages leased until the lease runs out.
    pub async fn claim(
        &self,
        wanted: &Wanted,
        lost_claims: RangeInclusive<i32>,
        terms: Terms<'_>,
    ) -> Result<Claim, Error> {
        let token = ClaimToken::new(Uuid::new_v4());
        let uuid = token.as_uuid();
        let lease_ms = milliseconds(terms.lease);
        let WantedArrays { group_destinations, groups, group_quotas, trials } =
            WantedArrays::from(wanted);
        let (unordered, ungrouped): (Quotas<'_>, Quotas<'_>) =
            wanted.ungrouped.iter().partition(|it| it.with_groups);
        let trial_ms = milliseconds(TRIAL_LEASE);
        let trial = sql!("probe.sql", uuid, trials, trial_ms);
        let (fewest_lost, most_lost) = lost_claims.into_inner();
        let common = params![uuid, terms.claimed_by, lease_ms, fewest_lost, most_lost];
        // The statements share the bytes.
        let n_sharing = u64::from(!ungrouped.is_empty())
            + u64::from(!groups.is_empty())
            + u64::from(!unordered.is_empty());
        let max_bytes = i64::try_from(terms.max_bytes / n_sharing.max(1)).unwrap_or(i64::MAX);
        let last = params![max_bytes, terms.for_envelopes];
        let group_arrays = params![group_destinations, groups, group_quotas];
        let of_groups = [common, group_arrays, last].concat();
        let of_ungrouped = [common, &ungrouped.params(), last].concat();
        let of_unordered = [common, &unordered.params(), last].concat();
        // A statement runs only if something is requested of it.
        let mut statements: Vec<Statement<'_>> = Vec::with_capacity(4);
        if !trials.is_empty() {
            statements.push(trial);
        }
        if !ungrouped.is_empty() {
            statements.push((include_str!("claim.sql"), &of_ungrouped));
        }
        if !groups.is_empty() {
            statements.push((include_str!("claim_groups.sql"), &of_groups));
        }
        // It comes last, because a group would lose its turn if this took its first message.
        if !unordered.is_empty() {
            statements.push((&CLAIM_UNORDERED, &of_unordered));
        }

        // The server starts the lease at its `now()`, which is later than this, so our lease ends
        // first.
        let leased_until = Instant::now() + terms.lease;
        let answers = self.prepared_all(&statements, IfAbandoned::Cancel).await?;
        let n_trial_statements = usize::from(!trials.is_empty());
        let (granted, claimed) = answers.split_at(n_trial_statements);
        let ungrouped_rows = claimed.first().filter(|_| !ungrouped.is_empty());
        let unordered_rows = claimed.last().filter(|_| !unordered.is_empty());
        let ends = ends(ungrouped_rows.into_iter().chain(unordered_rows).flatten());
        let probes = granted.iter().flatten().map(|row| row.get("name")).collect();
        let is_cut = claimed.iter().any(|rows| rows.first().is_some_and(|row| row.get("is_cut")));
        let mut messages: Vec<Message> = claimed.iter().flatten().map(Message::from_row).collect();
        messages.sort_unstable_by_key(|message| message.id);
        let ages = ages(claimed.iter().flatten());
        Ok(Claim { token, messages, ages, probes, ends, is_cut, leased_until })
    }
}

/// Quotas of destinations, as the arrays that the statements take.
#[derive(Default)]
struct Quotas<'a> {
    destinations: Vec<&'a str>,
    n_messages: Vec<i32>,
    after: Vec<i64>,
}

impl Quotas<'_> {
    fn is_empty(&self) -> bool {
        self.destinations.is_empty()
    }

    fn params(&self) -> [Param<'_>; 3] {
        [param(&self.destinations), param(&self.n_messages), param(&self.after)]
    }
}

impl<'a> Extend<&'a Quota> for Quotas<'a> {
    fn extend<I: IntoIterator<Item = &'a Quota>>(&mut self, quotas: I) {
        for quota in quotas {
            self.destinations.push(&quota.destination);
            self.n_messages.push(i32::try_from(quota.n_messages).unwrap_or(i32::MAX));
            self.after.push(quota.after);
        }
    }
}

/// The wanted groups and trials, as the arrays that the statements take.
struct WantedArrays<'a> {
    group_destinations: Vec<&'a str>,
    groups: Vec<&'a str>,
    group_quotas: Vec<i32>,
    trials: Vec<&'a str>,
}

impl<'a> From<&'a Wanted> for WantedArrays<'a> {
    fn from(wanted: &'a Wanted) -> Self {
        let number = |n: u32| i32::try_from(n).unwrap_or(i32::MAX);
        let Wanted { groups, probes, .. } = wanted;
        // All relays lock the destinations' rows in the same order, so that they can't deadlock.
        let mut trials: Vec<&str> = probes.iter().map(String::as_str).collect();
        trials.sort_unstable();
        Self {
            group_destinations: groups.iter().map(|quota| quota.destination.as_str()).collect(),
            groups: groups.iter().map(|quota| quota.message_group.as_str()).collect(),
            group_quotas: groups.iter().map(|quota| number(quota.n_messages)).collect(),
            trials,
        }
    }
}

/// The position of `is_fresh` in the rows of `claim.sql`, right after a [`Message`]'s columns.
const IS_FRESH_COLUMN: usize = 17;

/// Each destination's highest fresh id.
fn ends<'a>(rows: impl Iterator<Item = &'a Row>) -> BTreeMap<String, i64> {
    let mut ends: BTreeMap<String, i64> = BTreeMap::new();
    let is_fresh = |row: &&Row| cell(row, IS_FRESH_COLUMN);
    for row in rows.filter(is_fresh) {
        let (id, destination): (i64, &str) = (row.get(0), row.get(2));
        match ends.get_mut(destination) {
            Some(end) => *end = id.max(*end),
            None => _ = ends.insert(destination.to_owned(), id),
        }
    }
    ends
}

/// Reads the columns by position, because reading by name would compare strings for every cell. A
/// test checks the positions against the server.
impl FromRow for Message {
    fn from_row(row: &Row) -> Self {
        Self {
            id: cell(row, 0),
            message_id: cell(row, 1),
            destination: cell(row, 2),
            message_type: cell(row, 3),
            message_group: cell(row, 4),
            payload: cell(row, 5),
            content_type: cell(row, 6),
            headers: cell(row, 7),
            correlation_id: cell(row, 8),
            traceparent: cell(row, 9),
            attempts: cell(row, 10),
            lost_claims: cell(row, 11),
            was_alone: cell(row, 12),
            has_failed: cell(row, 13),
            created_at: cell::<Option<RawTimestamp>>(row, 14).map(|RawTimestamp(moment)| moment),
            tracestate: cell(row, 15),
            row_message_id: cell(row, 16),
        }
    }
}

/// Reads the last two columns of each statement.
fn ages<'a>(rows: impl Iterator<Item = &'a Row>) -> Ages {
    let mut ages = Ages::default();
    for row in rows {
        let age = |place| {
            let seconds = cell::<Option<f64>>(row, place)?.max(0.0);
            Some((cell(row, 0), Duration::try_from_secs_f64(seconds).unwrap_or(Duration::MAX)))
        };
        ages.failing_for.extend(age(row.len() - 2));
        ages.due_for.extend(age(row.len() - 1));
    }
    ages
}

/// A column's value. A wrong type means a bug or a changed schema, so it panics with the column's
/// name.
fn cell<'a, T: FromSql<'a>>(row: &'a Row, place: usize) -> T {
    row.try_get(place).unwrap_or_else(|error| panic!("{}: {error}", row.columns()[place].name()))
}

/// A `timestamptz`, read as the server's number without converting it to a date.
struct RawTimestamp(Timestamp);

/// The time from 1970 to 2000, which is Postgres's epoch.
const POSTGRES_EPOCH_MICROS: i64 = 946_684_800_000_000;

impl<'a> FromSql<'a> for RawTimestamp {
    fn from_sql(_: &Type, raw: &'a [u8]) -> Result<Self, Box<dyn std::error::Error + Sync + Send>> {
        let micros = i64::from_be_bytes(raw.try_into()?);
        // `infinity` is the highest number. Saturating keeps it later than all dates.
        Ok(Self(Timestamp::from_unix_micros(micros.saturating_add(POSTGRES_EPOCH_MICROS))))
    }

    fn accepts(of: &Type) -> bool {
        *of == Type::TIMESTAMPTZ
    }
}
