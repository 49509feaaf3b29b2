//! Reads a Classic bus's rules, and has AWS test them.

use std::collections::HashMap;

use aws_config::SdkConfig;
use aws_sdk_eventbridge::Client;
use aws_sdk_eventbridge::types::{Rule, RuleState};
use futures_util::TryFutureExt;
use outbox::Bus;

use super::{Deadline, ListedItems, account_in};
use crate::filter::ReceiverFilter;
use crate::parts::Parts;
use crate::receiver::Receiver;
use crate::verdict::{Inactive, Miss, Place, Verdict};

/// After this many calls of `TestEventPattern`, our own matcher answers alone.
const MAX_TESTS: usize = 100;

/// AWS adds rules with these prefixes for an archive and for schema discovery. They match every
/// event, but are no consumers.
const HOUSEKEEPING: [&str; 2] = ["Events-Archive-", "Schemas-"];

/// The calls about one bus's rules, with the answers so far.
pub(crate) struct Rules {
    client: Client,
    /// The bus's ARN or name.
    bus: String,
    deadline: Deadline,
    /// Tests end early, to leave time for reading targets.
    test_deadline: Deadline,
    has_test_failed: bool,
    /// By pattern and event.
    tested: HashMap<(String, String), bool>,
    /// By rule.
    has_targets: HashMap<String, Result<bool, String>>,
}

impl Rules {
    pub(crate) fn new(aws: &SdkConfig, bus: &Bus, deadline: Deadline) -> Self {
        Self {
            client: Client::new(aws),
            bus: bus.arn.clone(),
            deadline,
            test_deadline: Deadline::after(deadline.time_left() / 2),
            has_test_failed: false,
            tested: HashMap::new(),
            has_targets: HashMap::new(),
        }
    }

    pub(crate) async fn read(&mut self, bus: &Bus) -> ListedItems<Receiver> {
        let mut listing = self.list(&bus.arn).await;
        if listing.items.is_empty() {
            // `MiniStack` knows a bus only by name. A name means the caller's own account, which
            // must then be the bus's.
            let by_name = self.list(bus.name()).await;
            if by_name.items.first().and_then(Rule::arn).and_then(account_in)
                == account_in(&bus.arn)
            {
                bus.name().clone_into(&mut self.bus);
                listing = by_name;
            }
        }
        let ListedItems { items, gap, is_read_to_end } = listing;
        ListedItems { items: items.iter().filter_map(receiver).collect(), gap, is_read_to_end }
    }

    async fn list(&self, bus: &str) -> ListedItems<Rule> {
        let page = |token| {
            let call = self.client.list_rules().event_bus_name(bus).set_next_token(token);
            call.send().map_ok(|page| (page.rules, page.next_token))
        };
        self.deadline.list("events:ListRules", page).await
    }

    /// Corrects our own verdict by AWS's test, and by whether the rule has targets.
    pub(crate) async fn confirm(
        &mut self,
        rule: &Receiver,
        parts: &Parts,
        own: Verdict,
    ) -> Verdict {
        if rule.inactive.is_some() || is_for_other_events(&own) {
            return own;
        }
        let verdict = match (self.test(rule, parts).await, own) {
            (Some(true), _) => Verdict::Matches,
            (_, misses @ Verdict::Misses(_)) => return misses,
            (Some(false), _) => return Verdict::Misses(Vec::new()),
            (None, own) => own,
        };
        match self.has_targets(&rule.rule_name).await {
            Ok(true) => verdict,
            Ok(false) => Verdict::Inactive(Inactive::NoTargets),
            Err(reason) => {
                verdict.and(Verdict::CantTell(format!("its pattern matches, but {reason}")))
            }
        }
    }

    async fn test(&mut self, rule: &Receiver, parts: &Parts) -> Option<bool> {
        let filter = rule.filters.first()?;
        let question = (filter.text.clone(), filter.test_event(parts)?);
        let known = self.tested.get(&question).copied();
        if known.is_some() || self.has_test_failed || self.tested.len() >= MAX_TESTS {
            return known;
        }
        let (pattern, event) = &question;
        let call = self.client.test_event_pattern().event_pattern(pattern).event(event);
        let answer =
            self.test_deadline.call("events:TestEventPattern", Box::pin(call.send())).await;
        self.has_test_failed = answer.is_err();
        let matches = answer.ok()?.result;
        self.tested.insert(question, matches);
        Some(matches)
    }

    async fn has_targets(&mut self, rule: &str) -> Result<bool, String> {
        if !self.has_targets.contains_key(rule) {
            let call = self.client.list_targets_by_rule().event_bus_name(&self.bus).rule(rule);
            let answer =
                self.deadline.call("events:ListTargetsByRule", Box::pin(call.send())).await;
            self.has_targets.insert(rule.to_owned(), answer.map(|it| !it.targets().is_empty()));
        }
        self.has_targets[rule].clone()
    }
}

/// Most rules of a bus want another source or type. Testing those would use up the calls.
fn is_for_other_events(verdict: &Verdict) -> bool {
    let Verdict::Misses(misses) = verdict else { return false };
    misses.iter().any(|miss| match miss {
        Miss::Differs(field) => field.name == "source" || field.name == "detail-type",
        _ => false,
    })
}

/// `None` for a schedule, and for AWS's housekeeping.
fn receiver(rule: &Rule) -> Option<Receiver> {
    let name = rule.name().unwrap_or_default();
    if rule.managed_by.is_some() && HOUSEKEEPING.iter().any(|prefix| name.starts_with(prefix)) {
        return None;
    }
    Some(Receiver {
        name: format!("rule {name}"),
        rule_name: name.to_owned(),
        inactive: (rule.state == Some(RuleState::Disabled)).then_some(Inactive::Disabled),
        filters: vec![ReceiverFilter::new(Place::Event, rule.event_pattern()?)],
        ..Receiver::default()
    })
}
