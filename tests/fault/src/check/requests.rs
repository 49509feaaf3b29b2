//! Checks how requests were filled: one message per group where order is guaranteed, and as many as
//! fit elsewhere.
//!
//! No message of a campaign is large. So a request with fewer entries than its target takes has
//! room for the next claimed message of each of its groups. The journal shows whether there was
//! one. Only the messages of a failed request that the relay has split go alone.

use std::collections::{HashMap, HashSet};

use super::{Findings, Traces};
use crate::history::{ChangeKind, History, Request, split_source};

/// Entries of a full request.
const FULL: usize = 10;
const FULL_FOR_A_BUS: usize = 100;

pub(super) fn check(
    history: &History,
    traces: &HashMap<&str, Traces<'_>>,
    findings: &mut Findings,
) {
    let last_of_claims = last_of_claims(history, traces);
    for request in &history.requests {
        let Some((name, destination)) =
            history.destinations.iter().find(|(_, it)| it.target == request.target)
        else {
            continue;
        };
        let (_, name) = split_source(name);
        let full = if destination.is_bus { FULL_FOR_A_BUS } else { FULL };
        findings.large_requests += usize::from(request.message_ids.len() > FULL);
        // The relay packs these like messages without a group.
        if destination.is_unordered {
            continue;
        }
        for (group, members) in groups_of(request, traces) {
            let example = || {
                let Request { at, sender, .. } = request;
                format!("{} of {group} at {name}, from {sender} at {at}", members.len())
            };
            if destination.keeps_order() {
                if members.len() > 1 {
                    findings.overfilled += 1;
                    findings.example("overfilled", example());
                }
                continue;
            }
            *findings.full_requests.entry(name.to_owned()).or_default() +=
                usize::from(members.len() >= FULL);
            // A request may arrive late, so it can be from any earlier claim of its sender.
            let mut claims = members.last().into_iter().flat_map(|last| &last.changes);
            let had_no_follower = claims.any(|change| {
                change.kind == ChangeKind::Claimed
                    && change.who == request.sender
                    && change.at <= request.at
                    && last_of_claims.contains(&(&*change.claim_token, &*change.message_id))
            });
            let is_split = members.iter().any(|member| is_part_of_split(request, member));
            if request.message_ids.len() < full && !had_no_follower && !is_split {
                findings.underfilled += 1;
                findings.example("underfilled", example());
            }
        }
    }
}

/// Whether the request has only this message, which its sender has already sent together with
/// others in the same claim.
fn is_part_of_split(request: &Request, trace: &Traces<'_>) -> bool {
    let is_claimed_since = |earlier: &Request| {
        trace.changes.iter().any(|change| {
            change.kind == ChangeKind::Claimed
                && change.who == request.sender
                && (earlier.at..request.at).contains(&change.at)
        })
    };
    request.message_ids.len() == 1
        && trace.requests.iter().any(|earlier| {
            earlier.sender == request.sender
                && earlier.at < request.at
                && earlier.message_ids.len() > 1
                && !is_claimed_since(earlier)
        })
}

/// The messages of a request that have a group, by group and in the request's order.
fn groups_of<'t, 'a>(
    request: &Request,
    traces: &'t HashMap<&str, Traces<'a>>,
) -> HashMap<&'a str, Vec<&'t Traces<'a>>> {
    let mut groups: HashMap<&str, Vec<_>> = HashMap::new();
    let known = request.message_ids.iter().filter_map(|id| traces.get(id.as_str()));
    for trace in known.filter(|trace| !trace.message.group.is_empty()) {
        groups.entry(&trace.message.group).or_default().push(trace);
    }
    groups
}

/// The last message of each group in each claim, as the claim's token and the message id.
fn last_of_claims<'h>(
    history: &'h History,
    traces: &HashMap<&str, Traces<'_>>,
) -> HashSet<(&'h str, &'h str)> {
    let mut last = HashMap::new();
    for change in history.journal.iter().filter(|change| change.kind == ChangeKind::Claimed) {
        if let Some(Traces { message, .. }) = traces.get(change.message_id.as_str()) {
            last.insert((&change.claim_token, &message.destination, &message.group), change);
        }
    }
    last.into_values().map(|change| (&*change.claim_token, &*change.message_id)).collect()
}
