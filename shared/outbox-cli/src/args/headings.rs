//! Fits the help of shared options to the verb that shows them. Options are declared once for
//! several verbs, so their headings and the statuses to list can't be declared with them.

use clap::{Arg, Command};
use outbox_ops::State::{Dead, Dispatched, Due, Pending, Retrying, Scheduled};
use outbox_ops::{Erase, filter_args, state_listing};

const OF_A_CHANGE: &str =
    "Only this status, instead of dead; pending includes due, retrying and scheduled";

pub(super) fn with_headings(verb: Command) -> Command {
    let name = verb.get_name().to_owned();
    // The heading of the options that no other heading takes.
    let own_heading = match name.as_str() {
        "list" => "What to print",
        "redrive" | "discard" | "replay" => "How to send them",
        "erase" => "Copies in S3",
        _ => return verb,
    };
    let filters = filter_args();
    verb.mut_args(|arg| {
        if arg.is_positional() {
            return arg;
        }
        let heading = match filters.iter().find(|filter| filter.get_id() == arg.get_id()) {
            Some(filter) if filter.get_value_names() == Some(&["TIME".into()]) => "Select by time",
            Some(_) => "Select messages",
            None => shared_heading(arg.get_id().as_str(), &name).unwrap_or(own_heading),
        };
        let is_refused = filters.iter().any(|filter| filter.get_id() == arg.get_id())
            && refuses_filter(&name, arg.get_id().as_str());
        let arg = if is_refused { arg.hide(true) } else { arg };
        with_own_statuses(arg, &name).help_heading(heading)
    })
}

/// The verb still parses such a filter, so that it can say why it refuses it. `tests/it/cli/help.rs`
/// compares this with what the verbs do.
fn refuses_filter(verb: &str, id: &str) -> bool {
    match verb {
        "redrive" | "discard" => matches!(id, "sent_since" | "sent_until"),
        "replay" => matches!(id, "replay_id" | "dead_after" | "dead_before"),
        "erase" => !Erase::FILTERS.contains(&id),
        _ => false,
    }
}

fn shared_heading(id: &str, verb: &str) -> Option<&'static str> {
    Some(match id {
        "payload_contains" | "payload_matches" | "all" | "pending" | "tried" | "all_sources" => {
            "Select messages"
        }
        "archive" | "other_outboxes" if verb == "replay" => "Select messages",
        "save" | "dry_run" | "reason" | "yes" | "operator" => "Confirm and record",
        "list" | "resume" | "cancel" => "Earlier replays",
        _ => return None,
    })
}

fn with_own_statuses(arg: Arg, verb: &str) -> Arg {
    match (arg.get_id().as_str(), verb) {
        ("status", "redrive" | "discard") => arg
            .help(OF_A_CHANGE)
            .value_parser(state_listing(&[Dead, Pending, Due, Retrying, Scheduled])),
        ("status", "replay") => arg
            .help("A replay always selects this status; sent means the same")
            .value_parser(state_listing(&[Dispatched])),
        _ => arg,
    }
}
