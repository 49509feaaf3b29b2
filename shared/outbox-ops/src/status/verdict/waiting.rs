//! How many messages wait and for how long, as the symptoms of a problem.

use super::Facts;
use crate::status::backlog::Backlog;
use crate::status::counted::DestinationStatus;
use crate::status::waits::Wait;
use crate::words::age_in_words;

/// How many destinations a sentence names.
const MOST_NAMES: usize = 10;

/// Messages that are due, retrying or claimed.
#[derive(Clone, Debug, Default)]
pub(super) struct Waiting<'a> {
    pub(super) destinations: Vec<&'a str>,
    pub(super) oldest_seconds: f64,
    messages: i64,
    is_bounded: bool,
    age_is_bounded: bool,
}

impl<'a> Waiting<'a> {
    /// All of one destination.
    pub(super) fn at(of: &'a DestinationStatus) -> Self {
        let Backlog { destination, due, retrying, claimed, oldest_due_seconds, .. } = &of.backlog;
        Self {
            destinations: vec![destination],
            oldest_seconds: *oldest_due_seconds,
            messages: due + retrying + claimed,
            is_bounded: of.is_bounded,
            age_is_bounded: of.age_is_bounded,
        }
    }

    /// Those of one destination that have these reasons.
    pub(super) fn among(of: &'a DestinationStatus, waits: &[&Wait], facts: &Facts) -> Self {
        let all = Self::at(of);
        let sample = facts.waits.iter().filter(|wait| wait.destination == of.backlog.destination);
        let n_sampled: i64 = sample.map(|wait| wait.messages).sum();
        let messages = waits.iter().map(|wait| wait.messages).sum();
        if messages == n_sampled {
            return all;
        }
        Self {
            oldest_seconds: waits.iter().map(|wait| wait.oldest_seconds).fold(0.0, f64::max),
            messages,
            is_bounded: all.is_bounded || n_sampled < all.messages,
            ..all
        }
    }

    pub(super) fn sum(parts: impl IntoIterator<Item = Self>) -> Self {
        parts.into_iter().fold(Self::default(), |mut sum, part| {
            sum.destinations.extend(part.destinations);
            sum.oldest_seconds = sum.oldest_seconds.max(part.oldest_seconds);
            sum.messages += part.messages;
            sum.is_bounded |= part.is_bounded;
            sum.age_is_bounded |= part.age_is_bounded;
            sum
        })
    }

    /// `60 waiting` and `oldest 6 min`, or nothing if no message waits.
    pub(super) fn symptoms(&self) -> Vec<String> {
        let mut symptoms = Vec::new();
        if self.messages > 0 {
            symptoms.push(format!("{} waiting", at_least(self.messages, self.is_bounded)));
            symptoms.push(oldest(self.oldest_seconds) + if self.age_is_bounded { "+" } else { "" });
        }
        if self.destinations.len() > 1 {
            symptoms.push(format!("{} destinations", self.destinations.len()));
        }
        symptoms
    }

    /// A sentence to append to the text of a problem that concerns several destinations.
    pub(super) fn sentence(&self) -> String {
        if self.destinations.is_empty() {
            return String::new();
        }
        let age = age_in_words(self.oldest_seconds);
        format!(
            ". Messages have been due for {age} at: {}",
            first_of(&self.destinations, MOST_NAMES)
        )
    }
}

/// `a, b and 3 more`.
pub(super) fn first_of(items: &[impl AsRef<str>], most: usize) -> String {
    let first = items.iter().take(most).map(AsRef::as_ref).collect::<Vec<_>>().join(", ");
    match items.len().saturating_sub(most) {
        0 => first,
        n_more => format!("{first} and {n_more} more"),
    }
}

/// A count, with a + if counting stopped early.
pub(super) fn at_least(count: i64, is_bounded: bool) -> String {
    format!("{count}{}", if is_bounded { "+" } else { "" })
}

/// `oldest 6 min`.
pub(super) fn oldest(seconds: f64) -> String {
    if (60.0..3_600.0).contains(&seconds) {
        return format!("oldest {} min", (seconds / 60.0).floor());
    }
    format!("oldest {}", age_in_words(seconds.max(0.1)))
}
