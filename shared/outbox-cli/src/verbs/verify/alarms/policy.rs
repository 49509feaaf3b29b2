//! Whether the policy of a topic, queue or function admits an AWS service.
//!
//! IAM's simulator can't act as a service. A key or operator that isn't known here makes the answer
//! unknown, unless the rest of the policy settles it.

#[cfg(test)]
mod tests;

use serde_json::Value;
use wildcard::WildcardBuilder;

use super::account_in;

/// Yes, no, or the part of the policy that can't be evaluated.
type PolicyAnswer = Result<bool, String>;

/// A call that a service makes on behalf of one of its resources.
pub(super) struct ServiceCall<'a> {
    pub(super) service: &'a str,
    pub(super) source_arn: &'a str,
    pub(super) action: &'a str,
    pub(super) resource: &'a str,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Decision {
    Allowed,
    NotAllowed,
    Denied,
    /// It depends on this part of the policy.
    Unknown(String),
}

impl ServiceCall<'_> {
    pub(super) fn decide(&self, policy: &str) -> Decision {
        let policy: Value = serde_json::from_str(policy).unwrap_or_default();
        let Some(statements) = policy.get("Statement").map(items) else {
            return Decision::Unknown("its statements".to_owned());
        };
        let has = |effect: &str| {
            any(statements.iter().filter(|it| it["Effect"] == effect).map(|it| self.matches(it)))
        };
        match (has("Deny"), has("Allow")) {
            (Ok(true), _) => Decision::Denied,
            (_, Ok(false)) => Decision::NotAllowed,
            (Err(part), _) | (_, Err(part)) => Decision::Unknown(part),
            (Ok(false), Ok(true)) => Decision::Allowed,
        }
    }

    fn matches(&self, statement: &Value) -> PolicyAnswer {
        let element = |name: &str, test: &dyn Fn(&Value) -> PolicyAnswer| match (
            statement.get(name),
            statement.get(format!("Not{name}")),
        ) {
            (Some(listed), None) => test(listed),
            (None, Some(excepted)) => test(excepted).map(|is_excepted| !is_excepted),
            _ => Err(format!("a statement's {name}")),
        };
        let is_action = |it: &str| is_like(&it.to_lowercase(), &self.action.to_lowercase());
        let elements = [
            element("Principal", &|listed| self.is_among(listed)),
            element("Action", &|listed| any_text(listed, is_action)),
            element("Resource", &|listed| any_text(listed, |it| is_like(it, self.resource))),
        ];
        let conditions = members(&statement["Condition"]).flat_map(|(operator, keys)| {
            members(keys).map(move |(key, wanted)| self.satisfies(operator, key, wanted))
        });
        all(elements.into_iter().chain(conditions))
    }

    /// An account as the principal stands for its users and roles, and not for services.
    fn is_among(&self, principals: &Value) -> PolicyAnswer {
        any([
            Ok(principals == "*"),
            any_text(&principals["AWS"], |it| Ok(it == "*")),
            any_text(&principals["Service"], |it| Ok(it.trim_end_matches(".cn") == self.service)),
        ])
    }

    fn satisfies(&self, operator: &str, key: &str, wanted: &Value) -> PolicyAnswer {
        let value = self.value_of(key)?;
        if operator == "Null" {
            return any_text(wanted, |it| Ok(it.eq_ignore_ascii_case("true") == value.is_none()));
        }
        let (quantifier, comparison) = operator.split_once(':').unwrap_or(("", operator));
        let is_negated = comparison.contains("Not");
        let Some(value) = value else {
            return Ok(comparison.ends_with("IfExists")
                || quantifier == "ForAllValues"
                || (is_negated && quantifier.is_empty()));
        };
        let positive = comparison.trim_end_matches("IfExists").replace("Not", "");
        let is_listed = any_text(wanted, |it| match positive.as_str() {
            "StringEquals" => Ok(it == value),
            "StringEqualsIgnoreCase" | "Bool" => Ok(it.eq_ignore_ascii_case(value)),
            "StringLike" => is_like(it, value),
            "ArnEquals" | "ArnLike" => is_like_arn(it, value),
            _ => Err(format!("the operator {operator}")),
        })?;
        Ok(is_listed != is_negated)
    }

    /// `None` for a key that a service's call never has.
    fn value_of(&self, key: &str) -> Result<Option<&str>, String> {
        Ok(match key.to_lowercase().as_str() {
            "aws:sourcearn" => Some(self.source_arn),
            "aws:sourceaccount" => account_in(self.source_arn),
            // A topic's default policy has this key.
            "aws:sourceowner" if self.action == "sns:Publish" => account_in(self.source_arn),
            "aws:principalservicename" => Some(self.service),
            "aws:securetransport" | "aws:principalisawsservice" => Some("true"),
            "aws:principalorgid" | "aws:sourcevpc" | "aws:sourcevpce" => None,
            _ => return Err(format!("the condition on {key}")),
        })
    }
}

/// A policy may write a list of one without brackets.
fn items(value: &Value) -> &[Value] {
    match value {
        Value::Array(items) => items,
        Value::Null => &[],
        item => std::slice::from_ref(item),
    }
}

fn members(value: &Value) -> impl Iterator<Item = (&String, &Value)> {
    value.as_object().into_iter().flatten()
}

fn any_text(listed: &Value, matches: impl Fn(&str) -> PolicyAnswer) -> PolicyAnswer {
    any(items(listed).iter().map(|item| match item {
        Value::String(text) if text.contains("${") => Err(format!("the variable in {text}")),
        Value::String(text) => matches(text),
        unquoted => matches(&unquoted.to_string()),
    }))
}

fn is_like(pattern: &str, text: &str) -> PolicyAnswer {
    let wildcard = WildcardBuilder::new(pattern.as_bytes()).without_escape().build();
    Ok(wildcard.map_err(|_| format!("the pattern {pattern}"))?.is_match(text.as_bytes()))
}

/// IAM compares each of an ARN's six parts by itself.
fn is_like_arn(pattern: &str, arn: &str) -> PolicyAnswer {
    if pattern != "*" && pattern.split(':').count() < 6 {
        return Err(format!("the incomplete ARN {pattern}"));
    }
    all(pattern.splitn(6, ':').zip(arn.splitn(6, ':')).map(|(wanted, part)| is_like(wanted, part)))
}

/// One yes settles it, even if other answers are unknown.
fn any(answers: impl IntoIterator<Item = PolicyAnswer>) -> PolicyAnswer {
    settled_by(true, answers)
}

/// One no settles it.
fn all(answers: impl IntoIterator<Item = PolicyAnswer>) -> PolicyAnswer {
    settled_by(false, answers)
}

fn settled_by(decisive: bool, answers: impl IntoIterator<Item = PolicyAnswer>) -> PolicyAnswer {
    let mut so_far = Ok(!decisive);
    for answer in answers {
        if answer == Ok(decisive) {
            return answer;
        }
        so_far = so_far.and(answer);
    }
    so_far
}
