//! Groups sources by the cause of their troubles, for the command line and the console.

use std::cmp::Reverse;
use std::collections::{HashMap, HashSet};

use outbox_ops::{Failure, Finding};
use serde::Serialize;

/// How bad a trouble is, the worst first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Rank {
    /// The command did not work.
    Failed,
    Critical,
    Warning,
    Info,
    /// For commands that don't rank their problems.
    Problem,
}

/// Something that is wrong with a source.
pub(crate) struct Trouble {
    pub(crate) rank: Rank,
    /// Equal for troubles with the same cause.
    pub(crate) cause: String,
    pub(crate) text: String,
    pub(crate) next: Option<String>,
}

impl Trouble {
    pub(crate) fn of_finding(source: &str, Finding { subject, advice, .. }: &Finding) -> Self {
        Self::new(Rank::Problem, source, &format!("{subject}: {advice}"))
    }

    /// Its cause is its code. A dead server is one cause for all its databases and logins. Other
    /// codes, such as `database_sign_in`, cover several causes, so different texts stay apart.
    pub(crate) fn of_failure(source: &str, failure: &Failure) -> Self {
        let Failure { code, message, server, .. } = failure;
        let detail = server.clone().unwrap_or_else(|| without_values(message, source));
        Self {
            rank: Rank::Failed,
            cause: format!("{code} {detail}"),
            text: message.clone(),
            next: None,
        }
    }

    /// A trouble without a code shares its cause only with those that say the same.
    pub(crate) fn new(rank: Rank, source: &str, text: &str) -> Self {
        Self { rank, cause: without_values(text, source), text: text.to_owned(), next: None }
    }
}

/// The text without the names, paths and numbers that differ between sources.
fn without_values(text: &str, source: &str) -> String {
    let words = text.split(' ').map(|word| match word.split_once('/') {
        Some((server, _)) => server,
        None if is_name_in(word, source) => "",
        None if word.starts_with('"') || word.parse::<f64>().is_ok() => "",
        None => word,
    });
    words.collect::<Vec<_>>().join(" ")
}

/// Whether the name stands in the word by itself, as in `orders-acme.fifo`.
fn is_name_in(word: &str, name: &str) -> bool {
    word.match_indices(name).any(|(start, _)| {
        !word[..start].ends_with(char::is_alphanumeric)
            && !word[start + name.len()..].starts_with(char::is_alphanumeric)
    })
}

/// The sources that share a cause.
pub(crate) struct SharedCause<'a, S> {
    /// The trouble of the first source.
    pub(crate) first: &'a Trouble,
    pub(crate) sources: Vec<&'a S>,
}

/// Orders the causes by rank, and then by their number of sources. The sources keep their order.
pub(crate) fn by_cause<'a, S>(
    sources: impl IntoIterator<Item = &'a S>,
    troubles: impl Fn(&'a S) -> &'a [Trouble],
) -> Vec<SharedCause<'a, S>> {
    let mut causes = Vec::new();
    let mut positions = HashMap::new();
    for source in sources {
        let mut seen = HashSet::new();
        for first in troubles(source) {
            let position = *positions.entry((first.rank, &first.cause)).or_insert_with(|| {
                causes.push(SharedCause { first, sources: Vec::new() });
                causes.len() - 1
            });
            if seen.insert(position) {
                causes[position].sources.push(source);
            }
        }
    }
    causes.sort_by_key(|cause| (cause.first.rank, Reverse(cause.sources.len())));
    causes
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cause(code: &str, server: Option<&str>, message: &str) -> String {
        let server = server.map(str::to_owned);
        Trouble::of_failure("acme", &Failure { server, ..Failure::new(code, message.to_owned()) })
            .cause
    }

    #[test]
    fn a_dead_server_is_one_cause_whatever_the_message_says() {
        let down = |server, message| cause("database_unreachable", server, message);
        assert_eq!(down(Some("a:5432"), "no answer"), down(Some("a:5432"), "refused"));
        assert_ne!(down(Some("a:5432"), "no answer"), down(Some("b:5432"), "no answer"));
    }

    #[test]
    fn other_failures_stay_apart_if_their_codes_or_their_texts_differ() {
        assert_ne!(cause("42501", None, "refused"), cause("timeout", None, "refused"));

        let refused = |message| cause("database_sign_in", None, message);
        assert_ne!(refused("wrong password"), refused("no such database"));
    }
}
