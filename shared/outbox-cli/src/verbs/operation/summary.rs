//! What a redrive, a discard or their dry run prints, and its exit code.

use outbox_ops::{
    Action, Change, Discarded, Failure, MAY_BE_AWS_ID, Operation, Preview, Redriven, State, Takes,
};
use outbox_runtime::advice::Command;
use serde::Serialize;

use super::count::{FOR_EXPIRED, at_most, count_lines};
use crate::exit::Exit;
use crate::output::{Output, messages, plain};

pub(super) const UNUSED_DESTINATION: &str =
    "no message had this destination before: check its name";

const MOVES_IN_ORDER: &str = "A message also stays behind a skipped, dead or unselected one of its \
    group: move that one first";

pub(super) struct OperationSummary<'a> {
    change: Change,
    operation: &'a Operation,
    /// Whether no message had the new destination before.
    is_to_unused: bool,
    /// How many messages the given ids stand for.
    n_ids: u64,
    headline: String,
    n_messages: u64,
    /// `None` if they could not be counted.
    n_skipped: Option<u64>,
    n_already_there: u64,
    n_expired: u64,
    /// How many messages the count has found, with those that it left out. `None` without a count.
    n_found: Option<u64>,
    /// How many of those the change must take or report.
    n_expected: u64,
}

impl<'a> OperationSummary<'a> {
    pub(super) fn new(
        action: Action,
        operation: &'a Operation,
        n_ids: u64,
        is_to_unused: bool,
    ) -> Self {
        Self {
            change: operation.change(action),
            operation,
            is_to_unused,
            n_ids,
            headline: String::new(),
            n_messages: 0,
            n_skipped: Some(0),
            n_already_there: 0,
            n_expired: 0,
            n_found: None,
            n_expected: 0,
        }
    }

    /// Whether the change counts claimed messages among those that it skips.
    pub(super) fn reports_claimed(&self) -> bool {
        self.change.reports_claimed(self.operation.selection.status)
    }

    /// For a change that follows this count.
    pub(super) fn after(self, preview: &Preview) -> Self {
        let n_found = n_found(preview);
        let n_expected =
            if self.reports_claimed() { n_found } else { n_found - preview.skipped.unwrap_or(0) };
        Self { n_found: Some(n_found + preview.expired), n_expected, ..self }
    }

    pub(super) fn with_dry_run(self, preview: &Preview) -> Self {
        let n_messages = preview.matched.unsigned_abs();
        let mut lines = count_lines(self.change, preview);
        lines.push(format!("dry run: would affect {}", at_most(self.change, n_messages)));
        let headline = lines.join("\n");
        Self { headline, n_messages, n_found: Some(n_found(preview) + preview.expired), ..self }
    }

    pub(super) fn with_redrive(self, reply: &Redriven) -> Self {
        let redriven = messages(reply.redriven);
        let headline = match &self.operation.to {
            Some(to) => format!("moved {redriven} to {}", plain(to)),
            None if self.change == Change::SendNow => format!("made {redriven} due"),
            None => format!("redrove {redriven}"),
        };
        Self {
            headline,
            n_messages: reply.redriven,
            n_skipped: reply.skipped,
            n_already_there: reply.already_there,
            n_expired: reply.expired,
            ..self
        }
    }

    pub(super) fn with_discard(self, reply: &Discarded) -> Self {
        let headline = format!("discarded {}", messages(reply.discarded));
        Self { headline, n_messages: reply.discarded, n_skipped: reply.skipped, ..self }
    }

    /// The exit code is 0 only if something matched, and nothing was left out.
    pub(super) fn show(&self, reply: &impl Serialize, output: Output) -> Result<Exit, Failure> {
        output.show(reply, || self.lines().join("\n"))?;
        let is_complete = self.n_messages > 0
            && self.n_skipped == Some(0)
            && self.n_already_there == 0
            && self.n_expired == 0
            && self.n_messages >= self.n_ids
            && self.n_changed_since() == 0;
        Ok(if is_complete { Exit::Ok } else { Exit::Problem })
    }

    /// The messages that the change has taken or reported. `None` if it is not known.
    fn n_handled(&self) -> Option<u64> {
        Some(self.n_messages + self.n_already_there + self.n_skipped?)
    }

    /// The counted messages that no longer matched; 0 if it is not known.
    fn n_changed_since(&self) -> u64 {
        self.n_handled().map_or(0, |n_handled| self.n_expected.saturating_sub(n_handled))
    }

    fn lines(&self) -> Vec<String> {
        let mut lines = vec![self.headline.clone()];
        lines.extend(self.left_out());
        if self.is_to_unused && self.n_messages > 0 {
            lines.push(UNUSED_DESTINATION.to_owned());
        }
        if let Some(unmatched) = self.unmatched_note() {
            lines.push(unmatched);
            lines.extend(self.hints());
            lines.extend(self.operation.selection.message_id.map(|_| MAY_BE_AWS_ID.to_owned()));
        }
        lines
    }

    /// Says that ids or filters matched nothing. A message that the count has found did match,
    /// whatever has become of it since.
    fn unmatched_note(&self) -> Option<String> {
        let default_state = if self.change.takes() == Takes::Dead { "dead" } else { "pending" };
        let state = self.operation.selection.status.map_or(default_state, State::as_str);
        let n_matched = self.n_found.or(self.n_handled().map(|n| n + self.n_expired))?;
        let n_unmatched_ids = self.n_ids.saturating_sub(n_matched);
        if n_unmatched_ids > 0 {
            Some(format!("{n_unmatched_ids} of the ids matched no {state} message"))
        } else if n_matched == 0 {
            let list = Command::new("list").option("status", state);
            Some(format!("no {state} message matches: see {list}"))
        } else {
            None
        }
    }

