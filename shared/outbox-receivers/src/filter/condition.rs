//! The operators: tests one value against one condition.

use std::net::IpAddr;
use std::slice;

use ipnet::IpNet;
use serde_json::Value;
use wildcard::WildcardBuilder;

use crate::verdict::Place;

/// AWS documents numeric matching only up to these sizes, and to five decimals on a topic.
const MAX_NUMBER_ON_TOPIC: f64 = 1e9;
const MAX_NUMBER_ON_BUS: f64 = 5e9;
const PRECISION: f64 = 1e-5;

/// Yes, no, or why we can't tell. The reason continues a sentence that starts with the field's
/// name.
type Test = Result<bool, String>;

/// Passes if one test passes, even if others are unknown.
pub(super) fn any(tests: impl Iterator<Item = Test>) -> Test {
    let mut result = Ok(false);
    for test in tests {
        match test {
            Ok(true) => return test,
            Ok(false) => {}
            Err(_) => result = test,
        }
    }
    result
}

pub(super) fn wants_absence(condition: &Value) -> bool {
    operator(condition) == Some(("exists", &Value::Bool(false)))
}

/// Why we can't test any value against this condition. Every known operator has an answer for plain
/// text.
pub(super) fn unknown_operator(condition: &Value) -> Option<String> {
    test(condition, &"text".into(), Place::Event).err()
}

/// Tests a value that is neither an array nor an object.
pub(super) fn test(condition: &Value, value: &Value, place: Place) -> Test {
    match operator(condition) {
        None => equals(condition, value, place),
        Some(("exists", Value::Bool(wanted))) => exists(*wanted, value, place),
        Some(("numeric", Value::Array(bounds))) => numeric(bounds, value, place),
        Some(("anything-but", excluded)) => is_excluded(excluded, value, place).map(|it| !it),
        Some((name, operand)) => test_value(name, operand, value),
    }
}

/// Tests any value with an operator for text.
fn test_value(name: &str, operand: &Value, value: &Value) -> Test {
    let passes = test_text(name, operand, value.as_str().unwrap_or_default());
    Ok(passes.ok_or_else(|| unknown(name))? && value.is_string())
}

fn operator(condition: &Value) -> Option<(&str, &Value)> {
    let (name, operand) = condition.as_object().filter(|it| it.len() == 1)?.iter().next()?;
    Some((name, operand))
}

fn unknown(operator: &str) -> String {
    format!("is tested with the operator {operator:?}, which we don't know in this form")
}

fn equals(wanted: &Value, value: &Value, place: Place) -> Test {
    if wanted.is_object() || wanted.is_array() {
        Err("has a condition that we don't know".to_owned())
    } else if (wanted.is_f64() || value.is_f64()) && wanted.as_f64() == value.as_f64() {
        // On a bus, 300 equals 300.0. Parsing may have rounded a larger number.
        if !place.is_on_topic() && value.as_f64().is_some_and(|it| it.abs() <= MAX_NUMBER_ON_BUS) {
            return Ok(true);
        }
        Err("is a decimal number, which AWS may compare as text".to_owned())
    } else {
        Ok(wanted == value)
    }
}

fn exists(wanted: bool, value: &Value, place: Place) -> Test {
    // SNS documents that such a value fails `true`, but not that it passes `false`.
    let is_blank = place.is_on_topic() && (value.is_null() || value == "");
    if is_blank && !wanted {
        return Err("is present, but SNS may count it as absent".to_owned());
    }
    Ok(wanted && !is_blank)
}

fn numeric(bounds: &[Value], value: &Value, place: Place) -> Test {
    let Some(number) = value.as_f64() else { return Ok(false) };
    let max = if place.is_on_topic() { MAX_NUMBER_ON_TOPIC } else { MAX_NUMBER_ON_BUS };
    let failures = bounds.chunks(2).map(|bound| {
        let limit = bound.get(1).and_then(Value::as_f64).ok_or_else(|| unknown("numeric"))?;
        let excess = number - limit;
        if number.abs() > max || (excess != 0.0 && excess.abs() < PRECISION) {
            return Err("is beyond the range or precision that AWS documents".to_owned());
        }
        let passes = match bound[0].as_str() {
            Some("<") => excess < 0.0,
            Some("<=") => excess <= 0.0,
            Some("=") => excess == 0.0,
            Some(">=") => excess >= 0.0,
            Some(">") => excess > 0.0,
            _ => return Err(unknown("numeric")),
        };
        Ok(!passes)
    });
    any(failures).map(|fails| !fails)
}

fn is_excluded(excluded: &Value, value: &Value, place: Place) -> Test {
    match (operator(excluded), value) {
        // On a bus, an operator for text excludes no other type.
        (Some((name, operands)), _) if value.is_string() || !place.is_on_topic() => {
            any(one_or_many(operands).map(|operand| test_value(name, operand, value)))
        }
        (None, _) if !(value.is_null() && place.is_on_topic()) => {
            any(one_or_many(excluded).map(|it| equals(it, value, place)))
        }
        _ => Err("has a type for which AWS doesn't document \"anything-but\"".to_owned()),
    }
}

fn one_or_many(value: &Value) -> slice::Iter<'_, Value> {
    value.as_array().map_or(slice::from_ref(value), Vec::as_slice).iter()
}

/// `None` for an unknown operator or operand.
fn test_text(name: &str, operand: &Value, text: &str) -> Option<bool> {
    if let ("prefix" | "suffix", Some(("equals-ignore-case", part))) = (name, operator(operand)) {
        return test_text(name, &part.as_str()?.to_lowercase().into(), &text.to_lowercase());
    }
    let operand = operand.as_str()?;
    match name {
        "prefix" => Some(text.starts_with(operand)),
        "suffix" => Some(text.ends_with(operand)),
        "equals-ignore-case" => Some(text.to_lowercase() == operand.to_lowercase()),
        "wildcard" => {
            let wildcard = WildcardBuilder::new(operand.as_bytes()).without_one_metasymbol();
            Some(wildcard.build().ok()?.is_match(text.as_bytes()))
        }
        "cidr" => {
            let network: IpNet = operand.parse().ok()?;
            Some(text.parse::<IpAddr>().is_ok_and(|address| network.contains(&address)))
        }
        _ => None,
    }
}
