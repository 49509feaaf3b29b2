//! How a count reads: in a dry run, and above the question before a change.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use outbox_ops::{Change, Preview, Takes, TypeCounts, age_in_words, name_in_words};
use outbox_runtime::advice::Command;

use crate::output::{messages, plain, table};
use crate::verbs::status::screen::dead_by_code;

pub(super) const FOR_EXPIRED: &str = "discard with --code expired, or redrive with it to send late";

/// As many types as a reply has.
const MAX_TYPES: usize = 10;

/// The tables of a count, and the notes below them. Empty if nothing matches.
pub(super) fn count_lines(change: Change, preview: &Preview) -> Vec<String> {
    let lines = [
        (preview.matched > 0).then(|| table_of_matches(preview)),
        table_of_types([preview]),
        scheduled_note([preview]),
        left_out_note(change, preview),
        (preview.already_there > 0).then(|| {
            format!("this leaves out {} at that destination", messages(preview.already_there))
        }),
        expired_note([preview]),
        erased_note([preview]),
        release_note(change, [preview]),
    ];
    lines.into_iter().flatten().collect()
}

/// The number of messages that a change would take. A move leaves a message behind an earlier one of
/// its group, and one whose message id the new destination has. Only the move itself finds those.
pub(super) fn at_most(change: Change, n_messages: u64) -> String {
    let is_bound = matches!(change, Change::Move(_)) && n_messages > 0;
    format!("{}{}", if is_bound { "at most " } else { "" }, messages(n_messages))
}

/// Says how many of the counted messages are not late, but meant for later, and for when.
pub(super) fn scheduled_note<'a>(
    previews: impl IntoIterator<Item = &'a Preview>,
) -> Option<String> {
    let scheduled: Vec<_> = (previews.into_iter())
        .filter_map(|preview| preview.scheduled.zip(preview.last_scheduled_at.as_deref()))
        .collect();
    let last_at = scheduled.iter().map(|&(_, at)| at).max()?;
    Some(match scheduled.iter().map(|&(n, _)| n).sum() {
        1_u64 => format!("1 of them is scheduled for later, and is due at {last_at}"),
        n => format!("{n} of them are scheduled for later, and the last is due at {last_at}"),
    })
}

/// Names the expired messages that match, but are not in the count.
pub(super) fn expired_note<'a>(previews: impl IntoIterator<Item = &'a Preview>) -> Option<String> {
    let n_expired: u64 = previews.into_iter().map(|preview| preview.expired).sum();
    (n_expired > 0)
        .then(|| format!("this leaves out {} that expired: {FOR_EXPIRED}", messages(n_expired)))
}

/// Names the erased messages that match, but are not in the count.
pub(super) fn erased_note<'a>(previews: impl IntoIterator<Item = &'a Preview>) -> Option<String> {
    let n_erased: u64 = previews.into_iter().map(|preview| preview.erased).sum();
    (n_erased > 0).then(|| {
        format!("this leaves out {}: an erased message can only be discarded", messages(n_erased))
    })
}

/// Names the paused destinations of a redrive.
pub(super) fn pause_note(paused: &BTreeSet<String>) -> Option<String> {
    let first = plain(&name_in_words(paused.first()?));
    let which = match paused.len() - 1 {
        0 => format!("destination {first} is"),
        n_more => format!("destination {first} and {n_more} more are"),
    };
    let status = Command::new("status");
    Some(format!("{which} paused, so messages wait there until the pause ends: see {status}"))
}

/// Names the waiting messages that match, but are not in the count.
fn left_out_note(change: Change, preview: &Preview) -> Option<String> {
    let others = messages(preview.skipped.filter(|&n| n > 0)?);
    Some(if change.takes() == Takes::Unclaimed {
        format!("this leaves out {others} that a relay has claimed")
    } else {
        format!(
            "this leaves out {others} that a relay has claimed or tried: --tried includes those \
             that are no longer claimed"
        )
    })
}

/// Says how many held messages go out once the dead ones have left their destination. Their groups'
/// order can't be restored afterwards.
pub(super) fn release_note<'a>(
    change: Change,
    previews: impl IntoIterator<Item = &'a Preview>,
) -> Option<String> {
    let gone = match change {
        Change::Discard(Takes::Dead) => "the deleted ones",
        Change::Move(Takes::Dead) => "the moved ones",
        _ => return None,
    };
    let counted = previews.into_iter().filter(|it| it.matched > 0);
    match counted.map(|preview| preview.releases_held).sum() {
        Some(0_u64) => None,
        Some(1) => Some(format!("this releases 1 held message: its group goes on without {gone}")),
        Some(n) => {
            Some(format!("this releases {n} held messages: their groups go on without {gone}"))
        }
        None => Some("this may release held messages: they could not be counted".into()),
    }
}

