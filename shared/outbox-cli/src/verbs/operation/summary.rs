//! What a redrive, a discard or their dry run prints, and its exit code.

use outbox_advice::Command;
use outbox_ops::{Action, Discarded, Failure, Operation, Preview, Redriven, age_in_words};
use outbox_store::State;
use serde::Serialize;

use crate::exit::Exit;
use crate::output::{Output, messages, plain, table};
use crate::verbs::status::screen::dead_by_code;

pub(super) const UNUSED_DESTINATION: &str =
    "no message had this destination before: check its name";

pub(super) struct OperationSummary<'a> {
    action: Action,
    operation: &'a Operation,
    /// Whether no message had the new destination before.
    is_to_unused: bool,
    headline: String,
    n_messages: u64,
    /// `None` if they could not be counted.
    n_skipped: Option<u64>,
    n_already_there: u64,
    /// How many messages the operator has agreed to, if they were counted.
    n_counted: u64,
}

impl<'a> OperationSummary<'a> {
    pub(super) fn new(action: Action, operation: &'a Operation, is_to_unused: bool) -> Self {
        Self {
            action,
            operation,
            is_to_unused,
            headline: String::new(),
            n_messages: 0,
            n_skipped: Some(0),
            n_already_there: 0,
            n_counted: 0,
        }
    }

    /// For a change that follows this count.
    pub(super) fn after(self, preview: &Preview) -> Self {
        Self { n_counted: preview.matched.unsigned_abs(), ..self }
    }

    pub(super) fn of_dry_run(self, preview: &Preview) -> Self {
        let n_messages = preview.matched.unsigned_abs();
        let lines = [
            (n_messages > 0).then(|| selected(preview)),
            scheduled_note([preview]),
            left_out_of_count(self.action, self.operation, preview),
            Some(format!("dry run: would affect {}", messages(n_messages))),
        ];
        let headline = lines.into_iter().flatten().collect::<Vec<_>>().join("\n");
        Self { headline, n_messages, ..self }
    }

    pub(super) fn of_redrive(self, reply: &Redriven) -> Self {
        let redriven = messages(reply.redriven);
        let headline = match &self.operation.to {
            Some(to) => format!("moved {redriven} to {}", plain(to)),
            None if self.operation.sends_now(self.action) => format!("made {redriven} due"),
            None => format!("redrove {redriven}"),
        };
        Self {
            headline,
            n_messages: reply.redriven,
            n_skipped: reply.skipped,
            n_already_there: reply.already_there,
            ..self
        }
    }

    pub(super) fn of_discard(self, reply: &Discarded) -> Self {
        let headline = format!("discarded {}", messages(reply.discarded));
        Self { headline, n_messages: reply.discarded, n_skipped: reply.skipped, ..self }
    }

    /// The exit code is 0 only if something matched, and nothing was left out.
    pub(super) fn show(&self, reply: &impl Serialize, output: Output) -> Result<Exit, Failure> {
        output.show(reply, || self.lines().join("\n"))?;
        let is_complete = self.n_messages > 0
            && self.n_skipped == Some(0)
            && self.n_already_there == 0
            && self.n_unmatched_ids() == 0
            && self.n_changed_since() == 0;
        Ok(if is_complete { Exit::Ok } else { Exit::Problem })
    }

    /// 0 if it is not known.
    fn n_unmatched_ids(&self) -> u64 {
        self.n_missing_from(self.operation.selection.ids().len() as u64)
    }

    /// The counted messages that no longer matched; 0 if it is not known.
    fn n_changed_since(&self) -> u64 {
        self.n_missing_from(self.n_counted)
    }

    fn n_missing_from(&self, n_expected: u64) -> u64 {
        let Some(n_skipped) = self.n_skipped else { return 0 };
        n_expected.saturating_sub(self.n_messages + self.n_already_there + n_skipped)
    }

    fn lines(&self) -> Vec<String> {
        let is_pending = self.operation.selects_pending();
        let default_state = if is_pending { "pending" } else { "dead" };
        let state = self.operation.selection.status.map_or(default_state, State::as_str);
        let mut lines = vec![self.headline.clone()];
        lines.extend(self.left_out());
        if self.is_to_unused && self.n_messages > 0 {
            lines.push(UNUSED_DESTINATION.to_owned());
        }

        let n_unmatched_ids = self.n_unmatched_ids();
        let is_empty = self.n_messages + self.n_already_there == 0 && self.n_skipped == Some(0);
        if n_unmatched_ids > 0 {
            lines.push(format!("{n_unmatched_ids} of the ids matched no {state} message"));
        } else if is_empty {
            let list = Command::new("list").option("status", state);
            lines.push(format!("no {state} message matches: see {list}"));
        }

        if (n_unmatched_ids > 0 || is_empty) && !is_pending {
            lines.extend(self.hints());
        }
        lines
    }

