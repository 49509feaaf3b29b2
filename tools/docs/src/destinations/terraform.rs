//! The type and the validations of Terraform's variable `destinations`.

use serde_json::Value;

use super::{NAME, Rule, Rules, Type};
use crate::parameters::terraform::string;

/// A number and its unit, in a duration.
const TERM: &str = "([0-9.]+) *([a-z]+)";

pub(crate) fn variable_type(rules: &Rules) -> String {
    let width = rules.options.iter().map(|option| option.name.len()).max().unwrap_or_default();
    let attributes = rules.options.iter().map(|option| {
        let kind = match option.kind {
            _ if option.name == "target" => "string",
            Type::String => "optional(string)",
            Type::Number => "optional(number)",
            Type::Bool => "optional(bool)",
            Type::List => "optional(list(string))",
        };
        format!("  {:width$} = {kind}", option.name)
    });
    format!("map(object({{\n{}\n}}))", attributes.collect::<Vec<_>>().join("\n"))
}

/// Each rule's condition and message.
pub(crate) fn validations(rules: &Rules) -> impl Iterator<Item = (String, String)> {
    rules.all.iter().map(|rule| (condition(rules, rule), message(rule)))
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
    let value = if rule.option == NAME { NAME.to_owned() } else { format!("it.{}", rule.option) };
    let mut applies = vec![format!("{value} != null")];
    applies.extend(rule.when.iter().map(|(name, wanted)| holds(rules, name, wanted)));
    if let Some(Value::String(option)) = &rule.max {
        applies.push(format!("it.{option} != null"));
    }
    let is_list = rules.option(&rule.option).is_ok_and(|option| option.kind == Type::List);
    let mut limits = text_limits(rule, if is_list { "item" } else { &value });
    limits.extend(range_limit(rule, &value));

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
    let equals = format!("it.{name} == {wanted}");
    let is_default = rules.option(name).is_ok_and(|it| it.default.as_ref() == Some(wanted));
    if is_default { format!("(it.{name} == null || {equals})") } else { equals }
}

fn text_limits(rule: &Rule, value: &str) -> Vec<String> {
    let replaced = format!(r#"replace({value}, "{{source}}", "source")"#);
    let text = if rule.as_written { value } else { &replaced };
    let required = rule.matches.iter().map(|pattern| matches(pattern, text));
    required
        .chain(rule.except.iter().map(|pattern| format!("!{}", matches(pattern, text))))
        .collect()
}

fn range_limit(rule: &Rule, value: &str) -> Option<String> {
    let (min, max) = (rule.min?, rule.max.as_ref()?);
    let max = max.as_str().map_or_else(|| max.to_string(), |option| format!("it.{option}"));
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
