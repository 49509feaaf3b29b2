//! Which of the global options a verb takes. Its help and its refusals both follow [`Access`].

use clap::{Arg, Command};

use super::{MigrateArgs, Verb};

/// How a verb reaches an outbox.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Access {
    /// In the database, or through the admin function.
    DirectOrVia,
    /// Only in the database. The deployed `function` does the same work, if there is one.
    Direct { function: Option<&'static str> },
    /// Through the functions of the stack that the command names.
    ByStack,
    /// It uses no outbox.
    NoDatabase,
}

impl Access {
    /// Of a whole command. `name` is its verb's.
    pub(crate) fn of_command(name: &str, verb: &Verb) -> Self {
        match verb {
            Verb::Migrate(MigrateArgs { print_sql: true, .. }) => Self::NoDatabase,
            _ => Self::of_verb(name),
        }
    }

    fn of_verb(name: &str) -> Self {
        match name {
            "migrate" | "doctor" | "status" | "list" | "show" | "tail" | "redrive" | "discard"
            | "replay" | "erase" | "give-up" | "pause" | "resume" | "commit-order" | "ui" => {
                Self::DirectOrVia
            }
            "enqueue" | "bench" => Self::Direct { function: None },
            "relay" => Self::Direct { function: Some("relay") },
            "purge" => Self::Direct { function: Some("purge") },
            "verify" => Self::ByStack,
            "health" | "settings" | "completions" | "man" => Self::NoDatabase,
            // Without a default, a new verb can't ignore --via and work on another database.
            _ => unreachable!("list the verb {name} in Access::of_verb"),
        }
    }
}

/// Gives each verb its own copy of the global options, which clap then doesn't add. A copy has only
/// the short help, and is hidden if the verb has no use for it. A hidden one is still parsed, so
/// that the refusal can say what to do instead.
pub(super) fn with_globals(program: Command) -> Command {
    let globals: Vec<_> =
        program.get_arguments().filter(|arg| arg.is_global_set()).cloned().collect();
    program.mut_subcommands(|verb| {
        let copies: Vec<_> = globals.iter().map(|arg| copy_for(verb.get_name(), arg)).collect();
        verb.args(copies)
    })
}

fn copy_for(verb: &str, global: &Arg) -> Arg {
    let access = Access::of_verb(verb);
    let arg = global.clone().long_help(None::<&'static str>);
    let arg = arg.help_heading("Global options (outbox --help explains them)");
    match global.get_id().as_str() {
        "via" => arg.hide(access != Access::DirectOrVia),
        "source" => arg.hide(access == Access::NoDatabase),
        "output" => {
            let help = match verb {
                "tail" => "Output format: table (the default) or ndjson",
                _ => "Output format: table (the default), json or ndjson",
            };
            let has_one_format = matches!(verb, "ui" | "completions" | "man");
            arg.help(help).hide_possible_values(true).hide_default_value(true).hide(has_one_format)
        }
        _ => arg,
    }
}
