//! The findings for a Classic bus. Sending can't be tested: a request names its bus only inside an
//! event.

use outbox::{Destination, Failure};
use outbox_publish::Properties;

use super::refusal::{is_denied, unanswered};
use super::subject;
use crate::Finding;

pub(super) fn judge(destination: &Destination, inspected: &Result<Properties, Failure>) -> Finding {
    let subject = subject(destination);
    match inspected {
        Ok(_) => Finding::ok(
            subject,
            "the event bus exists; events:PutEvents was not tested, as that would send an event",
        ),
        Err(failure) if is_denied(failure) => Finding::note(
            subject,
            format!(
                "could not check that the event bus {} exists ({}). Allow events:DescribeEventBus as \
                 well as events:PutEvents. Without it, the relay sends nothing to a bus in its own \
                 account, and can't notice that another account's bus is missing",
                destination.target.address(),
                failure.code
            ),
        ),
        Err(failure) => Finding::problem(subject, unanswered(destination, failure)),
    }
}
