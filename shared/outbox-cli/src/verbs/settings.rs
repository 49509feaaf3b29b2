//! `outbox settings`

use outbox_ops::Failure;
use outbox_runtime::settings::all;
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
    output.show_list(&settings, &settings, || ENV_EXAMPLE.to_owned())?;
    Ok(Exit::Ok)
}