/// The dead messages by destination and code, or the pending ones by destination.
fn table_of_matches(preview: &Preview) -> String {
    if preview.pending.is_empty() {
        return dead_by_code(&preview.dead_letters, |_| false);
    }
    let rows = preview.pending.iter().map(|count| {
        let oldest = age_in_words(count.oldest_seconds);
        vec![count.destination.clone(), count.messages.to_string(), oldest]
    });
    table(&["pending", "messages", "oldest"], rows)
}

/// The largest types of these counts together, after an empty line. `None` without a match, or if
/// a count has no types.
pub(super) fn table_of_types<'a>(
    previews: impl IntoIterator<Item = &'a Preview>,
) -> Option<String> {
    let counts: Option<Vec<_>> =
        previews.into_iter().map(|preview| preview.types.as_ref()).collect();
    let rows = type_rows(&counts?);
    (!rows.is_empty()).then(|| format!("\n{}", table(&["type", "messages"], rows)))
}

/// Each source names only its own largest types. A type gets a `+` if the rest of a source may hide
/// more of it.
fn type_rows(sources: &[&TypeCounts]) -> Vec<Vec<String>> {
    let mut sums: BTreeMap<&str, u64> = BTreeMap::new();
    for count in sources.iter().flat_map(|source| &source.largest) {
        *sums.entry(&count.message_type).or_default() += count.messages;
    }
    let mut largest: Vec<_> = sums.into_iter().collect();
    largest.sort_by_key(|&(_, n_messages)| Reverse(n_messages));
    let smaller = largest.split_off(largest.len().min(MAX_TYPES));

    let may_hide = |source: &TypeCounts, name: &str| {
        source.other_types > 0 && source.largest.iter().all(|count| count.message_type != name)
    };
    let row = |(name, n_messages)| {
        let plus = if sources.iter().any(|source| may_hide(source, name)) { "+" } else { "" };
        vec![name_in_words(name), format!("{n_messages}{plus}")]
    };
    let mut rows: Vec<_> = largest.into_iter().map(row).collect();

    let n_smaller: u64 = smaller.iter().map(|(_, n_messages)| n_messages).sum();
    let n_rest = n_smaller + sources.iter().map(|source| source.other_messages).sum::<u64>();
    if n_rest > 0 {
        let label = match sources {
            [TypeCounts { other_types: 1, .. }] => "(1 other type)".to_owned(),
            [TypeCounts { other_types, .. }] => format!("({other_types} other types)"),
            // The sources may share their other types, so the number is unknown.
            _ => "(the rest)".to_owned(),
        };
        rows.push(vec![label, n_rest.to_string()]);
    }
    rows
}

#[cfg(test)]
mod tests {
    use outbox_ops::TypeCount;

    use super::*;

    /// Its types are one letter each. Each further type has one message.
    fn source(largest: &str, n_each: u64, n_others: u64) -> TypeCounts {
        let count = |name: char| TypeCount { message_type: name.into(), messages: n_each };
        let largest = largest.chars().map(count).collect();
        TypeCounts { largest, other_types: n_others, other_messages: n_others }
    }

    fn rows(sources: &[&TypeCounts]) -> String {
        type_rows(sources).iter().map(|row| row.join(" ")).collect::<Vec<_>>().join(", ")
    }

    #[test]
    fn the_types_of_several_sources_are_added_up_and_a_sum_that_may_be_larger_has_a_plus() {
        assert_eq!(rows(&[&source("ab", 2, 0), &source("bc", 3, 0)]), "b 5, c 3, a 2");
        assert_eq!(
            rows(&[&source("abcdefghij", 2, 4), &source("jz", 7, 0)]),
            "j 9, z 7+, a 2, b 2, c 2, d 2, e 2, f 2, g 2, h 2, (the rest) 6"
        );
    }

    #[test]
    fn a_discard_says_so_if_it_could_not_count_the_held_messages() {
        let preview = Preview { matched: 2, ..Preview::default() };
        let note = release_note(Change::Discard(Takes::Dead), [&preview]).unwrap();
        assert!(note.contains("may release"), "{note}");
        assert_eq!(release_note(Change::Redrive, [&preview]), None);
    }
}
