//! Mark: writes the outcome of each message that the claim still holds.

use std::collections::HashSet;
use std::time::Duration;

use outbox::{ClaimToken, Mark};
use tokio_postgres::Row;

use crate::connection::pooled::IfAbandoned;
use crate::error::Error;
use crate::statement::{milliseconds, sql};
use crate::store::Store;

/// Caps a retry's delay, so that the resulting time stays within Postgres's range.
const LONGEST_DELAY: Duration = Duration::from_hours(10 * 365 * 24);

/// The marks of one claim, sorted into the statements that write them.
#[derive(Debug, Default)]
pub struct Marks {
    marks: Vec<(i64, Mark)>,
}

/// How many messages got each kind of mark.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    /// Accepted by the broker.
    pub dispatched: u64,
    /// Waiting for another attempt.
    pub retried: u64,
    /// Given up.
    pub dead: u64,
    /// Released unsent.
    pub released: u64,
    /// Not marked, because the claim no longer holds them.
    pub fenced: u64,
}

impl std::ops::AddAssign for Tally {
    fn add_assign(&mut self, other: Self) {
        self.dispatched += other.dispatched;
        self.retried += other.retried;
        self.dead += other.dead;
        self.released += other.released;
        self.fenced += other.fenced;
    }
}

impl Marks {
    /// Adds the mark of one message.
    pub fn push(&mut self, id: i64, mark: Mark) {
        self.marks.push((id, mark));
    }

    /// How many messages are to be marked.
    pub fn len(&self) -> usize {
        self.marks.len()
    }

    /// The marks, each with its message's id.
    pub fn as_slice(&self) -> &[(i64, Mark)] {
        &self.marks
    }

    /// Adds all marks of another.
    pub fn append(&mut self, mut other: Self) {
        self.marks.append(&mut other.marks);
    }

    /// Keeps the marks of these messages, and returns all others.
    #[must_use]
    pub fn split_off_all_but(&mut self, ids: &HashSet<i64>) -> Self {
        let (kept, taken) =
            std::mem::take(&mut self.marks).into_iter().partition(|(id, _)| ids.contains(id));
        self.marks = kept;
        Self { marks: taken }
    }

    /// Whether there is nothing to mark.
    pub fn is_empty(&self) -> bool {
        self.marks.is_empty()
    }
}

impl Extend<(i64, Mark)> for Marks {
    fn extend<I: IntoIterator<Item = (i64, Mark)>>(&mut self, marks: I) {
        self.marks.extend(marks);
    }
}

impl Store {
    /// Writes all marks of a claim in one transaction. A message that another relay has claimed
    /// since, or that is finished, is left alone and counted as fenced.
    ///
    /// It is safe to repeat after an error. If the first call did write the marks, the second
    /// counts them and changes nothing.
    ///
    /// # Errors
    /// After an error, either all marks are written or none.
    ///
    /// # Cancellation
    /// If the future is dropped, either all marks are written or none.
    pub async fn mark(&self, token: ClaimToken, marks: &Marks) -> Result<Tally, Error> {
        let columns = MarkArrays::from(marks);
        let token = token.as_uuid();
        let MarkArrays { dispatched, retried, dead, released } = &columns;

        // Write retries and deaths before releases, so that a released message can't overtake an
        // earlier one of its group.
        let all = [
            sql!("mark_dispatched.sql", token, dispatched.ids, dispatched.broker_message_ids),
            sql!(
                "mark_retry.sql",
                token,
                retried.ids,
                retried.delays_ms,
                retried.give_attempt_back,
                retried.codes,
                retried.errors
            ),
            sql!(
                "mark_dead.sql",
                token,
                dead.ids,
                dead.reasons,
                dead.codes,
                dead.errors,
                dead.hold_group
            ),
            sql!("release.sql", token, released.ids),
        ];

        let counts = [dispatched.ids.len(), retried.ids.len(), dead.ids.len(), released.ids.len()];
        // Skip the statements without rows. Usually only the first has any.
        let places: Vec<usize> = (0..4).filter(|&place| counts[place] > 0).collect();
        let statements: Vec<_> = places.iter().map(|&place| all[place]).collect();
        let marked = self.prepared_all(&statements, IfAbandoned::LetFinish).await?;

        let mut written = [0; 4];
        for (&place, rows) in places.iter().zip(&marked) {
            written[place] = n_distinct(rows);
        }
        let [n_dispatched, n_retried, n_dead, n_released] = written;
        Ok(Tally {
            dispatched: n_dispatched,
            retried: n_retried,
            dead: n_dead,
            released: n_released,
            fenced: marks.marks.len() as u64 - n_dispatched - n_retried - n_dead - n_released,
        })
    }
}

