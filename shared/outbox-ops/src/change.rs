//! Redrive and discard: selected messages become pending again, become due, go to another
//! destination, or are deleted.
//!
//! The two verbs share their request, its checks (`check.rs`), its count (`count.rs`) and their
//! batches (`batches.rs`). `redrive.rs` and `discard.rs` have their statements and replies.

pub(crate) mod action;
mod batches;
mod check;
pub(crate) mod count;
pub(crate) mod discard;
pub(crate) mod kind;
pub(crate) mod progress;
pub(crate) mod redrive;

use serde::{Deserialize, Serialize};
use serde_json::Value;
use uuid::Uuid;

use crate::advice::EXPIRED;
use crate::change::action::Action;
use crate::change::kind::{Change, Takes};
use crate::change::progress::Progress;
use crate::json::is_default;
use crate::selection::MessageSelection;
use crate::selection::criteria::Criteria;
use crate::selection::cutoff::Cutoff;
use crate::selection::state::State;

/// The options of a redrive or a discard. A message must match every filter, and `all` is needed if
/// there is none.
#[serde_with::apply(_ => #[serde(default, skip_serializing_if = "is_default")])]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "args", derive(clap::Args))]
#[serde(deny_unknown_fields)]
#[expect(clippy::struct_excessive_bools, reason = "each is an option of the command")]
pub struct Operation {
    /// Which messages.
    #[serde_with(skip_apply)]
    #[serde(flatten)]
    #[cfg_attr(feature = "args", command(flatten))]
    pub selection: MessageSelection,
    /// Select all messages; filters still apply
    #[cfg_attr(feature = "args", arg(long))]
    pub all: bool,
    /// Select pending messages that were never attempted, instead of dead ones; needs ids,
    /// --message-id, --replay or --destination
    #[cfg_attr(feature = "args", arg(long))]
    pub pending: bool,
    /// Include waiting messages that were attempted, and may already have been delivered
    #[cfg_attr(feature = "args", arg(long))]
    pub tried: bool,
    /// For a redrive: the destination to move the messages to.
    #[cfg_attr(feature = "args", arg(skip))]
    pub to: Option<String>,
    /// For a redrive: how many messages of each destination become due per second. By default, all
    /// are due at once.
    #[cfg_attr(feature = "args", arg(skip))]
    pub rate: Option<i64>,
    /// For a redrive: gives each message a new message id. Neither a FIFO target nor a consumer
    /// then sees it as a duplicate.
    #[cfg_attr(feature = "args", arg(skip))]
    pub new_dedup_id: bool,
    /// Only counts the selected messages, and needs no reason.
    #[cfg_attr(feature = "args", arg(skip))]
    pub dry_run: bool,
    /// The reason, which `outbox.audit` records.
    #[cfg_attr(feature = "args", arg(skip))]
    pub reason: String,
    /// From the reply to its dry run. The change then takes only the messages that were counted.
    #[cfg_attr(feature = "args", arg(skip))]
    pub counted: Option<Cutoff>,
    /// Makes it do one step from there. See [`Request::step_from`](crate::Request::step_from).
    #[cfg_attr(feature = "args", arg(skip))]
    pub progress: Option<Progress>,
}

impl Operation {
    /// What that verb does with these options, and which messages it takes.
    pub fn change(&self, action: Action) -> Change {
        let takes = match (self.is_for_waiting(), self.tried) {
            (false, _) => Takes::Dead,
            (true, false) => Takes::Untried,
            (true, true) => Takes::Unclaimed,
        };
        match (action, &self.to, self.selection.status) {
            (Action::Discard, ..) => Change::Discard(takes),
            (_, None, Some(State::Scheduled | State::Retrying)) => Change::SendNow,
            (_, None, _) if takes == Takes::Dead => Change::Redrive,
            // Without a new destination, waiting messages would stay where they are. `check` refuses
            // that.
            _ => Change::Move(takes),
        }
    }

    fn is_for_waiting(&self) -> bool {
        use State::{Due, Pending, Retrying, Scheduled};
        self.pending || matches!(self.selection.status, Some(Pending | Due | Retrying | Scheduled))
    }

    fn criteria(&self) -> Criteria {
        let mut selection = self.selection.clone();
        // These two choose the query (`Takes`), and need no filter.
        selection.status.take_if(|status| matches!(status, State::Pending | State::Dead));
        Criteria {
            with_erased: !self.is_for_waiting(),
            cutoff: self.counted,
            except_destination: self.to.clone(),
            ..selection.into()
        }
    }

    /// The messages that this verb takes. A redrive restarts a message's age, so it would send
    /// expired ones that nobody wants any more. It takes them only if they are named by id or code.
    fn criteria_for(&self, action: Action) -> Criteria {
        let MessageSelection { row_ids, message_id, code, .. } = &self.selection;
        let names_them = row_ids.is_some() || message_id.is_some() || code.is_some();
        let skips_expired = action == Action::Redrive && !self.is_for_waiting() && !names_them;
        Criteria { except_code: skips_expired.then_some(EXPIRED), ..self.criteria() }
    }

    /// The requested selection and the operation's id, for the audit. Every batch but the last also
    /// has `next_id`, the id of a message of the next batch. `stopped_operations.sql` reads that.
    fn for_audit(&self, operation: Uuid, next_id: Option<i64>) -> Value {
        let mut selection = self.criteria().for_audit();
        selection["operation"] = operation.to_string().into();
        for (name, is_set) in [("pending", self.is_for_waiting()), ("tried", self.tried)] {
            if is_set {
                selection[name] = true.into();
            }
        }
        if let Some(to) = self.to.as_deref() {
            selection["to"] = to.into();
        }
        if let Some(id) = next_id {
            selection["next_id"] = id.into();
        }
        selection
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_redrive_sends_now_only_if_it_selects_later_messages_and_names_no_destination() {
        for (status, pending, tried, to, expected) in [
            (None, false, false, None, Change::Redrive),
            (None, false, false, Some("orders"), Change::Move(Takes::Dead)),
            (None, true, false, Some("orders"), Change::Move(Takes::Untried)),
            (Some(State::Due), true, true, None, Change::Move(Takes::Unclaimed)),
            (Some(State::Scheduled), true, false, None, Change::SendNow),
            (Some(State::Retrying), true, true, None, Change::SendNow),
            (Some(State::Scheduled), true, false, Some("orders"), Change::Move(Takes::Untried)),
        ] {
            let selection = MessageSelection { status, ..MessageSelection::default() };
            let to = to.map(str::to_owned);
            let redrive = Operation { selection, pending, tried, to, ..Operation::default() };
            assert_eq!(redrive.change(Action::Redrive), expected, "{redrive:?}");
        }
    }
}
