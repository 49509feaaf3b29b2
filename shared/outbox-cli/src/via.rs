//! Decides whether a verb goes through the admin function. It refuses whenever the operator could
//! mean two databases.

use outbox_ops::{Doctor, Failure};
use outbox_runtime::settings;
use outbox_store::Login;

use crate::args::{Access, Verb};

/// The function to use, from the flag or else from the setting. `name` is the verb's.
pub(crate) fn choose(
    name: &str,
    verb: &Verb,
    flag: Option<String>,
) -> Result<Option<String>, Failure> {
    let is_flag = flag.is_some();
    let Some(function) = flag.or_else(settings::via) else { return Ok(None) };

    let refuse = |name: &str, or: &str| {
        let undo = if is_flag { "leave out --via" } else { "unset OUTBOX_VIA" };
        Err(Failure::usage(format!(
            "{name} cannot go through the admin function: {undo} and set OUTBOX_DATABASE_URL{or}"
        )))
    };

    if matches!(verb, Verb::Doctor(Doctor { role: Some(Login::Relay) })) {
        let or = r#", or invoke the relay function with {"command": "doctor"}"#;
        return refuse("doctor --as relay", or);
    }

    match Access::of_command(name, verb) {
        Access::Direct { function: deployed } => {
            refuse(name, &deployed.map_or_default(|it| format!(", or invoke the {it} function")))
        }
        Access::ByStack | Access::NoDatabase if !is_flag => Ok(None),
        Access::ByStack => Err(Failure::usage(format!(
            "{name} finds the admin function by the stack's name: leave out --via"
        ))),
        Access::NoDatabase => Err(Failure::usage("this command uses no database: leave out --via")),
        Access::DirectOrVia => match settings::database_setting() {
            Some(other) if !is_flag => Err(Failure::usage(format!(
                "OUTBOX_VIA and {other} are both set, and may mean different outboxes: unset one, \
                 or pass --via FUNCTION"
            ))),
            _ => Ok(Some(function)),
        },
    }
}
