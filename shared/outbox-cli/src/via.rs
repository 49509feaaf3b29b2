//! Decides whether a verb goes through the admin function. It refuses whenever the operator could
//! mean two databases.

use outbox_ops::{Doctor, Failure};
use outbox_runtime::settings;
use outbox_store::Login;

use crate::args::{MigrateArgs, Verb};

/// The function to use, from the flag or else from the setting.
pub(crate) fn choose(verb: &Verb, flag: Option<String>) -> Result<Option<String>, Failure> {
    let is_flag = flag.is_some();
    let Some(function) = flag.or_else(settings::via) else { return Ok(None) };

    let refuse = |name: &str, or: &str| {
        let undo = if is_flag { "leave out --via" } else { "unset OUTBOX_VIA" };
        Err(Failure::usage(format!(
            "{name} cannot go through the admin function: {undo} and set OUTBOX_DATABASE_URL{or}"
        )))
    };

    match verb {
        Verb::Enqueue(_) => refuse("enqueue", ""),
        Verb::Bench(_) => refuse("bench", ""),
        Verb::Relay(_) => refuse("relay", ", or invoke the relay function"),
        Verb::Purge(_) => refuse("purge", ", or invoke the purge function"),
        Verb::Doctor(Doctor { role: Some(Login::Relay) }) => refuse(
            "doctor --as relay",
            r#", or invoke the relay function with {"command": "doctor"}"#,
        ),
        Verb::Verify(_) if is_flag => Err(Failure::usage(
            "verify finds the admin function by the stack's name: leave out --via",
        )),
        Verb::Verify(_)
        | Verb::Health(_)
        | Verb::Settings { .. }
        | Verb::Completions(_)
        | Verb::Man(_)
        | Verb::Migrate(MigrateArgs { print_sql: true, .. }) => {
            if is_flag {
                return Err(Failure::usage("this command uses no database: leave out --via"));
            }
            Ok(None)
        }
        Verb::Migrate(_)
        | Verb::Doctor(_)
        | Verb::Status(_)
        | Verb::List(_)
        | Verb::Show(_)
        | Verb::Tail(_)
        | Verb::Redrive(_)
        | Verb::Discard(_)
        | Verb::Replay(_)
        | Verb::Erase(_)
        | Verb::GiveUp(_)
        | Verb::Pause(_)
        | Verb::Resume(_)
        | Verb::CommitOrder(_)
        | Verb::Ui(_) => match settings::database_setting() {
            Some(other) if !is_flag => Err(Failure::usage(format!(
                "OUTBOX_VIA and {other} are both set, and may mean different outboxes: unset one, \
                 or pass --via FUNCTION"
            ))),
            _ => Ok(Some(function)),
        },
    }
}
