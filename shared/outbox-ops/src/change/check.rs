//! Validates the options of a redrive or a discard.

use super::Operation;
use crate::change::action::Action;
use crate::change::kind::{Change, Takes};
use crate::destinations::ALL_DESTINATIONS;
use crate::failure::VerbError;
use crate::limits::MAX_RATE;
use crate::selection::MessageSelection;
use crate::selection::filters::wrong_new_destination;
use crate::selection::state::State;

pub(super) const ALREADY_THERE: &str =
    "the messages already have that destination: give `to` a different one";

impl Operation {
    /// Checks the selection, the reason and each option.
    pub fn check(&self, action: Action) -> Result<(), VerbError> {
        let change = self.change(action);
        let state = if change.takes() == Takes::Dead { State::Dead } else { State::Pending };
        // A plain INSERT can misname a destination as `*`, and such messages must stay movable.
        let may_name_asterisk = state == State::Pending || self.to.is_some();
        let mut selection = self.selection.clone();
        selection.destination.take_if(|name| may_name_asterisk && name == ALL_DESTINATIONS);
        selection.check(Some(state))?;

        let problem = self
            .wrong_status(action)
            .or_else(|| self.wrong_selection(action))
            .or_else(|| self.wrong_reason_or_rate(action))
            .or_else(|| self.wrong_destination(action))
            .or_else(|| self.wrong_for_change(change));
        problem.map_or(Ok(()), |problem| Err(VerbError::Usage(problem)))
    }

    fn wrong_status(&self, action: Action) -> Option<String> {
        let verb = action.name();
        match self.selection.status? {
            State::Claimed => {
                Some(format!("a {verb} can't take claimed messages: wait until their claims end"))
            }
            State::Dispatched => Some(format!(
                "a {verb} can't take sent messages: replay sends them again, and purge deletes them"
            )),
            State::Dead if self.pending => {
                Some("`pending` can't be combined with `status` dead".to_owned())
            }
            _ => None,
        }
    }

    fn wrong_selection(&self, action: Action) -> Option<String> {
        let verb = action.name();
        if self.selection == MessageSelection::default() && !self.all {
            return Some(format!(
                "nothing is selected to {verb}: give ids, a filter such as `destination` or \
                 `code`, or `all`"
            ));
        }
        (self.all && !self.selection.ids().is_empty())
            .then(|| format!("a {verb} takes either ids or `all`, not both"))
    }

    fn wrong_reason_or_rate(&self, action: Action) -> Option<String> {
        let verb = action.name();
        if !self.dry_run && self.reason.trim().is_empty() {
            return Some(format!(
                "a {verb} needs a reason for the audit log, for example `reason` \"queue repaired\""
            ));
        }
        let is_redrive = action == Action::Redrive;
        match self.rate {
            Some(_) if !is_redrive => return Some("`rate` only applies to redrive".to_owned()),
            Some(rate) if !(1..=i64::from(MAX_RATE)).contains(&rate) => {
                return Some(format!(
                    "the rate {rate} is not allowed; `rate` takes 1 to {MAX_RATE} messages a second, for example 50"
                ));
            }
            _ => {}
        }
        (self.new_dedup_id && !is_redrive)
            .then(|| "`new_dedup_id` only applies to redrive".to_owned())
    }

    fn wrong_destination(&self, action: Action) -> Option<String> {
        let to = self.to.as_deref()?;
        if action == Action::Discard {
            return Some("`to` only applies to redrive".to_owned());
        }
        wrong_new_destination(to)
    }

