//! What keeps messages from going out right now, in the words of `status`.
//!
//! The other checks use this machine's settings and credentials, which may work where the relay's
//! don't.

use super::Finding;
use crate::meaning::is_lasting;
use crate::next_step::NextStep;
use crate::status::Status;
use crate::status::code::Code;
use crate::status::problem::{Problem, ProblemSeverity};

const SUBJECT: &str = "delivery";

/// A relay's login may not read the runs. Its doctor queries the targets instead.
pub(super) fn judge(status: &Result<Status, outbox_store::Error>) -> Vec<Finding> {
    match status {
        Ok(status) => {
            status.problems.iter().filter_map(|problem| finding(problem, status)).collect()
        }
        Err(error) if error.is_forbidden() => Vec::new(),
        Err(error) => vec![Finding::note(SUBJECT, format!("not checked ({})", error.code()))],
    }
}

/// Doctor judges the setup, so only a lasting failure that holds messages up is a problem here.
fn finding(problem: &Problem, status: &Status) -> Option<Finding> {
    let is_critical = problem.severity == Some(ProblemSeverity::Critical);
    let breaker =
        status.breakers.iter().find(|it| problem.destination.as_ref() == Some(&it.destination));
    let is_problem = match problem.kind()? {
        Code::Retrying => is_critical,
        Code::TargetRefused => true,
        Code::BreakerOpen => {
            is_critical && breaker.and_then(|it| it.error_code.as_deref()).is_some_and(is_lasting)
        }
        // Doctor often runs before the relay that will end these has started. A lock ends with its
        // transaction.
        Code::RelayNotRunning
        | Code::RelayFailed
        | Code::UnknownDestination
        | Code::ProducersBlocked => false,
        _ => return None,
    };
    let Problem { title, text, next_step, .. } = problem;
    let next = NextStep { doctor: None, ..next_step.clone()? };
    let advice = format!("{}: {text}. What to do: {next}", title.as_deref()?);
    Some(if is_problem {
        Finding::problem(SUBJECT, advice)
    } else {
        Finding::note(SUBJECT, advice)
    })
}
