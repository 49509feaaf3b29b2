//! The order of the problems.

use std::cmp::Reverse;
use std::collections::HashMap;

use super::Facts;
use crate::status::code::Code;
use crate::status::problem::{Problem, ProblemSeverity};

/// If more destinations than this have the same cause, only the worst keeps its rank.
const MOST_ALIKE: usize = 2;

/// Sorts by severity, code and the number of messages. The repeats of a frequent cause then move
/// behind all other causes, so that they bury none. What is deliberate stays last.
pub(super) fn ranked(mut problems: Vec<Problem>, facts: &Facts) -> Vec<Problem> {
    let backlogs = facts.destinations.iter().map(|of| &of.backlog);
    let sizes: HashMap<_, _> = backlogs
        .map(|of| (of.destination.as_str(), of.due + of.retrying + of.claimed + of.dead))
        .collect();
    problems.sort_by_cached_key(|problem| {
        let size = problem.destination.as_deref().map(|name| sizes.get(name).copied().unwrap_or(0));
        (problem.severity, problem.kind(), size.map(Reverse))
    });

    let mut alike: HashMap<_, Vec<usize>> = HashMap::new();
    for (position, problem) in
        problems.iter().enumerate().filter(|(_, it)| it.destination.is_some())
    {
        alike.entry(problem.cause()).or_default().push(position);
    }
    let frequent: Vec<_> = alike.into_values().filter(|alike| alike.len() > MOST_ALIKE).collect();
    let mut is_repeat = vec![false; problems.len()];
    for positions in frequent {
        let n_more = positions.len() - 1;
        problems[positions[0]].symptoms.push(format!("also at {n_more} other destinations"));
        for &position in &positions[1..] {
            is_repeat[position] = true;
        }
    }
    let mut marked: Vec<_> = problems.into_iter().zip(is_repeat).collect();
    marked.sort_by_key(|(problem, is_repeat)| {
        (
            problem.kind() == Some(Code::Paused),
            problem.severity == Some(ProblemSeverity::Info),
            *is_repeat,
        )
    });
    marked.into_iter().map(|(problem, _)| problem).collect()
}
