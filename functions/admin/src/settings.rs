//! The admin function's settings. It has the relay's destinations to check who receives a message,
//! and to guard a deploy.

use outbox_runtime::settings::SettingsError;
use outbox_runtime::{Program, Settings};

/// Also returns why the destinations are invalid. They don't stop the function, because operators
/// need it most when the relay can't start.
pub(crate) fn read() -> Result<(Settings, Option<String>), SettingsError> {
    let error = match Settings::from_env(Program::Admin) {
        Ok(settings) => return Ok((settings, None)),
        Err(error) => error,
    };
    let others = std::env::vars_os()
        .filter(|(name, _)| name != "OUTBOX_DESTINATIONS" && name != "OUTBOX_DESTINATIONS_FILE");
    let settings = Settings::from_vars(Program::Admin, others)?;
    Ok((settings, Some(error.to_string())))
}
