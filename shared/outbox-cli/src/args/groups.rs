//! The verbs by task, as `outbox --help` and the manual list them.

use clap::Command;

/// Each heading with its verbs. The first five are all that a beginner needs.
pub const VERB_GROUPS: [(&str, &[&str]); 6] = [
    ("Start here", &["migrate", "relay", "status", "doctor", "ui"]),
    ("Look at messages", &["list", "show", "tail"]),
    ("Handle an incident", &["pause", "resume", "redrive", "discard", "replay", "give-up"]),
    ("Manage the outbox", &["enqueue", "commit-order", "purge", "erase"]),
    ("Check a deployment", &["verify", "health", "bench"]),
    ("Learn more", &["settings", "completions", "man"]),
];

/// Replaces the program's help template, because clap lists all verbs under one heading.
pub(crate) fn with_grouped_help(program: Command) -> Command {
    let verbs = program.get_subcommands();
    let width = verbs.map(|verb| verb.get_name().len()).max().unwrap_or_default();
    let line = |name: &&str| {
        let about = program.find_subcommand(name).and_then(Command::get_about);
        format!("  {name:width$}  {}\n", about.expect("a test compares the groups with the verbs"))
    };
    let groups = VERB_GROUPS.map(|(heading, verbs)| {
        format!("{heading}:\n{}\n", verbs.iter().map(line).collect::<String>())
    });
    let template = [
        "{about-with-newline}\n{usage-heading} {usage}\n\n",
        &groups.concat(),
        "Options:\n{options}{after-help}",
    ];
    program.help_template(template.concat())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_verb_is_in_exactly_one_group() {
        let program = crate::definition();
        let mut verbs: Vec<_> = program.get_subcommands().map(Command::get_name).collect();
        let mut grouped = VERB_GROUPS.map(|(_, verbs)| verbs).concat();
        verbs.sort_unstable();
        grouped.sort_unstable();
        assert_eq!(grouped, verbs);
    }
}