    /// Options that don't fit the kind of change.
    fn wrong_for_change(&self, change: Change) -> Option<String> {
        let MessageSelection { row_ids, message_id, destination, replay_id, .. } = &self.selection;
        // Waiting messages are live traffic, so no command may move or delete them everywhere.
        let is_narrow = row_ids.is_some()
            || message_id.is_some()
            || destination.is_some()
            || replay_id.is_some();
        let problem = match change {
            _ if change.takes() == Takes::Dead => self
                .tried
                .then_some("`tried` only applies together with `pending` or a waiting `status`")?,
            _ if self.rate.is_some() || self.new_dedup_id => {
                "`rate` and `new_dedup_id` only apply to dead messages, not to pending ones"
            }
            Change::Move(_) | Change::Discard(_) if !is_narrow => {
                "pending messages must be selected by id or `destination`"
            }
            Change::Move(_) if self.to.is_none() => {
                "to move pending messages to another destination, name it with `to`. To send them \
                 now, select them with `status` scheduled or retrying"
            }
            Change::Move(_) if self.to == *destination => ALREADY_THERE,
            _ => return None,
        };
        Some(problem.to_owned())
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::selection::MAX_IDS;

    fn operation() -> Operation {
        Operation { reason: "queue repaired".into(), ..Operation::default() }
    }

    fn of(selection: Value) -> Operation {
        Operation { selection: serde_json::from_value(selection).unwrap(), ..operation() }
    }

    #[test]
    fn dead_messages_of_a_destination_that_is_named_with_an_asterisk_can_be_moved() {
        let wildcard = || of(json!({"destination": "*"}));
        assert!(wildcard().check(Action::Redrive).is_err());
        let moved = Operation { to: Some("orders".into()), ..wildcard() };
        assert!(moved.check(Action::Redrive).is_ok());
    }

    #[test]
    fn redrive_and_discard_need_a_valid_selection_and_a_reason() {
        for good in [
            of(json!({"ids": [7]})),
            Operation { all: true, ..operation() },
            of(json!({"destination": "orders"})),
            Operation { all: true, ..of(json!({"destination": "orders"})) },
            of(json!({"ids": [7], "code": "no_route"})),
            of(json!({"message_group": "customer-7"})),
            of(json!({"dead_before": "1h", "dead_after": "3h"})),
            Operation { all: true, dry_run: true, ..Operation::default() },
        ] {
            for action in [Action::Redrive, Action::Discard] {
                assert!(good.check(action).is_ok(), "{good:?}");
            }
        }
        for (bad, named) in [
            (operation(), "nothing is selected"),
            (of(json!({"ids": [], "code": "c"})), "ids is empty"),
            (Operation { all: true, ..of(json!({"ids": []})) }, "ids is empty"),
            (Operation { all: true, reason: " \n".into(), ..operation() }, "reason"),
            (Operation { all: true, ..of(json!({"ids": [7]})) }, "not both"),
            (of(json!({"ids": [7, 0]})), "the id 0"),
            (of(json!({"ids": vec![7; MAX_IDS + 1]})), "10001 ids"),
            (of(json!({"destination": ""})), "destination is empty"),
            (of(json!({"code": " "})), "code is empty"),
            (of(json!({"message_group": ""})), "message group is empty"),
            (of(json!({"dead_before": "3h", "dead_after": "1h"})), "after the end time"),
        ] {
            for action in [Action::Redrive, Action::Discard] {
                let error = bad.check(action).unwrap_err().to_string();
                assert!(error.contains(named), "{error}");
            }
        }
    }

    #[test]
    fn invalid_options_for_moving_or_discarding_pending_messages_are_refused() {
        let pending = |to: Option<&str>| Operation {
            pending: true,
            to: to.map(str::to_owned),
            ..of(json!({"destination": "ordres"}))
        };
        let moved = || pending(Some("orders"));
        assert!(moved().check(Action::Redrive).is_ok());
        assert!(pending(None).check(Action::Discard).is_ok());
        let with_status = |status| of(json!({"status": status, "destination": "orders"}));
        assert!(with_status("scheduled").check(Action::Redrive).is_ok());
        assert!(Operation { tried: true, ..with_status("due") }.check(Action::Discard).is_ok());
        assert!(Operation { tried: true, ..pending(None) }.check(Action::Discard).is_ok());
        let of_all = Operation { selection: MessageSelection::default(), all: true, ..moved() };
        let by_age = Operation { pending: true, ..of(json!({"ids": [7], "dead_after": "1h"})) };
        for (bad, action, named) in [
            (pending(None), Action::Redrive, "another destination"),
            (pending(Some("ordres")), Action::Redrive, "already"),
            (moved(), Action::Discard, "`to`"),
            (pending(Some("*")), Action::Redrive, "\"*\""),
            (pending(Some("")), Action::Redrive, "\"\""),
            (pending(Some(&"x".repeat(129))), Action::Redrive, "1 to 128"),
            (of_all, Action::Redrive, "by id or `destination`"),
            (Operation { rate: Some(5), ..moved() }, Action::Redrive, "rate"),
            (with_status("due"), Action::Redrive, "scheduled or retrying"),
            (with_status("claimed"), Action::Discard, "claimed messages"),
            (with_status("sent"), Action::Redrive, "sent messages"),
            (Operation { pending: true, ..with_status("dead") }, Action::Discard, "`status` dead"),
            (of(json!({"status": "due"})), Action::Discard, "by id or `destination`"),
            (by_age, Action::Discard, "dead_after"),
            (Operation { all: true, tried: true, ..operation() }, Action::Discard, "tried"),
        ] {
            let error = bad.check(action).unwrap_err().to_string();
            assert!(error.contains(named), "{error}");
        }
    }

    /// The rate must be from 1 to 10,000.
    #[test]
    fn only_a_redrive_accepts_a_rate_or_new_deduplication_ids() {
        for (rate, is_allowed) in
            [(-1, false), (0, false), (1, true), (10_000, true), (10_001, false)]
        {
            let operation = Operation { all: true, rate: Some(rate), ..operation() };
            let checked = operation.check(Action::Redrive).map_err(|error| error.to_string());
            assert_eq!(checked.is_ok(), is_allowed, "{rate}");
            assert!(checked.err().is_none_or(|error| error.contains("1 to 10000")));
            assert!(operation.check(Action::Discard).unwrap_err().to_string().contains("`rate`"));
        }
        let fresh = Operation { all: true, new_dedup_id: true, ..operation() };
        assert!(fresh.check(Action::Redrive).is_ok());
        assert!(fresh.check(Action::Discard).is_err());
    }
}
