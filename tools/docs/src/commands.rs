//! `docs/reference/commands.md`: the short help of every verb.

use clap::builder::PossibleValue;
use clap::{Arg, Command};

use crate::markdown::{self, code, table};

const INTRO: &str = "# Commands

The [runbook](../operations.md) says when to use which command.";

pub(crate) fn page() -> String {
    let mut program = outbox_cli::definition().disable_help_subcommand(true);
    program.build();
    let mut blocks = vec![INTRO.to_owned()];
    blocks.extend(program.get_after_help().map(ToString::to_string));
    blocks.push("## Common arguments".to_owned());
    blocks.extend(arguments(rows(&program, Arg::is_global_set)));
    for (heading, names) in outbox_cli::VERB_GROUPS {
        blocks.push(format!("## {heading}"));
        for verb in names.iter().filter_map(|name| program.find_subcommand(name)) {
            blocks.push(format!("### outbox {}", verb.get_name()));
            blocks.extend(verb.get_about().map(|about| format!("{about}.")));
            let own = rows(verb, |arg| !arg.is_global_set() && arg.get_id() != "help");
            blocks.extend(arguments(own));
        }
    }
    markdown::page("shared/outbox-cli/src/args.rs", &blocks)
}

fn rows(command: &Command, is_wanted: fn(&Arg) -> bool) -> Vec<[String; 2]> {
    let wanted = command.get_arguments().filter(|arg| is_wanted(arg) && !arg.is_hide_set());
    wanted.map(|arg| [code(&arg.to_string()), help(arg)]).collect()
}

fn arguments(rows: Vec<[String; 2]>) -> Option<String> {
    (!rows.is_empty()).then(|| table(["Argument", "Meaning"], rows.into_iter()))
}

fn help(arg: &Arg) -> String {
    let mut parts = Vec::from_iter(arg.get_help().map(ToString::to_string));
    let values = arg.get_possible_values();
    if !values.is_empty() {
        parts
            .push(format!("({})", markdown::code_list(values.iter().map(PossibleValue::get_name))));
    }
    if let [default] = arg.get_default_values()
        && arg.get_action().takes_values()
        && !arg.is_hide_default_value_set()
    {
        parts.push(format!("(default `{}`)", default.display()));
    }
    if arg.is_required_set() {
        parts.push("(required)".to_owned());
    }
    parts.join(" ")
}
