//! `outbox list`

use outbox_ops::{
    Excerpt, Failure, Item, List, MAY_BE_AWS_ID, MessageSelection, Page, PayloadText, Request,
    age_in_words,
};
use outbox_runtime::advice::Command;
use uuid::Uuid;

use crate::args::Form;
use crate::backend::Backend;
use crate::colour::{Colour, DIM, YELLOW};
use crate::exit::Exit;
use crate::output::{Output, hanging, plain, text_table, width, wrapped};
use crate::prompt::progress_line;
use crate::wake::warn;

/// A heading, and the cell for a message. A column whose cells are all empty is left out.
type Column = (&'static str, fn(&Item) -> String);

const FIRST_COLUMNS: &[Column] = &[
    ("id", |it| it.id.to_string()),
    ("status", |it| it.pending_status.as_ref().unwrap_or(&it.status).clone()),
];

/// A narrow terminal shows [`names`] instead.
const NAME_COLUMNS: &[Column] = &[
    ("destination", |it| it.destination.clone()),
    ("type", |it| it.message_type.clone()),
    ("group", |it| or_dash(it.message_group.as_deref())),
    ("copy by", |it| it.replay_id.map_or_default(|id| format!("replay {id}"))),
];

const LAST_COLUMNS: &[Column] = &[
    ("attempts", |it| it.attempts.to_string()),
    ("age", age),
    ("due", due),
    ("last error", |it| or_dash(it.last_error_code.as_deref().or(it.dead_reason.as_deref()))),
];

pub(crate) async fn run(
    mut list: List,
    via: Option<&str>,
    output: Output,
) -> Result<Exit, Failure> {
    list.check().map_err(|error| Failure::usage(error.to_string()))?;
    warn(list.selection.day_left_out().as_deref());
    list.excerpts |= output.0 == Form::Table && list.payload_text().is_some();
    let backend = Backend::open(via).await?;
    let progress = progress_line().with_message("searching");
    let mut page: Page = backend.send(Request::List(list.clone().into())).await?;

    // A continued list never skips, so following `next` reads every id.
    let cut = match page.next.zip(page.skip_to).filter(|_| list.after.is_none()) {
        Some((next, skip_to)) => {
            let limit = list.limit.map(|it| it.saturating_sub_unsigned(page.messages.len() as u64));
            let rest = List { after: Some(skip_to), limit, ..list.clone() };
            let in_range: Page = backend.send(Request::List(rest.into())).await?;
            page.messages.extend(in_range.messages);
            page.skip_to = in_range.next;
            Some(skipped(next, skip_to, in_range.next))
        }
        None => cut(&page),
    };

    progress.finish_and_clear();
    if page.messages.is_empty() {
        warn_of_unknown_destination(&backend, &list).await;
    }

    let text = || text(&list, &page, cut.as_deref(), width(), Colour::for_stdout());
    output.show_list(&page, &page.messages, text)?;
    output.note_cut(cut.as_deref());
    output.note_cut(missing_excerpts(&page));
    for note in [&page.discarded, &page.purged] {
        output.note_cut(note.as_deref());
    }
    for clue in &page.clues {
        output.note_cut(Some(&clue.text));
    }
    if page.messages.is_empty() && page.discarded.is_none() && page.clues.is_empty() {
        warn(why_not_found(&list).as_deref());
        warn(list.selection.message_id.map(|_| COPIES_ARE_NOT_SEARCHED));
    }
    Ok(Exit::Ok)
}

/// A misspelt name, a pattern or a list of names would look like an empty result.
async fn warn_of_unknown_destination(backend: &Backend, list: &List) {
    let Some(destination) = list.selection.destination.clone() else { return };
    if matches!(backend.send(Request::KnowsDestination { destination }).await, Ok(false)) {
        warn(Some("no relay or recent message has that destination: give one exact name"));
    }
}

fn text(list: &List, page: &Page, cut: Option<&str>, width: usize, colour: Colour) -> String {
    let mut lines = Vec::new();
    if page.messages.is_empty() {
        lines.push(nothing_found(list, page));
    } else {
        let (table, is_narrow) = table(&page.messages, width);
        for (number, line) in table.lines().enumerate() {
            let item = number.checked_sub(2).and_then(|number| page.messages.get(number));
            lines.push(colour.by_status(item.map_or("", |item| &item.status), line));
            lines.extend(item.filter(|_| is_narrow).map(|item| names(item, width)));
            let excerpt = item.and_then(|item| item.excerpt.as_ref());
            lines.extend(excerpt.map(|it| excerpt_line(it, colour)));
        }
    }
    lines.extend(remarks(page, cut).iter().flat_map(|remark| wrapped(remark, width)));
    lines.join("\n")
}

/// Returns a line for each message, and whether the terminal is too narrow for the names. They then
/// go below the line, uncut, so that they can be copied.
fn table(messages: &[Item], width: usize) -> (String, bool) {
    let table_of = |columns: &[Column]| {
        let is_used = |(_, cell): &&Column| messages.iter().any(|item| !cell(item).is_empty());
        let columns: Vec<_> = columns.iter().filter(is_used).collect();
        let header: Vec<_> = columns.iter().map(|(heading, _)| *heading).collect();
        let row = |item| columns.iter().map(|(_, cell)| cell(item)).collect();
        text_table(&header, messages.iter().map(row))
    };
    let whole = table_of(&[FIRST_COLUMNS, NAME_COLUMNS, LAST_COLUMNS].concat());
    let is_narrow = whole.lines().any(|line| line.chars().count() > width);
    (if is_narrow { table_of(&[FIRST_COLUMNS, LAST_COLUMNS].concat()) } else { whole }, is_narrow)
}

/// `order.placed.v1 to orders, group customer-7, copy by replay 3`
fn names(item: &Item, width: usize) -> String {
    let group = item.message_group.as_ref().map(|group| format!(", group {group}"));
    let copy = item.replay_id.map(|id| format!(", copy by replay {id}"));
    let [group, copy] = [group, copy].map(Option::unwrap_or_default);
    hanging("    ", &format!("{} to {}{group}{copy}", item.message_type, item.destination), width)
}

/// It is never wrapped, so that its spaces stay as they are.
fn excerpt_line(Excerpt { before, found, after }: &Excerpt, colour: Colour) -> String {
    let [before, after] = [before, after].map(|part| colour.paint(DIM, &plain(part)));
    format!("    {before}{}{after}", colour.paint(YELLOW.bold(), &plain(found)))
}

/// `in 6 d 23 h`, or `3 h 2 min ago`.
#[expect(clippy::cast_precision_loss, reason = "an age in seconds")]
fn due(item: &Item) -> String {
    let Some(seconds) = item.due_in_seconds else { return String::new() };
    let age = age_in_words(seconds.unsigned_abs().max(1) as f64);
    if item.pending_status.as_deref() == Some("due") {
        format!("{age} ago")
    } else {
        format!("in {age}")
    }
}

#[expect(clippy::cast_precision_loss, reason = "an age in seconds")]
fn age(item: &Item) -> String {
    age_in_words(item.age_seconds.max(1) as f64)
}

fn or_dash(text: Option<&str>) -> String {
    text.unwrap_or("-").to_owned()
}

/// Only a search that has read everything may say that no message matches.
fn nothing_found(list: &List, page: &Page) -> String {
    match list.after {
        _ if page.next.is_some() => "nothing found so far".to_owned(),
        Some(id) => format!("nothing found after id {id}"),
        None if list.selection.row_ids.is_some() => "nothing found among the given ids".to_owned(),
        None if list.payload_contains.is_some() => {
            "no message matches; the text must be exact, with its case and spaces. For its other \
             spellings in JSON, use --payload-matches"
                .to_owned()
        }
        None if list.payload_matches.is_some() => {
            "no message matches; upper and lower case must be exact".to_owned()
        }
        None => "no message matches".to_owned(),
    }
}

const COPIES_ARE_NOT_SEARCHED: &str = "this finds only a replay's recent copies by their original's message id: list older ones with --replay";

const IF_ID_IS_RIGHT: &str = "the message may have been cancelled by the application, never \
    committed, or sent and purged";

/// The likely causes if a search for a UUID finds nothing.
fn why_not_found(list: &List) -> Option<String> {
    let is_uuid = |text: &str| Uuid::parse_str(text.trim()).is_ok();
    let message_id = list.selection.message_id;
    if message_id.is_some() {
        // Another filter may have excluded the message.
        let is_only_filter = list.payload_text().is_none()
            && list.selection == MessageSelection { message_id, ..MessageSelection::default() };
        is_only_filter.then(|| format!("{IF_ID_IS_RIGHT}. Or, {MAY_BE_AWS_ID}"))
    } else if list.payload_text().is_some_and(PayloadText::is_uuid) {
        Some(
            "this searched only the payloads. If the text is a message id, use --message-id".into(),
        )
    } else if list.selection.correlation_id.as_deref().is_some_and(is_uuid) {
        Some("this searched only the correlation ids. For a message id, use --message-id".into())
    } else {
        None
    }
}

/// Says that the list may be incomplete, and how to go on.
fn cut(page: &Page) -> Option<String> {
    let next = page.next?;
    Some(if page.ended_early {
        format!(
            "the search ran out of time, and the ids beyond {next} are unread: continue with \
             --after {next}, or narrow it with --since and --until"
        )
    } else {
        format!("there may be more: continue with --after {next}")
    })
}

/// The same after a skip to the time range.
fn skipped(next: i64, skip_to: i64, next_in_range: Option<i64>) -> String {
    let more = next_in_range.map(|id| format!(". For more of the range itself, use --after {id}"));
    format!(
        "the search ran out of time, and skipped to your time range. The ids from {next} to \
         {skip_to} are unread, and may have further matches: continue with --after {next}{}",
        more.unwrap_or_default()
    )
}

fn missing_excerpts(page: &Page) -> Option<&'static str> {
    let has_excerpt = |item: Option<&Item>| item.is_some_and(|it| it.excerpt.is_some());
    (has_excerpt(page.messages.first()) && !has_excerpt(page.messages.last()))
        .then_some("the time ran out before the last excerpts: lower --limit to see them")
}

