//! `outbox settings`

use outbox_lambda::settings::all;
use serde_json::{Value, json};

use crate::exit::{Exit, Failure};
use crate::output::Output;

/// For whoever has only the program. A test of `outbox-lambda` holds the file to the table of settings.
const ENV_EXAMPLE: &str = include_str!("../../../env.example");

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
