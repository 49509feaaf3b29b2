//! Under which source name an outbox sent its messages at each time.
//!
//! A plain key of `names` says since when the outbox owns that name's folders in S3. That misses
//! three changes: a single outbox becomes a source, a source gets an earlier name back, and a copy
//! gets another name. So each change also adds a key `FORMER_NAME/TIME`, which no folder can match.

use std::collections::{BTreeMap, BTreeSet};

use super::history::Identity;

/// Inboxes treat a message without a source as this source's.
const UNNAMED: &str = "default";

/// A period in which the outbox had another source name than now.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FormerName {
    /// The name. A single outbox counts as `default`.
    pub name: String,
    /// When the period began, in milliseconds since 1970, unless it is the first.
    pub since_ms: Option<i64>,
    /// When it ended.
    pub renamed_ms: i64,
}

impl Identity {
    /// The periods under other names, oldest first.
    pub fn former_names(&self) -> Vec<FormerName> {
        let mut since_ms = None;
        let periods = self.renames().into_iter().map(|(renamed_ms, name)| FormerName {
            name: name.to_owned(),
            since_ms: since_ms.replace(renamed_ms),
            renamed_ms,
        });
        periods.filter(|period| period.name != self.sends_as()).collect()
    }

    /// The name by which inboxes know its messages.
    pub(super) fn sends_as(&self) -> &str {
        self.source.as_deref().unwrap_or(UNNAMED)
    }

    /// Since when it owns the folders of each name.
    pub(super) fn folder_names(&self) -> impl Iterator<Item = (Option<i64>, &str)> {
        let plain = self.names.iter().filter(|(key, _)| !key.contains('/'));
        plain.map(|(name, since_ms)| (*since_ms, name.as_str()))
    }

    /// Records the change, if its name was another one until now.
    pub(super) fn note_rename(&mut self, former: &str, now_ms: i64) {
        if former != self.sends_as() {
            self.names.extend([entry((now_ms, former))]);
        }
    }

    /// What a copy keeps of `names`. It has the original's messages, but none of its folders.
    pub(super) fn names_for_a_copy(&self) -> BTreeMap<String, Option<i64>> {
        self.renames().into_iter().map(entry).collect()
    }

    /// Each change's time and former name. Releases before 0.13 wrote only the plain keys.
    fn renames(&self) -> BTreeSet<(i64, &str)> {
        let mut plain: Vec<_> = self.folder_names().collect();
        plain.sort_unstable();
        let recorded =
            self.names.iter().filter_map(|(key, at)| Some(((*at)?, key.split_once('/')?.0)));
        let mut renames: BTreeMap<i64, &str> =
            plain.windows(2).filter_map(|pair| Some((pair[1].0?, pair[0].1))).collect();
        renames.extend(recorded);
        renames.into_iter().collect()
    }
}

fn entry((at_ms, former): (i64, &str)) -> (String, Option<i64>) {
    (format!("{former}/{at_ms}"), Some(at_ms))
}

#[cfg(test)]
mod tests {
    use super::super::history::IdentityChange::{self, Copy, FirstUse, Update};
    use super::*;

    const FIRST: IdentityChange = FirstUse { had_own_folders: false };

    /// The changes happen at the times 1, 2 and so on.
    fn periods(changes: &[(IdentityChange, Option<&str>)]) -> String {
        let mut identity = Identity::default();
        for (&(change, source), now_ms) in changes.iter().zip(1..) {
            identity.apply(change, source, now_ms);
        }
        let text =
            |it: FormerName| format!("{} {}-{};", it.name, it.since_ms.unwrap_or(0), it.renamed_ms);
        identity.former_names().into_iter().map(text).collect()
    }

    #[test]
    fn every_change_of_the_name_that_inboxes_see_is_a_rename() {
        let [a, b, c] = ["a", "b", "c"].map(Some);
        assert_eq!(periods(&[(FIRST, a), (Update, a), (Copy, a)]), "");
        assert_eq!(periods(&[(FIRST, None), (Update, Some("default"))]), "");
        assert_eq!(periods(&[(FIRST, None), (Update, a)]), "default 0-2;");
        assert_eq!(periods(&[(FIRST, a), (Update, Some("default"))]), "a 0-2;");
        assert_eq!(periods(&[(FIRST, a), (Update, b), (Update, a)]), "b 2-3;");
        assert_eq!(
            periods(&[(FIRST, a), (Update, b), (Update, a), (Update, c)]),
            "a 0-2;b 2-3;a 3-4;"
        );
        assert_eq!(periods(&[(FIRST, a), (Copy, b)]), "a 0-2;");
        assert_eq!(periods(&[(FIRST, a), (Update, b), (Copy, b)]), "a 0-2;");
    }

    #[test]
    fn a_rename_by_an_earlier_release_counts_also_in_a_copy() {
        let names = [("acme".to_owned(), None), ("apex".to_owned(), Some(5))].into();
        let mut identity =
            Identity { source: Some("apex".to_owned()), names, ..Identity::default() };
        let expected = [FormerName { name: "acme".to_owned(), since_ms: None, renamed_ms: 5 }];
        assert_eq!(identity.former_names(), expected);
        identity.apply(Copy, Some("apex"), 9);
        assert_eq!(identity.former_names(), expected);
    }
}
