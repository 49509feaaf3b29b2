//! What a redrive, a discard or their dry run prints, and its exit code.

use outbox_advice::Command;
use outbox_ops::{Action, Discarded, Failure, Operation, Preview, Redriven, age_in_words};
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
        }
    }

    pub(super) fn of_dry_run(self, preview: &Preview) -> Self {
        let n_messages = preview.matched.unsigned_abs();
        let mut headline = format!("dry run: would affect {}", messages(n_messages));
        if n_messages > 0 {
            headline = format!("{}\n{headline}", selected(preview));
        }
        Self { headline, n_messages, ..self }
    }

    pub(super) fn of_redrive(self, reply: &Redriven) -> Self {
        let redriven = messages(reply.redriven);
        let headline = match &self.operation.to {
            Some(to) => format!("moved {redriven} to {}", plain(to)),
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
            && self.n_unmatched_ids() == 0;
        Ok(if is_complete { Exit::Ok } else { Exit::Problem })
    }

    /// 0 if it is not known.
    fn n_unmatched_ids(&self) -> u64 {
        let Some(n_skipped) = self.n_skipped else { return 0 };
        let n_matched = self.n_messages + self.n_already_there + n_skipped;
        (self.operation.selection.ids().len() as u64).saturating_sub(n_matched)
    }

    fn lines(&self) -> Vec<String> {
        let Operation { pending: is_pending, to, .. } = self.operation;
        let state = if *is_pending { "pending" } else { "dead" };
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

        let takes_pending = self.action == Action::Discard || to.is_some();
        if (n_unmatched_ids > 0 || is_empty) && takes_pending && !is_pending {
            lines.push("to select messages that are still waiting, add --pending".to_owned());
        }
        if (n_unmatched_ids > 0 || is_empty) && self.action == Action::Redrive && !is_pending {
            lines.push(format!(
                "to send messages again that were already sent, use {}",
                Command::new("replay")
            ));
        }
        lines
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
        lines
    }

    fn skipped(&self) -> Option<String> {
        Some(match self.n_skipped {
            Some(0) => return None,
            Some(n_skipped) if self.operation.tried => format!(
                "skipped {} (claimed, or behind a claimed message in a group): wait for the claims \
                 to end, then try again",
                messages(n_skipped)
            ),
            Some(n_skipped) if self.operation.pending => format!(
                "skipped {} (claimed, already attempted, or behind such a message in a group): \
                 wait for the claims to end, then pass --tried",
                messages(n_skipped)
            ),
            Some(n_skipped) if self.action == Action::Redrive => format!(
                "skipped {} (erased, or locked by another transaction): discard those that are \
                 erased, and try the others again",
                messages(n_skipped)
            ),
            Some(n_skipped) => {
                format!("skipped {} locked by another transaction: try again", messages(n_skipped))
            }
            None => {
                let status = Command::new("status");
                format!("could not count the skipped messages: {status} shows what is left")
            }
        })
    }
}

/// The dead messages by destination and code, or the pending ones by destination.
pub(super) fn selected(preview: &Preview) -> String {
    if preview.pending.is_empty() {
        return dead_by_code(&preview.dead_letters);
    }
    let rows = preview.pending.iter().map(|of| {
        vec![of.destination.clone(), of.messages.to_string(), age_in_words(of.oldest_seconds)]
    });
    table(&["pending", "messages", "oldest"], rows)
}
