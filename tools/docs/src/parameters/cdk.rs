//! `infra/cdk/lib/props.ts`. The construct checks the limits itself, from `template.json`.

use super::source::Type;
use super::text::{alternatives, camel_case, indent, spell_mentions};
use super::{Limit, Parameter, Parameters, SOURCE};
use crate::markdown::code;

const HEAD: &str = "import type { DestinationSettings, OutboxCode, Target } from './types';

export type { DestinationSettings, OutboxCode, Target, Zips } from './types';

/** The functions' code, tags, and the parameters of the SAM template in camel case. */
export interface OutboxRelayProps {";

/// The longest line of text in a comment.
const WIDTH: usize = 120;

pub(crate) fn props(parameters: &Parameters) -> anyhow::Result<String> {
    let mut blocks = vec![parameters.cdk_only.trim_end().to_owned()];
    for group in &parameters.groups {
        let props = group.parameters.iter().map(prop).collect::<Result<Vec<_>, _>>()?;
        blocks.push(format!("{:-<98}", format!("// --- {} ", group.label)));
        blocks.push(props.join("\n"));
    }
    let members = indent(&blocks.join("\n\n"));
    Ok(format!("// Generated: edit {SOURCE}, then run make docs.\n\n{HEAD}\n{members}\n}}\n"))
}

fn prop(parameter: &Parameter) -> anyhow::Result<String> {
    let mut text = spell_mentions(&parameter.cdk_text()?, |name| code(&camel_case(name)));
    if let Some(numbers) = allowed_numbers(parameter) {
        text = format!("{text} Allowed: {numbers}.");
    }
    let mut lines = wrap(&text);
    lines.extend(default(parameter).map(|value| format!("@default {value}")));
    let comment = match lines.as_slice() {
        [line] => format!("/** {line} */"),
        lines => format!("/**\n * {}\n */", lines.join("\n * ")),
    };
    let name = camel_case(&parameter.name);
    let optional = if parameter.default.is_some() { "?" } else { "" };
    Ok(format!("{comment}\nreadonly {name}{optional}: {};", prop_type(parameter)))
}

fn prop_type(parameter: &Parameter) -> String {
    if let Some(own) = &parameter.cdk.kind {
        return own.clone();
    }
    match (parameter.kind, &parameter.limit) {
        (Type::CommaDelimitedList, _) => "string[]".to_owned(),
        (Type::Number, _) => "number".to_owned(),
        (Type::String, _) if parameter.is_switch() => "boolean".to_owned(),
        (Type::String, Limit::OneOf(words)) => {
            words.iter().map(|word| format!("'{word}'")).collect::<Vec<_>>().join(" | ")
        }
        (Type::String, _) => "string".to_owned(),
    }
}

/// The limits of a number, which its type doesn't show.
fn allowed_numbers(parameter: &Parameter) -> Option<String> {
    match &parameter.limit {
        Limit::Range { min, max: Some(max) } => Some(format!("{min} to {max}")),
        Limit::Range { min, max: None } => Some(format!("{min} or more")),
        Limit::OneOf(values) if parameter.kind == Type::Number => Some(alternatives(values)),
        _ => None,
    }
}

fn default(parameter: &Parameter) -> Option<String> {
    if parameter.is_empty_by_default() {
        return None;
    }
    let default = parameter.default.as_ref()?;
    if parameter.is_switch() {
        return Some(parameter.is_on_by_default().to_string());
    }
    Some(default.to_string())
}

fn wrap(text: &str) -> Vec<String> {
    let mut lines: Vec<String> = Vec::new();
    for word in text.split(' ') {
        match lines.last_mut() {
            Some(line) if line.len() + 1 + word.len() <= WIDTH => {
                line.push(' ');
                line.push_str(word);
            }
            _ => lines.push(word.to_owned()),
        }
    }
    lines
}
