//! The findings for a Classic bus. Sending can't be tested: a request names its bus only inside an
//! event.

use outbox::{Destination, Failure};
use outbox_publish::Inspection;

use super::refusal::{is_denied, unanswered};
use super::subject;
use crate::Finding;

pub(super) fn judge(
    destination: &Destination,
    inspected: &Result<Inspection, Failure>,
) -> Vec<Finding> {
    let note = |advice: &str| Finding::note(subject(destination), advice.to_owned());
    let rules = match inspected {
        Ok(inspection) => inspection.rules,
        Err(failure) if is_denied(failure) => {
            return vec![note(&format!(
                "could not check that the event bus {} exists ({}). Allow events:DescribeEventBus as \
                 well as events:PutEvents. Without it, the relay sends nothing to a bus in its own \
                 account, and can't notice that another account's bus is missing",
                destination.target.address(),
                failure.code
            ))];
        }
        Err(failure) => {
            let problem = unanswered(destination, failure);
            return vec![Finding::problem(subject(destination), problem)];
        }
    };

    let fine = "the event bus exists; events:PutEvents was not tested, as that would send an event";
    let advice = match rules {
        Some(0) => Some("the event bus has no enabled rule, so an event sent to it reaches nobody"),
        Some(_) => None,
        None => Some("could not list the event bus's rules. To check them, allow events:ListRules"),
    };
    [Finding::ok(subject(destination), fine)].into_iter().chain(advice.map(note)).collect()
}
