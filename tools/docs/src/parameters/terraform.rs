//! `infra/terraform/variables.tf`, laid out as `terraform fmt` does.

use anyhow::Context;

use super::source::{Scalar, Type, Validation};
use super::text::{alternatives, indent, snake_case, spell_mentions};
use super::{Limit, Parameter, Parameters, SOURCE};

const HEAD: &str =
    "# A first plan needs zips, database_host, database_name, destinations, alarm_topic_arn and, for a VPC, subnet_ids.
# With IAM, it also needs relay_database_user and admin_database_user.
# Apart from zips and tags, these are the SAM template's parameters in snake case.";

pub(crate) fn variables(parameters: &Parameters) -> anyhow::Result<String> {
    let mut blocks = vec![
        format!("# Generated: edit {SOURCE}, then run make docs.\n#\n{HEAD}"),
        parameters.terraform_only.trim_end().to_owned(),
    ];
    for group in &parameters.groups {
        blocks.push(format!("{:-<100}", format!("# --- {} ", group.label)));
        for parameter in &group.parameters {
            blocks.push(variable(parameter).context(parameter.name.clone())?);
        }
    }
    Ok(blocks.join("\n\n") + "\n")
}

fn variable(parameter: &Parameter) -> anyhow::Result<String> {
    let description = spell_mentions(&parameter.terraform_text()?, snake_case);
    let mut fields =
        vec![("description", string(&description)), ("type", variable_type(parameter))];
    fields.extend(default(parameter).map(|value| ("default", value)));
    if !is_nullable(parameter) {
        fields.push(("nullable", "false".to_owned()));
    }

    let mut validations = Vec::new();
    validations.extend(limit_validation(parameter)?);
    validations.extend(arn_validation(parameter));
    validations.extend(parameter.terraform.validations.iter().cloned());

    let mut parts = vec![attributes(&fields)];
    for Validation { condition, message } in validations {
        let fields = [("condition", condition), ("error_message", string(&message))];
        parts.push(format!("validation {{\n{}\n}}", indent(&attributes(&fields))));
    }
    let name = snake_case(&parameter.name);
    Ok(format!("variable \"{name}\" {{\n{}\n}}", indent(&parts.join("\n\n"))))
}

fn variable_type(parameter: &Parameter) -> String {
    let derived = match parameter.kind {
        Type::CommaDelimitedList => "list(string)",
        Type::Number => "number",
        Type::String if parameter.is_switch() => "bool",
        Type::String => "string",
    };
    parameter.terraform.kind.as_deref().unwrap_or(derived).to_owned()
}

fn default(parameter: &Parameter) -> Option<String> {
    if let Some(own) = &parameter.terraform.default {
        return Some(own.clone());
    }
    let default = parameter.default.as_ref()?;
    Some(if parameter.kind == Type::CommaDelimitedList {
        let items = default.to_string();
        let items: Vec<String> = items.split_terminator(',').map(string).collect();
        format!("[{}]", items.join(", "))
    } else if parameter.is_empty_by_default() {
        "null".to_owned()
    } else if parameter.is_switch() {
        parameter.is_on_by_default().to_string()
    } else {
        scalar(default)
    })
}

fn is_nullable(parameter: &Parameter) -> bool {
    default(parameter).as_deref() == Some("null")
}

