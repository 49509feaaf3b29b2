//! The generated part of `infra/template.yaml`: the parameters and their groups.

use anyhow::{Context, ensure};

use super::source::Scalar;
use super::text::{indent, spell_mentions};
use super::{Group, Limit, Parameter, Parameters, SOURCE};

const BEGIN: &str = "# BEGIN generated: edit infra/parameters.yaml, then run make docs.\n";
const END: &str = "# END generated\n";

/// The template with its generated part written again.
pub(crate) fn updated(template: &str, parameters: &Parameters) -> anyhow::Result<String> {
    let (before, rest) = template.split_once(BEGIN).with_context(|| format!("no line {BEGIN}"))?;
    let (_, after) = rest.split_once(END).with_context(|| format!("no line {END}"))?;
    check_environment(after, parameters)?;
    let form: Vec<String> = parameters.groups.iter().map(form_group).collect();
    let definitions: Vec<String> = parameters.groups.iter().map(definitions).collect();
    Ok(format!(
        "{before}{BEGIN}\
         Metadata:\n  AWS::CloudFormation::Interface:\n    ParameterGroups:\n{}\n\n\
         Parameters:\n{}\n\
         {END}{after}",
        form.join("\n"),
        indent(&definitions.join("\n\n")),
    ))
}

/// A parameter that is passed straight to a setting must take its description from that setting.
fn check_environment(resources: &str, parameters: &Parameters) -> anyhow::Result<()> {
    let references = resources.lines().filter_map(|line| line.trim().split_once(": !Ref "));
    for (variable, name) in references.filter(|(key, _)| key.starts_with("OUTBOX_")) {
        if let Some(parameter) = parameters.all().find(|parameter| parameter.name == name) {
            let mirrors_it = parameter.setting == Some(variable);
            ensure!(
                mirrors_it,
                "{name} sets {variable}: give it `Setting: {variable}` in {SOURCE}"
            );
        }
    }
    Ok(())
}

fn form_group(group: &Group) -> String {
    let mut lines = vec![
        format!("      - Label: {{ default: {} }}", string(&group.label)),
        "        Parameters:".to_owned(),
    ];
    lines
        .extend(group.parameters.iter().map(|parameter| format!("          - {}", parameter.name)));
    lines.join("\n")
}

fn definitions(group: &Group) -> String {
    group.parameters.iter().map(definition).collect::<Vec<_>>().join("\n")
}

fn definition(parameter: &Parameter) -> String {
    let description = spell_mentions(&parameter.description, str::to_owned);
    let mut lines = vec![
        format!("Type: {:?}", parameter.kind),
        format!("Description: {}", string(&description)),
    ];
    if let Some(default) = &parameter.default {
        lines.push(format!("Default: {}", scalar(default)));
    }
    match &parameter.limit {
        Limit::None => {}
        Limit::Range { min, max } => {
            lines.push(format!("MinValue: {min}"));
            lines.extend(max.map(|max| format!("MaxValue: {max}")));
        }
        Limit::Length { min, max } => {
            lines.push(format!("MinLength: {min}"));
            lines.extend(max.map(|max| format!("MaxLength: {max}")));
        }
        Limit::OneOf(values) => {
            let values: Vec<String> = values.iter().map(scalar).collect();
            lines.push(format!("AllowedValues: [{}]", values.join(", ")));
        }
        Limit::Pattern(pattern) => lines.push(format!("AllowedPattern: {}", string(pattern))),
    }
    format!("{}:\n{}", parameter.name, indent(&lines.join("\n")))
}

fn scalar(value: &Scalar) -> String {
    match value {
        Scalar::Number(number) => number.to_string(),
        Scalar::Text(text) => string(text),
    }
}

/// Quotes a text only if YAML would read it as something else.
fn string(text: &str) -> String {
    const KEYWORDS: [&str; 7] = ["true", "false", "on", "off", "yes", "no", "null"];
    let is_plain = text.starts_with(|first: char| first.is_alphabetic() || first == '/')
        && !KEYWORDS.contains(&text.to_lowercase().as_str())
        && !text.contains(": ")
        && !text.contains(" #");
    if is_plain {
        text.to_owned()
    } else if text.contains(['"', '\\']) {
        format!("'{}'", text.replace('\'', "''"))
    } else {
        format!("\"{text}\"")
    }
}
