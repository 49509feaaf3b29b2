//! Finds the fields that a filter names. As on AWS, the key `a.b` equals `b` inside `a`, and arrays
//! add no level.

use std::ptr;

use serde_json::Value;

/// One value of a field.
pub(super) struct FoundValue<'a> {
    pub(super) value: &'a Value,
    /// The arrays of objects on the way to it, each with the index that was taken.
    items: Vec<(&'a Value, usize)>,
}

impl FoundValue<'_> {
    pub(super) fn is_in_array_item(&self) -> bool {
        !self.items.is_empty()
    }

    fn is_in_other_item_than(&self, other: &Self) -> bool {
        let mut levels = self.items.iter().zip(&other.items);
        levels.any(|((array, index), (other_array, other_index))| {
            ptr::eq(*array, *other_array) && index != other_index
        })
    }
}

/// All values of the field at this path.
pub(super) fn find<'a>(root: &'a Value, path: &str) -> Vec<FoundValue<'a>> {
    descend(root, Some(path), &[])
}

/// `rest` is `None` at the end of the path.
fn descend<'a>(
    value: &'a Value,
    rest: Option<&str>,
    items: &[(&'a Value, usize)],
) -> Vec<FoundValue<'a>> {
    match (value, rest) {
        (Value::Array(array), None) => {
            array.iter().flat_map(|it| descend(it, None, items)).collect()
        }
        (_, None) => vec![FoundValue { value, items: items.to_vec() }],
        (Value::Array(array), Some(_)) => {
            let in_item = |(index, item)| descend(item, rest, &[items, &[(value, index)]].concat());
            array.iter().enumerate().flat_map(in_item).collect()
        }
        (_, Some(path)) => {
            let splits =
                path.match_indices('.').map(|(at, _)| (&path[..at], Some(&path[at + 1..])));
            let in_field = |(key, rest)| Some(descend(value.get(key)?, rest, items));
            splits.chain([(path, None)]).filter_map(in_field).flatten().collect()
        }
    }
}

/// Whether one value of each field can be picked without using two items of the same array.
///
/// It never revises a pick, so it stays fast on large arrays. `false` therefore proves nothing.
pub(super) fn share_array_items(mut fields: Vec<Vec<FoundValue<'_>>>) -> bool {
    fields.retain(|values| !values.is_empty());
    fields.sort_by_key(Vec::len);
    let mut picked = Vec::new();
    for values in fields {
        let mut values = values.into_iter();
        match values.find(|value| !picked.iter().any(|it| value.is_in_other_item_than(it))) {
            Some(value) => picked.push(value),
            None => return false,
        }
    }
    true
}

/// A copy with only the leaves at these paths.
pub(super) fn keep_only(root: &Value, paths: &[&str]) -> Value {
    prune(root, paths, false).unwrap_or_default()
}

fn prune(value: &Value, paths: &[&str], is_named: bool) -> Option<Value> {
    match value {
        _ if paths.is_empty() && !is_named => None,
        Value::Array(items) => {
            Some(items.iter().filter_map(|it| prune(it, paths, is_named)).collect())
        }
        Value::Object(fields) => {
            let kept = fields.iter().filter_map(|(key, field)| {
                let below = paths.iter().filter_map(|it| it.strip_prefix(key)?.strip_prefix('.'));
                let below: Vec<_> = below.collect();
                Some((key, prune(field, &below, paths.contains(&key.as_str()))?))
            });
            Some(kept.collect())
        }
        leaf => is_named.then(|| leaf.clone()),
    }
}