fn remarks(page: &Page, cut: Option<&str>) -> Vec<String> {
    let notes = [cut, missing_excerpts(page), page.discarded.as_deref(), page.purged.as_deref()];
    let mut remarks: Vec<_> = notes.into_iter().flatten().map(str::to_owned).collect();
    remarks.extend(page.clues.iter().map(|clue| clue.text.clone()));
    if page.messages.iter().any(|item| item.status == "dead") {
        let show = Command::new("show").arg("ID");
        remarks.push(format!("to see why a message is dead and what to do, run {show}"));
    }
    remarks
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A message with realistically long names.
    fn item() -> Item {
        Item {
            id: 4_127_003,
            message_id: Uuid::nil(),
            destination: "shop-order-events-production".into(),
            message_type: "com.example.shop.order.placed.v1".into(),
            message_group: Some("3f2b8c1e-7f5e-4c55-9d59-0f6d1a2b3c4d".into()),
            status: "pending".into(),
            attempts: 10,
            created_at: "2026-11-30T18:00:00.000Z".into(),
            age_seconds: 90_000,
            available_at: None,
            dispatched_at: None,
            dead_at: None,
            dead_reason: Some("attempts_exhausted".into()),
            last_error_code: None,
            correlation_id: None,
            pending_status: Some("scheduled".into()),
            due_in_seconds: Some(3_599),
            replay_id: Some(31),
            excerpt: None,
        }
    }

    #[test]
    fn on_a_narrow_terminal_no_line_is_too_long_and_no_name_is_cut() {
        let page = Page { messages: vec![item(), item()], next: Some(4), ..Page::default() };
        let text = |width| text(&List::default(), &page, cut(&page).as_deref(), width, Colour::Off);
        let narrow = text(80);
        assert!(narrow.lines().all(|line| line.chars().count() <= 80), "{narrow}");
        let Item { destination, message_type, message_group, .. } = item();
        for name in [destination, message_type, message_group.unwrap()] {
            assert_eq!(narrow.matches(&name).count(), 2, "{narrow}");
        }
        let wide = text(usize::MAX);
        assert_eq!(wide.lines().count(), 5, "a line for each: {wide}");
    }
}
