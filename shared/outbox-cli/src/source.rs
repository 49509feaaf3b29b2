//! The source that `--source` or `OUTBOX_SOURCE` chooses. Like the settings, it holds for the whole
//! process.

use std::sync::OnceLock;

pub(crate) use outbox_runtime::advice::scope::chosen_source as chosen;
use outbox_runtime::advice::{Failure, scope};
use outbox_runtime::settings::{SourceEntry, Sources, chosen_source};

use crate::args::{Access, Verb};

static NAME_IN_WAKES: OnceLock<String> = OnceLock::new();

/// Takes the source from the flag, or else from the setting.
pub(crate) fn choose(
    verb_name: &str,
    verb: &Verb,
    flag: Option<String>,
    is_via: bool,
) -> Result<(), Failure> {
    if Access::of_command(verb_name, verb) == Access::NoDatabase {
        let refusal = Failure::usage("this command uses no database: leave out --source");
        return flag.map_or(Ok(()), |_| Err(refusal));
    }

    // A producer has its own database and no list. It sets OUTBOX_SOURCE only to name itself in
    // wakes.
    let has_one_database = !is_via
        && Sources::from_env().is_none()
        && !matches!(verb, Verb::Verify(_) | Verb::Relay(_));
    let is_only_for_wakes = flag.is_none() && has_one_database;

    let Some(name) = flag.or_else(chosen_source) else { return Ok(()) };
    // The value is not shown, because it may be a database URL.
    if !SourceEntry::is_name(&name) {
        return Err(Failure::usage(
            "--source and OUTBOX_SOURCE take a name of 1 to 63 letters, digits, - and _",
        ));
    }

    if is_only_for_wakes {
        NAME_IN_WAKES.get_or_init(|| name);
    } else {
        scope::choose_source(name);
    }
    Ok(())
}

/// The name by which a relay with many sources knows the only outbox of these settings.
pub(crate) fn name_in_wakes() -> Option<&'static str> {
    NAME_IN_WAKES.get().map(String::as_str)
}