    /// For an operator who may have meant other messages than dead ones. It proposes no wider
    /// selection, because that could delete live messages or send reminders early.
    fn hints(&self) -> Vec<String> {
        if self.change.takes() != Takes::Dead {
            return Vec::new();
        }
        let list = Command::new("list").option("status", "pending");
        let mut hints = vec![format!(
            "without --status or --pending, only dead messages are selected. For those that wait, \
             see {list}"
        )];
        if self.operation.rate.is_some() {
            hints.push("messages that were already redriven keep their rate".to_owned());
        }
        if !matches!(self.change, Change::Discard(_)) {
            let replay = Command::new("replay");
            hints.push(format!("to send messages again that were already sent, use {replay}"));
        }
        hints
    }

    /// Says which messages matched but were not changed.
    pub(super) fn left_out(&self) -> Vec<String> {
        let mut lines = Vec::new();
        if self.n_already_there > 0 {
            let stay = messages(self.n_already_there);
            let to = plain(self.operation.to.as_deref().unwrap_or_default());
            lines.push(format!("did not move {stay}: {to} already has them, or their message ids"));
        }
        lines.extend(self.skipped_note());
        if self.n_expired > 0 {
            lines.push(format!("skipped {} that expired: {FOR_EXPIRED}", messages(self.n_expired)));
        }
        if self.n_changed_since() > 0 {
            lines.push(format!(
                "{} no longer matched (sent, changed or deleted since the count): run the command \
                 again to count anew",
                messages(self.n_changed_since())
            ));
        }
        lines
    }

    /// Says why messages were skipped, and what helps.
    fn skipped_note(&self) -> Option<String> {
        let skipped = match self.n_skipped {
            Some(0) => return None,
            Some(n_skipped) => messages(n_skipped),
            None => {
                let status = Command::new("status");
                return Some(format!(
                    "could not count the skipped messages: {status} shows what is left"
                ));
            }
        };
        Some(match self.change {
            Change::SendNow | Change::Discard(Takes::Dead) => {
                format!("skipped {skipped} locked by another transaction: try again")
            }
            Change::Discard(Takes::Unclaimed) => format!(
                "skipped {skipped} (claimed, or locked by another transaction): wait for the claims \
                 and locks to end, then try again"
            ),
            Change::Discard(Takes::Untried) => format!(
                "skipped {skipped} (claimed, already attempted, or locked by another transaction): \
                 wait for the claims and locks to end, then pass --tried"
            ),
            Change::Move(Takes::Unclaimed) => format!(
                "skipped {skipped} (claimed, or locked by another transaction): wait for the claims \
                 and locks to end, then try again. {MOVES_IN_ORDER}"
            ),
            Change::Move(Takes::Untried) => format!(
                "skipped {skipped} (claimed, already attempted, or locked by another transaction): \
                 wait for the claims and locks to end, then pass --tried. {MOVES_IN_ORDER}"
            ),
            Change::Redrive | Change::Move(Takes::Dead) => format!(
                "skipped {skipped} (erased, or locked by another transaction): discard those that \
                 are erased, and try the others again"
            ),
        })
    }
}

fn n_found(preview: &Preview) -> u64 {
    let n_left_out = preview.skipped.unwrap_or(0) + preview.already_there + preview.erased;
    preview.matched.unsigned_abs() + n_left_out
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};
    use uuid::Uuid;

    use super::*;

    /// What a discard prints. Both pairs are the messages that it takes, and those left out.
    fn after_a_count(operation: Value, counted: (i64, u64), done: (u64, u64)) -> String {
        let operation: Operation = serde_json::from_value(operation).unwrap();
        let preview =
            Preview { matched: counted.0, skipped: Some(counted.1), ..Preview::default() };
        let (discarded, skipped) = (done.0, Some(done.1));
        let reply = Discarded { discarded, skipped, operation: Uuid::nil(), progress: None };
        let n_ids = operation.selection.ids().len() as u64;
        let summary = OperationSummary::new(Action::Discard, &operation, n_ids, false);
        summary.after(&preview).with_discard(&reply).lines().join("\n")
    }

    #[test]
    fn a_counted_message_that_has_gone_out_is_never_said_to_have_matched_nothing() {
        for operation in [json!({"ids": [7], "pending": true}), json!({"destination": "orders"})] {
            let text = after_a_count(operation, (1, 0), (0, 0));
            assert!(
                text.contains("1 message no longer matched") && !text.contains("matched no"),
                "{text}"
            );
        }
        let text = after_a_count(json!({"ids": [7, 8, 9], "pending": true}), (1, 0), (0, 0));
        assert!(text.contains("2 of the ids matched no pending message"), "{text}");
    }

    #[test]
    fn a_message_whose_claim_ends_after_the_count_is_reported_as_left() {
        let text = after_a_count(json!({"status": "due", "tried": true}), (5, 3), (5, 1));
        assert!(
            text.contains("skipped 1 message") && text.contains("2 messages no longer"),
            "{text}"
        );
    }
}