    /// For an operator who may have meant other messages than dead ones.
    fn hints(&self) -> Vec<String> {
        let waiting = if self.action == Action::Discard || self.operation.to.is_some() {
            "to select messages that are still waiting, add --status due, or --pending to include \
             those that are scheduled for later"
        } else {
            "to send waiting messages now, add --status scheduled or --status retrying"
        };
        let sent = (self.action == Action::Redrive).then(|| {
            format!("to send messages again that were already sent, use {}", Command::new("replay"))
        });
        [waiting.to_owned()].into_iter().chain(sent).collect()
    }

    /// Says which messages matched but were not changed.
    pub(super) fn left_out(&self) -> Vec<String> {
        let mut lines = Vec::new();
        if self.n_already_there > 0 {
            let stay = messages(self.n_already_there);
            let to = plain(self.operation.to.as_deref().unwrap_or_default());
            lines.push(format!("did not move {stay}: {to} already has the same message ids"));
        }
        lines.extend(self.skipped());
        if self.n_changed_since() > 0 {
            lines.push(format!(
                "left {} alone that changed or went out after the count: run the command again to \
                 count anew",
                messages(self.n_changed_since())
            ));
        }
        lines
    }

    fn skipped(&self) -> Option<String> {
        Some(match self.n_skipped {
            Some(0) => return None,
            Some(n_skipped) if self.operation.sends_now(self.action) => locked(n_skipped),
            Some(n_skipped) if self.operation.tried => format!(
                "skipped {} (claimed, or behind a claimed message in a group): wait for the claims \
                 to end, then try again",
                messages(n_skipped)
            ),
            Some(n_skipped) if self.operation.selects_pending() => format!(
                "skipped {} (claimed, already attempted, or behind such a message in a group): \
                 wait for the claims to end, then pass --tried",
                messages(n_skipped)
            ),
            Some(n_skipped) if self.action == Action::Redrive => format!(
                "skipped {} (erased, or locked by another transaction): discard those that are \
                 erased, and try the others again",
                messages(n_skipped)
            ),
            Some(n_skipped) => locked(n_skipped),
            None => {
                let status = Command::new("status");
                format!("could not count the skipped messages: {status} shows what is left")
            }
        })
    }
}

fn locked(n_skipped: u64) -> String {
    format!("skipped {} locked by another transaction: try again", messages(n_skipped))
}

/// Says how many of the counted messages are not late, but meant for later.
pub(super) fn scheduled_note<'a>(
    previews: impl IntoIterator<Item = &'a Preview>,
) -> Option<String> {
    let of_pending = previews.into_iter().filter(|it| !it.pending.is_empty());
    match of_pending.map(|it| it.scheduled).sum() {
        Some(0_u64) => None,
        Some(1) => Some("1 of them is scheduled for later".to_owned()),
        Some(n) => Some(format!("{n} of them are scheduled for later")),
        None => Some("some of them may be scheduled for later".to_owned()), // An older function.
    }
}

/// Names the waiting messages that match, but are not in the count.
pub(super) fn left_out_of_count(
    action: Action,
    operation: &Operation,
    preview: &Preview,
) -> Option<String> {
    let others = messages(preview.skipped.filter(|&n| n > 0)?);
    Some(if operation.tried || operation.sends_now(action) {
        format!("this leaves out {others} that a relay has claimed")
    } else {
        format!("this leaves out {others} that a relay has tried: --tried includes them")
    })
}

/// The dead messages by destination and code, or the pending ones by destination.
pub(super) fn selected(preview: &Preview) -> String {
    if preview.pending.is_empty() {
        return dead_by_code(&preview.dead_letters, |_| false);
    }
    let rows = preview.pending.iter().map(|of| {
        vec![of.destination.clone(), of.messages.to_string(), age_in_words(of.oldest_seconds)]
    });
    table(&["pending", "messages", "oldest"], rows)
}
