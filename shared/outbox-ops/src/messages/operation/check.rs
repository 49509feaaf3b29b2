//! Validates the options of a redrive or a discard.

use outbox_advice::Command;

use super::Operation;
use crate::failure::VerbError;
use crate::filters::{Filters, TimeRange, wrong_new_destination};
use crate::limits::MAX_RATE;
use crate::messages::action::Action;

/// To select more messages, use a filter.
const MAX_IDS: usize = 10_000;

impl Operation {
    /// Checks the selection, the reason and each option.
    pub fn check(&self, action: Action) -> Result<(), VerbError> {
        self.dead_range().check(None)?;
        let problem = self
            .wrong_selection(action)
            .or_else(|| self.wrong_terms(action))
            .or_else(|| self.wrong_destination(action))
            .or_else(|| self.wrong_for_pending(action));
        problem.map_or(Ok(()), |problem| Err(VerbError::Usage(problem)))
    }

    fn wrong_selection(&self, action: Action) -> Option<String> {
        let verb = action.name();
        let filters = Filters {
            destination: self.destination.as_deref(),
            message_group: self.message_group.as_deref(),
            code: self.code.as_deref(),
            ..Filters::default()
        };
        let has_filter =
            !filters.is_empty() || self.dead_before.is_some() || self.dead_after.is_some();
        if self.ids.as_ref().is_some_and(Vec::is_empty) && !self.all {
            let advice = "name at least one, for example [7], or leave ids out to select by filter";
            return Some(format!("ids is empty: {advice}"));
        }
        if self.ids().is_empty() && !has_filter && !self.all {
            return Some(format!(
                "nothing is selected to {verb}: give ids, a filter (`destination`, `code`, \
                 `message_group`, `dead_before`, `dead_after`) or `all`"
            ));
        }
        if self.all && !self.ids().is_empty() {
            return Some(format!("a {verb} takes either ids or `all`, not both"));
        }
        if let Some(id) = self.ids().iter().find(|&&id| id < 1) {
            return Some(format!(
                "the id {id} is not allowed; allowed: whole numbers from 1, as `{}` shows them, \
                 for example 7",
                Command::new("list")
            ));
        }
        if self.ids().len() > MAX_IDS {
            let n_ids = self.ids().len();
            return Some(format!(
                "{n_ids} ids are too many; a {verb} takes {MAX_IDS} at most: select by destination or code instead"
            ));
        }
        // A plain INSERT can misname a destination as `*`, and such messages must stay movable.
        let is_literal = self.pending || self.to.is_some();
        let destination = filters
            .destination
            .filter(|&name| !is_literal || name != outbox_store::ALL_DESTINATIONS);
        Filters { destination, ..filters }.problem()
    }

    pub(super) fn dead_range(&self) -> TimeRange {
        TimeRange { start: ("dead_after", self.dead_after), end: ("dead_before", self.dead_before) }
    }

    fn wrong_terms(&self, action: Action) -> Option<String> {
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

    fn wrong_for_pending(&self, action: Action) -> Option<String> {
        let problem = if !self.pending {
            self.tried.then_some("`tried` only applies together with `pending`")?
        } else if self.ids().is_empty() && self.destination.is_none() {
            "pending messages must be selected by id or `destination`"
        } else if self.dead_before.is_some() || self.dead_after.is_some() {
            "`dead_before` and `dead_after` can't be combined with `pending`"
        } else if self.rate.is_some() || self.new_dedup_id {
            "`rate` and `new_dedup_id` can't be combined with `pending`"
        } else if action == Action::Redrive && self.to.is_none() {
            "pending messages can only be moved to another destination: name it with `to`"
        } else if self.to.is_some() && self.to == self.destination {
            "the messages already have that destination: give `to` a different one"
        } else {
            return None;
        };
        Some(problem.to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::moment::Moment;

    fn operation() -> Operation {
        Operation { reason: "queue repaired".into(), ..Operation::default() }
    }

    fn age(text: &str) -> Moment {
        text.parse().unwrap()
    }

    #[test]
    fn dead_messages_of_a_destination_that_is_named_with_an_asterisk_can_be_moved() {
        let wildcard = || Operation { destination: Some("*".into()), ..operation() };
        assert!(wildcard().check(Action::Redrive).is_err());
        let moved = Operation { to: Some("orders".into()), ..wildcard() };
        assert!(moved.check(Action::Redrive).is_ok());
    }

    #[test]
    fn redrive_and_discard_need_a_valid_selection_and_a_reason() {
        for good in [
            Operation { ids: Some(vec![7]), ..operation() },
            Operation { all: true, ..operation() },
            Operation { destination: Some("orders".into()), ..operation() },
            Operation { destination: Some("orders".into()), all: true, ..operation() },
            Operation { ids: Some(vec![7]), code: Some("no_route".into()), ..operation() },
            Operation { message_group: Some("customer-7".into()), ..operation() },
            Operation { dead_before: Some(age("1h")), dead_after: Some(age("3h")), ..operation() },
            Operation { all: true, dry_run: true, ..Operation::default() },
        ] {
            for action in [Action::Redrive, Action::Discard] {
                assert!(good.check(action).is_ok(), "{good:?}");
            }
        }
        for (bad, named) in [
            (operation(), "nothing is selected"),
            (
                Operation { ids: Some(vec![]), code: Some("c".into()), ..operation() },
                "ids is empty",
            ),
            (Operation { all: true, reason: " \n".into(), ..operation() }, "reason"),
            (Operation { all: true, ids: Some(vec![7]), ..operation() }, "not both"),
            (Operation { ids: Some(vec![7, 0]), ..operation() }, "the id 0"),
            (Operation { ids: Some(vec![7; MAX_IDS + 1]), ..operation() }, "10001 ids"),
            (Operation { destination: Some(String::new()), ..operation() }, "destination is empty"),
            (Operation { code: Some(" ".into()), ..operation() }, "code is empty"),
            (
                Operation { message_group: Some(" ".into()), ..operation() },
                "message group is empty",
            ),
            (
                Operation {
                    dead_before: Some(age("3h")),
                    dead_after: Some(age("1h")),
                    ..operation()
                },
                "after the end time",
            ),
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
            destination: Some("ordres".into()),
            pending: true,
            to: to.map(str::to_owned),
            ..operation()
        };
        let moved = || pending(Some("orders"));
        assert!(moved().check(Action::Redrive).is_ok());
        assert!(pending(None).check(Action::Discard).is_ok());
        assert!(Operation { tried: true, ..pending(None) }.check(Action::Discard).is_ok());
        let of_all = Operation { destination: None, all: true, ..moved() };
        let by_age = Operation { dead_after: Some(age("1h")), ..pending(None) };
        for (bad, action, named) in [
            (pending(None), Action::Redrive, "another destination"),
            (pending(Some("ordres")), Action::Redrive, "already"),
            (moved(), Action::Discard, "`to`"),
            (pending(Some("*")), Action::Redrive, "\"*\""),
            (pending(Some("")), Action::Redrive, "\"\""),
            (pending(Some(&"x".repeat(129))), Action::Redrive, "1 to 128"),
            (of_all, Action::Redrive, "by id or `destination`"),
            (Operation { rate: Some(5), ..moved() }, Action::Redrive, "rate"),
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
