//! Reading the files of a campaign.

use std::fs::File;
use std::io::{BufRead, BufReader};
use std::path::Path;

use anyhow::{Context, bail, ensure};

use super::{
    Cancel, CancelOutcome, Change, ChangeKind, Destination, Ended, Erasure, Fault, HealthCheck,
    History, Listing, Message, Receipt, Replay, ReplayedRow, Request, Row, Span, Switchover,
    Transaction,
};

/// The fields of a line.
pub struct Fields<'a> {
    line: &'a str,
    rest: std::str::Split<'a, char>,
}

impl<'a> Fields<'a> {
    /// The fields of this line.
    pub fn of(line: &'a str) -> Self {
        Self { line, rest: line.split('\t') }
    }

    fn text(&mut self) -> anyhow::Result<&'a str> {
        self.rest.next().with_context(|| format!("line is too short: {:?}", self.line))
    }

    fn owned(&mut self) -> anyhow::Result<String> {
        Ok(self.text()?.to_owned())
    }

    fn list(&mut self) -> anyhow::Result<Vec<String>> {
        Ok(self.text()?.split_whitespace().map(str::to_owned).collect())
    }

    fn number<T: std::str::FromStr>(&mut self) -> anyhow::Result<T> {
        let text = self.text()?;
        let number = text.parse().ok();
        number.with_context(|| format!("{text:?} is not a number, in {:?}", self.line))
    }

    fn flag(&mut self) -> anyhow::Result<bool> {
        match self.text()? {
            "t" => Ok(true),
            "f" => Ok(false),
            other => bail!("{other:?} is neither t nor f, in {:?}", self.line),
        }
    }

    fn end(mut self) -> anyhow::Result<()> {
        ensure!(self.rest.next().is_none(), "line is too long: {:?}", self.line);
        Ok(())
    }
}

/// Reads all files of a campaign.
///
/// # Errors
/// If a file is missing or a line of it is not as [`history`](super) says.
pub fn read(directory: &Path) -> anyhow::Result<History> {
    let mut history = History::default();
    read_producers(directory, &mut history)?;
    read_support(directory, &mut history)?;
    read_endpoint(directory, &mut history)?;
    read_machine(directory, &mut history)?;
    read_database(directory, &mut history)?;
    read_trials(directory, &mut history)?;
    Ok(history)
}

fn read_producers(directory: &Path, history: &mut History) -> anyhow::Result<()> {
    each(directory, "destinations.tsv", |f| {
        let name = f.owned()?;
        let destination = Destination {
            target: f.owned()?,
            is_fifo: f.flag()?,
            holds_group: f.flag()?,
            has_batch_groups: f.flag()?,
            is_unordered: f.flag()?,
            has_commit_order: f.flag()?,
            is_bus: f.flag()?,
            max_age: Some(f.number::<i64>()?).filter(|&age| age > 0),
        };
        history.destinations.insert(name, destination);
        Ok(())
    })?;
    each(directory, "transactions.tsv", |f| {
        let number = f.number()?;
        let ended = match f.text()? {
            "committed" => Ended::Committed,
            "rolled_back" => Ended::RolledBack,
            "broken_off" => Ended::BrokenOff,
            "unknown" => Ended::Unknown,
            other => bail!("{other:?} is not a transaction outcome"),
        };
        history.transactions.insert(number, Transaction { ended, ended_at: f.number()? });
        Ok(())
    })?;
    each(directory, "cancels.tsv", |f| {
        let (message_id, transaction) = (f.owned()?, f.number()?);
        let outcome = match f.text()? {
            "cancelled" => CancelOutcome::Cancelled,
            "too_late" => CancelOutcome::TooLate,
            "not_found" => CancelOutcome::NotFound,
            other => bail!("{other:?} is not a cancel outcome"),
        };
        history.cancels.push(Cancel { message_id, transaction, outcome });
        Ok(())
    })?;
    each(directory, "messages.tsv", |f| {
        history.messages.push(Message {
            message_id: f.owned()?,
            transaction: f.number()?,
            place: f.number()?,
            enqueued_at: f.number()?,
            destination: f.owned()?,
            group: f.owned()?,
            sequence: match f.text()? {
                "" => None,
                text => Some(text.parse()?),
            },
            is_poison: f.flag()?,
            digest: f.owned()?,
        });
        Ok(())
    })
}

fn read_support(directory: &Path, history: &mut History) -> anyhow::Result<()> {
    each(directory, "replays.tsv", |f| {
        history.replays.push(Replay { until: f.number()?, originals: f.list()? });
        Ok(())
    })?;
    each(directory, "replayed.tsv", |f| {
        history.replayed.push(ReplayedRow {
            at: f.number()?,
            message_id: f.owned()?,
            transaction: f.number()?,
            place: f.number()?,
        });
        Ok(())
    })?;
    each(directory, "erasures.tsv", |f| {
        let (selector, from, until) = (f.owned()?, f.number()?, f.number()?);
        history.erasures.push(Erasure { selector, from, until, is_done: f.flag()? });
        Ok(())
    })
}

