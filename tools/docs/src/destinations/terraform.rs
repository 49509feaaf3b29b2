//! The validations of Terraform's variable `destinations`, and its typed copy.
//!
//! The variable has no type, because Terraform silently drops an attribute that an object type
//! doesn't list.

use serde_json::Value;

use super::{DestinationOption, NAME, Rule, Rules, SOURCE, Type};
use crate::parameters::terraform::string;

/// A number and its unit, in a duration.
const TERM: &str = "([0-9.]+) *([a-z]+)";

/// `infra/terraform/destinations.tf`
pub(crate) fn locals(rules: &Rules) -> String {
    let width = rules.options.iter().map(|option| option.name.len()).max().unwrap_or_default();
    let lines = rules
        .options
        .iter()
        .map(|option| format!("      {:width$} = {}", option.name, value_of(rules, &option.name)));
    format!(
        "# Generated: edit {SOURCE}, then run make docs.\n\nlocals {{\n  \
         # Each option has its type here, or is null.\n  \
         destinations = {{\n    for name, it in var.destinations : name => {{\n{}\n    }}\n  }}\n}}\n",
        lines.collect::<Vec<_>>().join("\n")
    )
}

/// Each check's condition and message.
pub(crate) fn validations(rules: &Rules) -> impl Iterator<Item = (String, String)> {
    let names: Vec<&str> = rules.options.iter().map(|option| option.name.as_str()).collect();
    let known = Value::from(names.clone()).to_string().replace(',', ", ");
    let only_known = (
        format!(
            "alltrue([\n  for it in values(var.destinations) :\n  \
             try(length(setsubtract(keys(it), {known})) == 0, false)\n])"
        ),
        format!("A destination is an object, and accepts only {}.", names.join(", ")),
    );
    let types = rules.options.iter().map(|DestinationOption { name, kind, .. }| {
        let words = match kind {
            Type::String => "a text",
            Type::Number => "a number",
            Type::Bool => "true or false",
            Type::List => "a list of texts",
        };
        let is_typed = format!("try(it.{name}, null) == null || can({})", converted(name, *kind));
        (
            format!("alltrue([for it in values(var.destinations) : {is_typed}])"),
            format!("A destination's {name} must be {words}."),
        )
    });
    let values = rules.all.iter().map(|rule| (condition(rules, rule), message(rule)));
    std::iter::once(only_known).chain(types).chain(values)
}

fn converted(name: &str, kind: Type) -> String {
    match kind {
        Type::String => format!("tostring(it.{name})"),
        Type::Number => format!("tonumber(it.{name})"),
        Type::Bool => format!("tobool(it.{name})"),
        Type::List => format!("[for item in tolist(it.{name}) : tostring(item)]"),
    }
}

/// An option of the destination `it`, or its name.
fn value_of(rules: &Rules, name: &str) -> String {
    let typed = |option: &DestinationOption| format!("try({}, null)", converted(name, option.kind));
    rules.option(name).map_or_else(|_| NAME.to_owned(), typed)
}

fn message(Rule { option, problem, allowed, .. }: &Rule) -> String {
    match problem {
        Some(problem) => format!(
            "A destination's {option} is refused, because its target is {problem}; allowed: {allowed}."
        ),
        None => format!("A destination's {option} must be {allowed}."),
    }
}

fn condition(rules: &Rules, rule: &Rule) -> String {
    let value = value_of(rules, &rule.option);
    let mut applies = vec![format!("{value} != null")];
    applies.extend(rule.when.iter().map(|(name, wanted)| holds(rules, name, wanted)));
    if let Some(Value::String(option)) = &rule.max {
        applies.push(format!("{} != null", value_of(rules, option)));
    }
    let is_list = rules.option(&rule.option).is_ok_and(|option| option.kind == Type::List);
    let mut limits = text_limits(rule, if is_list { "item" } else { &value });
    limits.extend(range_limit(rules, rule, &value));

    let (limits, applies) = (limits.join(" && "), applies.join(" && "));
    let is_accepted = match limits {
        none if none.is_empty() => "false".to_owned(),
        limits if is_list => format!("alltrue([for item in {value} : {limits}])"),
        limits => limits,
    };
    format!("alltrue([\n  for name, it in var.destinations :\n  {is_accepted}\n  if {applies}\n])")
}

fn holds(rules: &Rules, name: &str, wanted: &Value) -> String {
    if let Some(pattern) = rules.targets.get(name) {
        let not = if wanted == true { "" } else { "!" };
        return format!("{not}{}", matches(pattern, "it.target"));
    }
    let value = value_of(rules, name);
    let equals = format!("{value} == {wanted}");
    let is_default = rules.option(name).is_ok_and(|it| it.default.as_ref() == Some(wanted));
    if is_default { format!("({value} == null || {equals})") } else { equals }
}

fn text_limits(rule: &Rule, value: &str) -> Vec<String> {
    let replaced = format!(r#"replace({value}, "{{source}}", "source")"#);
    let text = if rule.as_written { value } else { &replaced };
    let required = rule.matches.iter().map(|pattern| matches(pattern, text));
    required
        .chain(rule.except.iter().map(|pattern| format!("!{}", matches(pattern, text))))
        .collect()
}

fn range_limit(rules: &Rules, rule: &Rule, value: &str) -> Option<String> {
    let (min, max) = (rule.min?, rule.max.as_ref()?);
    let max = max.as_str().map_or_else(|| max.to_string(), |option| value_of(rules, option));
    if rule.units.is_empty() {
        return Some(format!("{value} >= {min} && {value} <= {max} && {value} % 1 == 0"));
    }
    let units: Vec<String> = rule.units.iter().map(|(unit, it)| format!("{unit} = {it}")).collect();
    // Thousandths times milliseconds, so that the arithmetic is exact.
    let seconds = format!(
        "[for term in regexall({}, {value}) : floor(term[0] * 1000 + 0.5) * {{ {} }}[term[1]] / 1000000]",
        string(TERM),
        units.join(", ")
    );
    let is_allowed = format!(
        "alltrue([for part in parts : floor(part) == part]) && sum(parts) >= {min} && sum(parts) <= {max}"
    );
    Some(format!("try([for parts in [{seconds}] : {is_allowed}][0], false)"))
}

fn matches(pattern: &str, text: &str) -> String {
    // Go writes \uXXXX as \x{XXXX}.
    let mut parts = pattern.split(r"\u");
    let mut pattern = parts.next().unwrap_or_default().to_owned();
    for (code, rest) in parts.map(|part| part.split_at(4)) {
        pattern.extend([r"\x{", code, "}", rest]);
    }
    format!("can(regex({}, {text}))", string(&format!("(?s)^({pattern})$")))
}
