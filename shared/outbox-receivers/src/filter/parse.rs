//! Flattens a filter's nested objects and `$or` into alternatives.

use std::sync::Arc;

use serde_json::Value;

/// The most combinations of `$or` that a bus accepts. A topic accepts fewer.
const MAX_ALTERNATIVES: usize = 1000;

/// Terms that must all be satisfied.
pub(super) type Alternative = Vec<Term>;

/// A field, and conditions of which it must satisfy one.
#[derive(Clone, Debug)]
pub(super) struct Term {
    pub(super) path: String,
    pub(super) conditions: Arc<[Value]>,
}

/// `None` if the text is no filter that we know.
pub(super) fn alternatives(text: &str) -> Option<Vec<Alternative>> {
    flatten(&text.parse().ok()?, "")
}

fn flatten(filter: &Value, prefix: &str) -> Option<Vec<Alternative>> {
    let mut alternatives = vec![Vec::new()];
    for (key, value) in filter.as_object()? {
        let term = |conditions: &[Value]| {
            vec![vec![Term { path: format!("{prefix}{key}"), conditions: conditions.into() }]]
        };
        let choices = match value {
            _ if key == "$or" => {
                let branches = value.as_array().filter(|branches| branches.len() > 1)?;
                let branches = branches.iter().map(|branch| flatten(branch, prefix));
                branches.collect::<Option<Vec<_>>>()?.concat()
            }
            Value::Object(fields) if fields.is_empty() => return None,
            Value::Object(_) => flatten(value, &format!("{prefix}{key}."))?,
            Value::Array(conditions) => term(conditions),
            _ => return None,
        };

        if alternatives.len() * choices.len() > MAX_ALTERNATIVES {
            return None;
        }
        alternatives = alternatives
            .iter()
            .flat_map(|terms| choices.iter().map(move |choice| [&terms[..], choice].concat()))
            .collect();
    }
    Some(alternatives)
}
