//! What keeps messages from going out right now, in the words of `status`.
//!
//! The other checks use this machine's settings and credentials, which may work where the relay's
//! don't.

use outbox_store::Login;

use super::{Finding, subjects};
use crate::meaning::is_lasting;
use crate::next_step::NextStep;
use crate::status::Status;
use crate::status::code::Code;
use crate::status::problem::{Problem, ProblemSeverity};

const SUBJECT: &str = "delivery";

/// A relay's login may not read the runs. Its doctor queries the targets instead.
pub(super) fn judge(status: &Result<Status, outbox_store::Error>, role: Login) -> Vec<Finding> {
    match status {
        Ok(status) => {
            status.problems.iter().filter_map(|problem| finding(problem, status, role)).collect()
        }
        Err(error) if error.is_forbidden() => Vec::new(),
        Err(error) => vec![Finding::note(SUBJECT, format!("not checked ({})", error.code()))],
    }
}

/// Doctor judges the setup, so only a lasting failure that holds messages up is a problem here.
fn finding(problem: &Problem, status: &Status, role: Login) -> Option<Finding> {
    let is_critical = problem.severity == Some(ProblemSeverity::Critical);
    let breaker =
        status.breakers.iter().find(|it| problem.destination.as_ref() == Some(&it.destination));
    let is_problem = match problem.kind()? {
        Code::Retrying => is_critical,
        // A relay's doctor checks its own settings, which may be about to replace the refused ones.
        Code::TargetRefused => role != Login::Relay,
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
    let is_refusal = problem.kind() == Some(Code::TargetRefused);
    let subject = if is_refusal { subjects::REFUSED_RELAY } else { SUBJECT };
    Some(if is_problem {
        Finding::problem(subject, advice)
    } else {
        Finding::note(subject, advice)
    })
}
