//! Judges a destination by its target's attributes, and by the response to an empty test request.

mod bus;
mod properties;
mod refusal;

use outbox::{Destination, Failure, Target};
use outbox_publish::Properties;

use crate::subjects::PROBE_QUEUE;
use crate::{Finding, Severity};
use properties::{compare, is_there};
use refusal::{inspection_denied, is_denied, permissions, refused, unanswered};

/// Compares a destination's settings with its target's attributes (`inspected`) and the test
/// request's result (`send_check`).
pub(super) fn judge(
    destination: &Destination,
    inspected: &Result<Properties, Failure>,
    send_check: &Result<(), Failure>,
) -> Vec<Finding> {
    let target = &destination.target;
    match target {
        Target::ClassicBus(_) => return vec![bus::judge(destination, inspected)],
        Target::Queue { .. } | Target::Topic { .. } | Target::CustomBus(_) => {}
    }
    let (mut found, fine) = match inspected {
        Ok(Properties { unusable_state: Some(state), .. }) => {
            (vec![(Severity::Problem, unusable(state))], String::new())
        }
        Ok(_) if matches!(target, Target::CustomBus(_)) => {
            (Vec::new(), "the event bus exists".to_owned())
        }
        Ok(properties) => (compare(destination, properties), is_there(target, properties)),
        Err(failure) if is_denied(failure) => {
            let fine = format!("its {} was reached", kind(target));
            (vec![(Severity::Note, inspection_denied(target, failure))], fine)
        }
        Err(failure) => {
            let problem = unanswered(destination, failure);
            return vec![Finding::problem(subject(destination), problem)];
        }
    };
    found.extend(send_check.as_ref().err().map(|failure| refused(destination, failure)));

    let has_problem = found.iter().any(|(severity, _)| *severity == Severity::Problem);
    let fine = match send_check {
        Ok(()) => format!("{fine}; an empty test request was not refused"),
        Err(_) => fine,
    };
    let is_fine = (!has_problem).then(|| Finding::ok(subject(destination), fine));
    let found = found.into_iter().map(|(severity, advice)| match severity {
        Severity::Problem => Finding::problem(subject(destination), advice),
        _ => Finding::note(subject(destination), advice),
    });
    is_fine.into_iter().chain(found).collect()
}

fn unusable(state: &str) -> String {
    let cure = match state {
        "CREATING" => "Wait until it is ACTIVE",
        _ => "Create a new bus, and put its ARN into OUTBOX_DESTINATIONS",
    };
    format!("the event bus is {state}, so it takes no events. {cure}")
}

/// Explains why a Custom Event Bus that is named after a source may not be found.
pub(super) fn custom_bus_of_source(destination: &Destination, source: &str) -> Option<Finding> {
    let Target::CustomBus(bus) = &destination.target else { return None };
    let advice = "{source} can't select a Custom Event Bus, because each bus's ARN ends in its own \
                  id. Use one bus, and put {source} into the option source";
    bus.name().contains(source).then(|| Finding::note(subject(destination), advice))
}

/// Any other failure is left to the probe itself, which is the better test.
pub(super) fn no_route_to_probe_queue(failure: &Failure, needs_sqs: bool) -> Option<Finding> {
    let cause = format!("the relay can't connect to SQS ({})", failure.code);
    let cure = "give its subnets a VPC endpoint for sqs, or NAT";
    failure.code.starts_with("connect_").then(|| {
        if needs_sqs {
            Finding::problem(PROBE_QUEUE, format!("{cause}: {cure}"))
        } else {
            Finding::note(
                PROBE_QUEUE,
                format!("{cause}. Only the probe needs it. To send one, {cure}"),
            )
        }
    })
}

/// A stack grants inspecting a queue or bus together with sending to it. So a denied inspection
/// shows a missing grant, even where AWS refuses an empty request before it checks the permission.
pub(super) fn ungranted(
    destination: &Destination,
    inspected: &Result<Properties, Failure>,
    account: &str,
) -> Option<Finding> {
    let target = &destination.target;
    let parameter = match target {
        Target::Queue { .. } => "QueueArns",
        Target::ClassicBus(_) | Target::CustomBus(_) => "EventBusArns",
        // A permissions boundary may allow only sns:Publish. `judge` notes that denial.
        Target::Topic { .. } => return None,
    };
    let (address, (look, send)) = (target.address(), permissions(target));
    let is_own = address.split([':', '/']).any(|part| part == account);
    (is_own && inspected.as_ref().is_err_and(is_denied)).then(|| {
        let advice = format!("the relay's role has no access to {address}: add it to {parameter}, which allows {send} and {look}");
        Finding::problem(subject(destination), advice)
    })
}

/// The target's own size limit. A topic or bus that reports none has AWS's default.
pub(super) fn real_max_bytes(target: &Target, inspected: &Properties) -> Option<usize> {
    match target {
        Target::Queue { .. } => inspected.max_bytes,
        Target::Topic { .. } | Target::ClassicBus(_) | Target::CustomBus(_) => {
            inspected.max_bytes.or(Some(target.default_max_bytes()))
        }
    }
}

pub(super) fn subject(destination: &Destination) -> String {
    format!("destination {}", destination.name)
}

fn kind(target: &Target) -> &'static str {
    match target {
        Target::Queue { .. } => "queue",
        Target::ClassicBus(_) | Target::CustomBus(_) => "event bus",
        Target::Topic { .. } => "topic",
    }
}

#[cfg(test)]
mod tests;
