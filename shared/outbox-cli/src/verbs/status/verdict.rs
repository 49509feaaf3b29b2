//! The top of the status screen: each cause in the order of its rank, with its symptoms and advice
//! beneath.

use outbox_ops::{NextStep, Problem, ProblemSeverity, Status};

use super::screen::{WIDTH, held_by_pause};
use crate::colour::{Colour, DIM, GREEN, RED, YELLOW};
use crate::output::{hanging, plain, wrapped};

/// How many destinations with the same cause are shown, so that it stays one screen.
const MOST_ALIKE: usize = 5;

pub(super) fn text(status: &Status, colour: Colour) -> String {
    let mut lines = vec![match status.problems.len() {
        0 => colour.paint(GREEN.bold(), "healthy"),
        1 => colour.paint(RED.bold(), "not healthy: 1 problem"),
        n => colour.paint(RED.bold(), &format!("not healthy: {n} problems")),
    }];
    for alike in grouped(&status.problems, Problem::cause) {
        lines.extend(cause(&alike, colour));
    }
    if !status.problems.is_empty() {
        lines.push(String::new());
    }
    for note in &status.notes {
        let text = wrapped(&note.text, WIDTH - 6).join("\n  ");
        lines.push(format!("{} {text}", colour.paint(YELLOW, "note:")));
        lines.extend(next_step(note).into_iter().flat_map(advice));
    }
    lines.extend(held_by_pause(status));
    lines.join("\n").trim_end().to_owned()
}

/// Groups the problems that have the same key, in the order of each group's first.
fn grouped<'a, K: PartialEq>(
    problems: impl IntoIterator<Item = &'a Problem>,
    key: impl Fn(&'a Problem) -> K,
) -> Vec<Vec<&'a Problem>> {
    let mut groups: Vec<Vec<&Problem>> = Vec::new();
    for problem in problems {
        match groups.iter_mut().find(|group| key(group[0]) == key(problem)) {
            Some(group) => group.push(problem),
            None => groups.push(vec![problem]),
        }
    }
    groups
}

/// One cause and the destinations that have it. Advice that they share is given once.
fn cause(alike: &[&Problem], colour: Colour) -> Vec<String> {
    let mut lines = Vec::from_iter(heading(alike[0], colour));
    let shared_advice = |problem: &Problem| next_step(problem).map(NextStep::for_any);
    for sharing in grouped(alike.iter().copied().take(MOST_ALIKE), shared_advice) {
        for problem in &sharing {
            lines.push(hanging("- ", &problem.text, WIDTH));
            if !problem.symptoms.is_empty() {
                lines.push(colour.paint(DIM, &hanging("  ", &problem.symptoms.join(", "), WIDTH)));
            }
        }
        let next =
            if sharing.len() == 1 { next_step(sharing[0]) } else { shared_advice(sharing[0]) };
        lines.extend(next.into_iter().flat_map(advice));
    }
    if alike.len() > MOST_ALIKE {
        let (n_more, code) = (alike.len() - MOST_ALIKE, &alike[0].code);
        lines.push(format!("  and {n_more} more of {code}; see --output json"));
    }
    lines
}

/// Only a note has no severity and no title, and so no heading.
fn heading(problem: &Problem, colour: Colour) -> Option<String> {
    let (style, severity) = match problem.severity? {
        ProblemSeverity::Critical => (RED, "critical"),
        ProblemSeverity::Warning => (YELLOW, "warning"),
        ProblemSeverity::Info => (DIM, "info"),
    };
    let heading = format!("{severity}: {}", plain(problem.title.as_deref()?));
    Some(format!("\n{}", colour.paint(style.bold(), &heading)))
}

/// Advice without its parts may end with a command, so all of it counts as one.
fn next_step(problem: &Problem) -> Option<NextStep> {
    problem.next_step.clone().or_else(|| problem.next.as_ref().map(NextStep::run))
}

/// Wraps advice, but never its command, so that it can be copied.
fn advice(mut step: NextStep) -> Vec<String> {
    let whole = step.to_string();
    let lines = match step.command.take() {
        Some(command) if step.words.is_empty() => vec![plain(&command)],
        Some(command) if whole.chars().count() > WIDTH - 4 => {
            let mut lines = wrapped(&format!("{step}:"), WIDTH - 4);
            lines.push(plain(&format!("  {command}")));
            lines
        }
        _ => wrapped(&whole, WIDTH - 4),
    };
    lines.iter().map(|line| format!("    {line}")).collect()
}
