//! Finds the messages that lost their place in a FIFO group. Only a destination with `batch_groups`
//! has any.

use outbox::{Destination, Entry, Outcome};

/// Logs and counts the messages of a request that were not accepted, although a later one of their
/// group was.
///
/// A message whose outcome is unknown counts too, because it may have failed.
pub(crate) fn log_and_count(
    destination: &Destination,
    entries: &[Entry],
    outcomes: &[Outcome],
) -> u64 {
    if !destination.target.is_fifo() {
        return 0;
    }

    let mut n_overtaken = 0;
    let mut rest = entries.iter().map(|entry| &entry.message).zip(outcomes);
    while let Some((message, outcome)) = rest.next() {
        let (Some(_), Outcome::Failed(failure)) = (&message.message_group, outcome) else {
            continue;
        };

        let accepted = rest.clone().find(|(later, outcome)| {
            later.message_group == message.message_group
                && matches!(outcome, Outcome::Accepted { .. })
        });
        if let Some((later, _)) = accepted {
            n_overtaken += 1;
            tracing::warn!(
                outbox.message.id = message.id,
                messaging.message.id = %message.message_id,
                messaging.destination.name = message.destination,
                outbox.overtaken_by = later.id,
                error.r#type = failure.code,
                "message was overtaken by a later one of its group"
            );
        }
    }
    n_overtaken
}
