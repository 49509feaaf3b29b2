//! `outbox settings`

use outbox_ops::Failure;
use outbox_runtime::settings::{SettingsError, all};
use outbox_runtime::{Program, Settings};
use serde_json::{Value, json};

use crate::exit::Exit;
use crate::output::Output;

/// `make docs` writes it from the table of settings.
const ENV_EXAMPLE: &str = include_str!("../../env.example");

pub(crate) fn run(output: Output) -> Result<Exit, Failure> {
    let settings: Vec<Value> = all()
        .iter()
        .map(|of| {
            json!({
                "name": of.name,
                "about": of.about,
                "unit": of.unit,
                "default": of.default.to_string(),
                "allowed": of.allowed.to_string(),
                "example": of.example,
            })
        })
        .collect();
    output.show_verbatim(&settings, ENV_EXAMPLE)?;
    Ok(Exit::Ok)
}

/// Lists why a function with these settings would refuse to start. It connects to nothing.
pub(crate) fn check(output: Output) -> Result<Exit, Failure> {
    let refused = Settings::from_env(Program::CommandLine).err();
    let problems = refused.as_ref().map_or(&[][..], SettingsError::problems);
    let missing = refused.as_ref().map_or(&[][..], SettingsError::missing);
    output.show(&json!({ "problems": problems, "missing": missing }), || problems.join("\n"))?;
    Ok(if problems.is_empty() { Exit::Ok } else { Exit::Problem })
}
