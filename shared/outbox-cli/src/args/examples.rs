//! The examples in a verb's help. None has `--yes`, so pasting one skips no confirmation.
//! None is a step that is safe only after another, as `advice.rs` of outbox-ops explains.

use clap::Command;

/// Puts the examples before the options, which can fill several screens.
const TEMPLATE: &str = "{about-with-newline}\n{usage-heading} {usage}{after-help}\n\n{all-args}";

/// What each example does, and its command. A line must fit 80 columns, or clap would wrap it.
#[expect(clippy::too_many_lines, reason = "a table")]
fn examples(verb: &str) -> &'static [(&'static str, &'static str)] {
    match verb {
        "migrate" => &[
            ("Install or upgrade the schema, as its owner", "migrate"),
            ("Only list what it would do", "migrate --check"),
        ],
        "relay" => &[
            ("Send until stopped", "relay"),
            ("Send what is due, print a summary and exit", "relay --until-drained"),
        ],
        "ui" => &[
            ("Serve the console, and print its link", "ui"),
            ("Look without being able to change anything", "ui --read-only"),
        ],
        "status" => &[
            ("What is wrong, and what to do", "status"),
            (
                "For a monitor: JSON, and exit 1 once a message has been due for 2 minutes",
                "status --oldest-due-limit 2m --output json",
            ),
        ],
        "doctor" => &[
            ("Check this login for its own role", "doctor"),
            ("Check that this login has a producer's rights", "doctor --as producer"),
        ],
        "list" => &[
            ("The dead messages of a destination", "list --status dead --destination orders"),
            ("Find an order from the last three hours", "list --payload-matches 4711 --since 3h"),
            (
                "A group in its order, as JSON",
                "list --group customer-7 --oldest-first --output json",
            ),
        ],
        "show" => &[
            ("Why a message waits or died", "show 7"),
            ("All of it, as `outbox enqueue` reads it", "show 7 --payload --headers --output json"),
        ],
        "tail" => &[
            ("Follow one destination", "tail --destination orders"),
            ("Follow the messages that die, as JSON", "tail --status dead --output ndjson"),
        ],
        "redrive" => &[
            ("Count the dead messages with a code", "redrive --code too_large --dry-run"),
            (
                "Send those of one destination again, 50 a second",
                "redrive --destination orders --code too_large --rate 50 --reason fixed",
            ),
            ("Send one message again", "redrive 7 --reason corrected"),
        ],
        "discard" => &[
            ("Delete one dead message", "discard 7 --reason \"order is void\""),
            ("Delete the expired messages", "discard --code expired --reason \"too late\""),
            (
                "Count the due messages that are over an hour old",
                "discard --status due --destination orders --until 1h --dry-run",
            ),
        ],
        "replay" => &[
            (
                "Count what a destination got in the last two days",
                "replay --destination orders --sent-since 2d --dry-run",
            ),
            ("Send one message again", "replay 7 --ids same --reason \"never arrived\""),
            ("Go on with an interrupted replay", "replay --continue 3"),
        ],
        "erase" => &[
            ("Count a customer's messages", "erase --group customer-7 --dry-run"),
            ("Erase them", "erase --group customer-7 --reason \"request 4711\""),
            ("Count a bad release's events", "erase --type order.placed.v1 --since 2h --dry-run"),
        ],
        "give-up" => &[
            ("Count a consumer's failing messages", "give-up --consumer billing --dry-run"),
            (
                "Give up those with one error",
                "give-up --consumer billing --code KeyError --reason \"test orders\"",
            ),
        ],
        "pause" => &[
            ("Pause one destination", "pause orders --reason \"new queue\""),
            ("Pause all destinations", "pause --reason \"incident 4711\""),
        ],
        "resume" => &[
            (
                "End your own pause, which has this reason",
                "resume orders --mine --reason \"new queue\"",
            ),
            (
                "Close a breaker, unless somebody has paused the destination",
                "resume orders --mine --reason \"retry now\"",
            ),
            (
                "Let a group continue past its dead message",
                "resume orders --group customer-7 --reason \"not needed\"",
            ),
        ],
        "enqueue" => &[
            ("Enqueue a file with one message on each line", "enqueue --file events.ndjson"),
            ("Continue a pipe after an error", "enqueue --file - --from-line 3001"),
        ],
        "purge" => &[
            ("Count the messages, and show where they would be archived", "purge --dry-run"),
            ("Purge one of many outboxes", "purge --source acme"),
        ],
        _ => &[],
    }
}

pub(super) fn with_examples(verb: Command) -> Command {
    let examples = examples(verb.get_name());
    if examples.is_empty() {
        return verb;
    }
    let blocks: Vec<_> =
        examples.iter().map(|(what, command)| format!("  # {what}\n  outbox {command}")).collect();
    verb.help_template(TEMPLATE).after_help(format!("Examples:\n{}", blocks.join("\n\n")))
}