/// The check that follows from the template's limit.
fn limit_validation(parameter: &Parameter) -> anyhow::Result<Option<Validation>> {
    if parameter.terraform.skip_limits || parameter.is_switch() {
        return Ok(None);
    }
    let name = snake_case(&parameter.name);
    let var = format!("var.{name}");
    let (condition, allowed) = match &parameter.limit {
        Limit::None => return Ok(None),
        Limit::Range { min, max: Some(max) } => (
            format!("{var} >= {min} && {var} <= {max} && {var} % 1 == 0"),
            format!("a whole number from {min} to {max}"),
        ),
        Limit::Range { min, max: None } => {
            (format!("{var} >= {min} && {var} % 1 == 0"), format!("a whole number, at least {min}"))
        }
        Limit::Length { min, max: Some(max) } => (
            format!("length({var}) >= {min} && length({var}) <= {max}"),
            format!("{min} to {max} characters long"),
        ),
        Limit::Length { min: 1, max: None } => {
            (format!("{var} != \"\""), "at least one character long".to_owned())
        }
        Limit::Length { min, max: None } => {
            (format!("length({var}) >= {min}"), format!("at least {min} characters long"))
        }
        Limit::OneOf(values) => {
            let list: Vec<String> = values.iter().map(scalar).collect();
            (format!("contains([{}], {var})", list.join(", ")), alternatives(values))
        }
        Limit::Pattern(pattern) => {
            let words = parameter.terraform.pattern_in_words.as_deref();
            let words = words.context("AllowedPattern needs PatternInWords under Terraform")?;
            return Ok(Some(pattern_validation(parameter, &without_empty(pattern), words)));
        }
    };
    // Older versions of Terraform evaluate both sides of ||, and these conditions fail on null.
    let guard =
        if is_nullable(parameter) { format!("{var} == null ? true : ") } else { String::new() };
    let message = format!("{name} must be {allowed}.");
    Ok(Some(Validation { condition: guard + &condition, message }))
}

fn arn_validation(parameter: &Parameter) -> Option<Validation> {
    let service = parameter.terraform.arn_of.as_ref()?;
    let pattern = format!("^arn:[a-z-]+:{service}:");
    let example = format!("arn:aws:{service}:...");
    if parameter.kind != Type::CommaDelimitedList {
        return Some(pattern_validation(parameter, &pattern, &format!("an ARN ({example})")));
    }
    let name = snake_case(&parameter.name);
    Some(Validation {
        condition: format!("alltrue([for arn in var.{name} : can(regex(\"{pattern}\", arn))])"),
        message: format!("{name} must be a list of ARNs ({example})."),
    })
}

fn pattern_validation(parameter: &Parameter, pattern: &str, words: &str) -> Validation {
    let name = snake_case(&parameter.name);
    let mut condition = format!("can(regex({}, var.{name}))", string(pattern));
    if is_nullable(parameter) {
        condition = format!("var.{name} == null || {condition}");
    }
    Validation { condition, message: format!("{name} must be {words}.") }
}

/// Turns `^(X)?$` into `^X$`, because an unset variable is null and not empty.
fn without_empty(pattern: &str) -> String {
    match pattern.strip_prefix("^(").and_then(|rest| rest.strip_suffix(")?$")) {
        Some(inner) if has_bare_alternative(inner) => format!("^({inner})$"),
        Some(inner) => format!("^{inner}$"),
        None => pattern.to_owned(),
    }
}

/// Whether a pattern has a `|` outside of all parentheses.
fn has_bare_alternative(pattern: &str) -> bool {
    pattern.match_indices('|').any(|(at, _)| {
        let before = &pattern[..at];
        before.matches('(').count() == before.matches(')').count()
    })
}

/// Aligns the `=` of neighbouring attributes. A value of several lines ends the alignment.
fn attributes(fields: &[(&str, String)]) -> String {
    let is_one_line = |field: &(&str, String)| !field.1.contains('\n');
    let mut lines = Vec::new();
    for run in fields.chunk_by(|left, right| is_one_line(left) && is_one_line(right)) {
        let width = run.iter().map(|(key, _)| key.len()).max().unwrap_or_default();
        lines.extend(run.iter().map(|(key, value)| format!("{key:width$} = {value}")));
    }
    lines.join("\n")
}

fn scalar(value: &Scalar) -> String {
    match value {
        Scalar::Number(number) => number.to_string(),
        Scalar::Text(text) => string(text),
    }
}

pub(crate) fn string(text: &str) -> String {
    serde_json::Value::from(text).to_string().replace("${", "$${").replace("%{", "%%{")
}
