//! `docs/reference/commands.md`: the short help of every verb.

use std::collections::BTreeSet;

use clap::builder::PossibleValue;
use clap::{Arg, Command};

use crate::markdown::{self, code, table};

const INTRO: &str = "# CLI: command line reference

The [runbook](../operations.md) says when to use which command.";

const GLOBAL: &str = "## Global arguments

A command's help lists those that it takes.";

const SHARED: &str = "## Shared arguments

A command takes only those that its section names.";

pub(crate) fn page() -> String {
    let mut program = outbox_cli::definition().disable_help_subcommand(true);
    program.build();
    let shared = shared_rows(&program);
    let mut blocks = vec![INTRO.to_owned()];
    blocks.extend(program.get_after_help().map(ToString::to_string));
    blocks.push(GLOBAL.to_owned());
    blocks.extend(arguments(rows(&program, Arg::is_global_set)));
    for (heading, names) in outbox_cli::VERB_GROUPS {
        blocks.push(format!("## {heading}"));
        for verb in names.iter().filter_map(|name| program.find_subcommand(name)) {
            blocks.push(format!("### outbox {}", verb.get_name()));
            blocks.extend(verb.get_about().map(|about| format!("{about}.")));
            let (named, own): (Vec<_>, Vec<_>) =
                rows(verb, is_of_verb).into_iter().partition(|row| shared.contains(row));
            blocks.extend(arguments(own));
            blocks.extend(link_to_shared(&named));
        }
    }
    blocks.push(SHARED.to_owned());
    blocks.extend(arguments(shared.into_iter().collect()));
    markdown::page("shared/outbox-cli/src/args.rs", &blocks)
}

fn is_of_verb(arg: &Arg) -> bool {
    !arg.is_global_set() && arg.get_id() != "help"
}

/// The optional arguments that several verbs have with the same help.
fn shared_rows(program: &Command) -> BTreeSet<[String; 2]> {
    let mut seen = BTreeSet::new();
    program
        .get_subcommands()
        .flat_map(|verb| rows(verb, |arg| is_of_verb(arg) && !arg.is_required_set()))
        .filter(|row| !seen.insert(row.clone()))
        .collect()
}

fn link_to_shared(rows: &[[String; 2]]) -> Option<String> {
    let names = rows.iter().filter_map(|[usage, _]| usage.trim_matches('`').split(' ').next());
    let names = markdown::code_list(names);
    (!rows.is_empty()).then(|| format!("[Shared arguments](#shared-arguments): {names}."))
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
    let mut values = arg.get_possible_values();
    values.retain(|value| !value.is_hide_set());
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