fn read_endpoint(directory: &Path, history: &mut History) -> anyhow::Result<()> {
    each(directory, "requests.tsv", |f| {
        history.requests.push(Request {
            at: f.number()?,
            target: f.owned()?,
            sender: f.owned()?,
            message_ids: f.list()?,
            refused: f.list()?,
        });
        Ok(())
    })?;
    each(directory, "receipts.tsv", |f| {
        history.receipts.push(Receipt {
            at: f.number()?,
            message_id: f.owned()?,
            target: f.owned()?,
            group_id: f.owned()?,
            deduplication_id: f.owned()?,
            digest: f.owned()?,
            sender: f.owned()?,
            broker_message_id: f.owned()?,
            is_answered: f.flag()?,
            // Older histories don't have it.
            source: f.owned().unwrap_or_default(),
        });
        Ok(())
    })
}

fn read_machine(directory: &Path, history: &mut History) -> anyhow::Result<()> {
    each(directory, "faults.tsv", |f| {
        let (kind, victim) = (f.owned()?, f.owned()?);
        history.faults.push(Fault { kind, victim, from: f.number()?, until: f.number()? });
        Ok(())
    })?;
    each(directory, "deadlines.tsv", |f| {
        let login = f.owned()?;
        history.deadlines.entry(login).or_default().push(f.number()?);
        Ok(())
    })?;
    each(directory, "warnings.tsv", |f| {
        let login = f.owned()?;
        history.warnings.entry(login).or_default().push((f.number()?, f.owned()?));
        Ok(())
    })?;
    each(directory, "pulse.tsv", |f| {
        history.heartbeats.push(f.number()?);
        Ok(())
    })
}

fn read_trials(directory: &Path, history: &mut History) -> anyhow::Result<()> {
    for (name, checks) in
        [("statuses.tsv", &mut history.statuses), ("readiness.tsv", &mut history.readiness)]
    {
        each(directory, name, |f| {
            let (outbox, from, until) = (f.owned()?, f.number()?, f.number()?);
            checks.push(HealthCheck { outbox, from, until, has_passed: f.flag()? });
            Ok(())
        })?;
    }
    each(directory, "read_only.tsv", |f| {
        history.read_only.push(Span { outbox: f.owned()?, from: f.number()?, until: f.number()? });
        Ok(())
    })?;
    each(directory, "switchovers.tsv", |f| {
        history.switchovers.push(Switchover {
            outbox: f.owned()?,
            kind: f.owned()?,
            committed_at: f.number()?,
            moved_at: f.number()?,
            unsent_at: f.number()?,
            has_arrived: f.flag()?,
        });
        Ok(())
    })?;
    each(directory, "staging.tsv", |f| {
        history.staging.push(Listing { step: f.owned()?, objects: f.list()? });
        Ok(())
    })
}

fn read_database(directory: &Path, history: &mut History) -> anyhow::Result<()> {
    each(directory, "journal.tsv", |f| {
        history.journal.push(Change {
            at: f.number()?,
            message_id: f.owned()?,
            destination: f.owned()?,
            kind: change_kind(f.text()?)?,
            who: f.owned()?,
            was_leased: f.flag()?,
            is_leased: f.flag()?,
            broker_message_id: f.owned()?,
            error_code: f.owned()?,
            lease_left: f.number()?,
            claim_token: f.owned()?,
        });
        Ok(())
    })?;
    each(directory, "table.tsv", |f| {
        history.table.push(Row { message_id: f.owned()?, status: f.owned()? });
        Ok(())
    })?;
    each(directory, "bookings.tsv", |f| {
        history.bookings.insert(f.number()?, f.number()?);
        Ok(())
    })
}

fn change_kind(text: &str) -> anyhow::Result<ChangeKind> {
    Ok(match text {
        "claimed" => ChangeKind::Claimed,
        "dispatched" => ChangeKind::Dispatched,
        "dead" => ChangeKind::Dead,
        "expired" => ChangeKind::Expired,
        "hold_ended" => ChangeKind::HoldEnded,
        "erased" => ChangeKind::Erased,
        "redriven" => ChangeKind::Redriven,
        "undispatched" => ChangeKind::Undispatched,
        "changed" => ChangeKind::Changed,
        "purged" => ChangeKind::Purged,
        "discarded" => ChangeKind::Discarded,
        "vanished" => ChangeKind::Vanished,
        other => bail!("{other:?} is not a kind of change"),
    })
}

fn each(
    directory: &Path,
    name: &str,
    mut take: impl FnMut(&mut Fields<'_>) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let file = File::open(directory.join(name)).with_context(|| name.to_owned())?;
    for (number, line) in BufReader::new(file).lines().enumerate() {
        let line = line.with_context(|| name.to_owned())?;
        let mut fields = Fields::of(&line);
        let taken = take(&mut fields).and_then(|()| fields.end());
        taken.with_context(|| format!("{name}, line {}", number + 1))?;
    }
    Ok(())
}