impl Store {
    /// The ids among these marks whose rows no other transaction has locked. One locked row makes
    /// the whole mark fail ([`Error::is_lock_timeout`]).
    pub async fn unlocked(&self, marks: &Marks) -> Result<HashSet<i64>, Error> {
        let ids: Vec<i64> = marks.marks.iter().map(|(id, _)| *id).collect();
        let unlocked: Vec<i64> = self.guarded(sql!("unlocked.sql", ids)).await?;
        Ok(unlocked.into_iter().collect())
    }

    /// Records that a claimed message is about to be sent alone, if this claim still holds it. If
    /// the relay then crashes, the next claim knows that this message was the cause.
    ///
    /// # Errors
    /// After an error, the note may or may not be written.
    pub async fn isolate(&self, token: ClaimToken, id: i64) -> Result<(), Error> {
        self.guarded(sql!("isolate.sql", token.as_uuid(), id)).await
    }
}

fn n_distinct(rows: &[Row]) -> u64 {
    rows.iter().map(|row| row.get::<_, i64>(0)).collect::<HashSet<_>>().len() as u64
}

/// The marks as the arrays that the statements take. Each is sorted by id, so that all marks lock
/// rows in the same order and can't deadlock.
#[derive(Default)]
struct MarkArrays<'a> {
    dispatched: Dispatched<'a>,
    retried: Retried<'a>,
    dead: Dead<'a>,
    released: Released,
}

#[derive(Default)]
struct Dispatched<'a> {
    ids: Vec<i64>,
    broker_message_ids: Vec<&'a str>,
}

#[derive(Default)]
struct Retried<'a> {
    ids: Vec<i64>,
    delays_ms: Vec<i64>,
    give_attempt_back: Vec<bool>,
    codes: Vec<&'a str>,
    errors: Vec<&'a str>,
}

#[derive(Default)]
struct Dead<'a> {
    ids: Vec<i64>,
    reasons: Vec<&'static str>,
    codes: Vec<&'a str>,
    errors: Vec<&'a str>,
    hold_group: Vec<bool>,
}

#[derive(Default)]
struct Released {
    ids: Vec<i64>,
}

impl<'a> From<&'a Marks> for MarkArrays<'a> {
    fn from(marks: &'a Marks) -> Self {
        let mut in_order: Vec<&(i64, Mark)> = marks.marks.iter().collect();
        in_order.sort_unstable_by_key(|(id, _)| *id);
        let mut columns = Self::default();
        for (id, mark) in in_order {
            columns.push(*id, mark);
        }
        columns
    }
}

impl<'a> MarkArrays<'a> {
    fn push(&mut self, id: i64, mark: &'a Mark) {
        match mark {
            Mark::Dispatched { broker_message_id } => {
                self.dispatched.ids.push(id);
                self.dispatched.broker_message_ids.push(broker_message_id);
            }
            Mark::Retry { delay, gives_attempt_back, code, detail } => {
                self.retried.ids.push(id);
                self.retried.delays_ms.push(milliseconds((*delay).min(LONGEST_DELAY)));
                self.retried.give_attempt_back.push(*gives_attempt_back);
                self.retried.codes.push(code);
                self.retried.errors.push(detail);
            }
            Mark::Dead { reason, code, detail, holds_group } => {
                self.dead.ids.push(id);
                self.dead.reasons.push(reason.as_str());
                self.dead.codes.push(code);
                self.dead.errors.push(detail);
                self.dead.hold_group.push(*holds_group);
            }
            Mark::Released => self.released.ids.push(id),
        }
    }
}
