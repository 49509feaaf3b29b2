//! Matches a message against a filter policy or an event pattern. The two share their syntax.
//!
//! SNS has no test call, and `TestEventPattern` doesn't name the field that fails. The crate
//! `quamina` doesn't name it either, and lacks `$or`. Where AWS's documentation leaves a case open,
//! the answer is "can't tell".

mod condition;
mod fields;
mod parse;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use serde_json::Value;

use self::fields::FoundValue;
use self::parse::{Alternative, Term};
use crate::parts::{Parts, SET_BY_AWS};
use crate::verdict::{Field, Miss, Place, Verdict};

/// A filter policy or an event pattern.
#[derive(Clone, Debug)]
pub(crate) struct ReceiverFilter {
    place: Place,
    pub(crate) text: String,
    /// One of these must match. `None` if we can't read the filter.
    alternatives: Option<Vec<Alternative>>,
}

impl ReceiverFilter {
    pub(crate) fn new(place: Place, text: &str) -> Self {
        Self { place, text: text.to_owned(), alternatives: parse::alternatives(text) }
    }

    pub(crate) fn judge(&self, parts: &Parts) -> Verdict {
        let verdicts = self.alternatives.iter().flatten().map(|it| self.judge_all(it, parts));
        let verdict = verdicts.reduce(Verdict::or).unwrap_or_else(|| {
            Verdict::CantTell("the filter has a form that we don't know".to_owned())
        });
        // If the filter is meant for other messages, an unreadable attribute loses nothing.
        if self.reads_attributes() && !matches!(verdict, Verdict::Misses(_)) {
            return verdict.and(parts.readability());
        }
        verdict
    }

    /// An empty policy is no filter.
    fn reads_attributes(&self) -> bool {
        let is_empty = self.alternatives.as_ref().is_some_and(|all| all.iter().all(Vec::is_empty));
        self.place == Place::Attribute && !is_empty
    }

    /// The event for `TestEventPattern`, or `None` if the answer would depend on a stand-in.
    ///
    /// `CloudTrail` may record the call, so the detail has only the fields that the pattern names.
    pub(crate) fn test_event(&self, parts: &Parts) -> Option<String> {
        let terms = self.alternatives.as_ref()?.iter().flatten();
        let mut paths: Vec<_> = terms.map(|term| term.path.as_str()).collect();
        if paths.iter().any(|path| parts.is_set_by_aws(self.place, path)) {
            return None;
        }
        paths.extend(["source", "detail-type", "region", "resources"]);
        let mut event = fields::keep_only(parts.at(self.place).ok()?, &paths);
        for (name, stand_in) in SET_BY_AWS {
            event[name] = stand_in.into();
        }
        Some(event.to_string())
    }

    fn judge_all(&self, terms: &[Term], parts: &Parts) -> Verdict {
        let mut paths = BTreeSet::new();
        if let Some(repeated) = terms.iter().find(|term| !paths.insert(&term.path)) {
            return self.cant_tell(repeated, "is in the filter twice");
        }

        let root = match parts.at(self.place) {
            Ok(root) => root,
            Err(_) if terms.is_empty() => return Verdict::Matches,
            Err(verdict) => return verdict.clone(),
        };

        let (mut verdict, mut matching) = (Verdict::Matches, Vec::new());
        for term in terms {
            if parts.is_set_by_aws(self.place, &term.path) {
                verdict = verdict.and(self.cant_tell(term, "is set by AWS"));
                continue;
            }
            match self.matching_values(term, root) {
                Ok(values) => matching.push(values),
                Err(failed) => verdict = verdict.and(failed),
            }
        }

        if verdict == Verdict::Matches && !fields::share_array_items(matching) {
            return Verdict::CantTell("the fields match in different items of an array".to_owned());
        }
        verdict
    }

    /// The values that satisfy a term. There are none if the term is satisfied by the field's
    /// absence.
    fn matching_values<'a>(
        &self,
        term: &Term,
        root: &'a Value,
    ) -> Result<Vec<FoundValue<'a>>, Verdict> {
        let miss = |kind: fn(Field) -> Miss| Verdict::Misses(vec![kind(self.field(term))]);
        let may_be_absent = term.conditions.iter().any(condition::wants_absence);
        // Filters see only leaves, so an object counts as absent.
        let (objects, leaves): (Vec<_>, Vec<_>) =
            fields::find(root, &term.path).into_iter().partition(|it| it.value.is_object());

        if leaves.is_empty() {
            // SNS documents that `"exists": false` needs at least one other field.
            let is_empty = root.as_object().is_none_or(serde_json::Map::is_empty);
            return match term.conditions.iter().find_map(condition::unknown_operator) {
                _ if may_be_absent && is_empty => {
                    Err(self.cant_tell(term, "is tested for absence in an empty message"))
                }
                _ if may_be_absent => Ok(Vec::new()),
                Some(doubt) => Err(self.cant_tell(term, &doubt)),
                None if objects.is_empty() => Err(miss(Miss::Missing)),
                None => Err(miss(Miss::Differs)),
            };
        }

        let (mut matching, mut doubt) = (Vec::new(), None);
        for leaf in leaves {
            let tests =
                term.conditions.iter().map(|it| condition::test(it, leaf.value, self.place));
            match condition::any(tests) {
                Ok(true) => matching.push(leaf),
                Ok(false) if may_be_absent && leaf.is_in_array_item() => {
                    doubt = Some("is tested for absence inside an array".to_owned());
                }
                Ok(false) => {}
                Err(reason) => doubt = Some(reason),
            }
        }
        match doubt {
            _ if !matching.is_empty() => Ok(matching),
            Some(doubt) => Err(self.cant_tell(term, &doubt)),
            None if may_be_absent && term.conditions.len() == 1 => Err(miss(Miss::Unwanted)),
            None => Err(miss(Miss::Differs)),
        }
    }

    fn field(&self, term: &Term) -> Field {
        Field { place: self.place, name: term.path.clone() }
    }

    fn cant_tell(&self, term: &Term, doubt: &str) -> Verdict {
        Verdict::CantTell(format!("{} {doubt}", self.field(term)))
    }
}
