//! `outbox list`

use outbox_advice::Command;
use outbox_ops::{Failure, Item, List, Page, Request, age_in_words};

use crate::backend::Backend;
use crate::colour::Colour;
use crate::exit::Exit;
use crate::output::{Output, hanging, text_table, width, wrapped};
use crate::wake::warn;

/// A heading, and the cell for a message.
type Column = (&'static str, fn(&Item) -> String);

const FIRST_COLUMNS: &[Column] =
    &[("id", |it| it.id.to_string()), ("status", |it| it.status.clone())];

/// A narrow terminal shows [`names`] instead.
const NAME_COLUMNS: &[Column] = &[
    ("destination", |it| it.destination.clone()),
    ("type", |it| it.message_type.clone()),
    ("group", |it| or_dash(it.message_group.as_deref())),
];

const LAST_COLUMNS: &[Column] = &[
    ("attempts", |it| it.attempts.to_string()),
    ("age", age),
    ("last error", |it| or_dash(it.last_error_code.as_deref().or(it.dead_reason.as_deref()))),
];

pub(crate) async fn run(list: List, via: Option<&str>, output: Output) -> Result<Exit, Failure> {
    list.check().map_err(|error| Failure::usage(error.to_string()))?;
    warn(list.selection.day_left_out().as_deref());
    let backend = Backend::open(via).await?;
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

    let text = || text(&list, &page, cut.as_deref(), width(), Colour::for_stdout());
    output.show_list(&page, &page.messages, text)?;
    output.note_cut(cut.as_deref());
    Ok(Exit::Ok)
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
        }
    }
    lines.extend(remarks(page, cut).iter().flat_map(|remark| wrapped(remark, width)));
    lines.join("\n")
}

/// Returns a line for each message, and whether the terminal is too narrow for the names. They then
/// go below the line, uncut, so that they can be copied.
fn table(messages: &[Item], width: usize) -> (String, bool) {
    let table_of = |columns: &[Column]| {
        let header: Vec<_> = columns.iter().map(|(heading, _)| *heading).collect();
        let row = |item| columns.iter().map(|(_, cell)| cell(item)).collect();
        text_table(&header, messages.iter().map(row))
    };
    let whole = table_of(&[FIRST_COLUMNS, NAME_COLUMNS, LAST_COLUMNS].concat());
    let is_narrow = whole.lines().any(|line| line.chars().count() > width);
    (if is_narrow { table_of(&[FIRST_COLUMNS, LAST_COLUMNS].concat()) } else { whole }, is_narrow)
}

/// `order.placed.v1 to orders, group customer-7`
fn names(item: &Item, width: usize) -> String {
    let group = item.message_group.as_ref().map(|group| format!(", group {group}"));
    let text =
        format!("{} to {}{}", item.message_type, item.destination, group.unwrap_or_default());
    hanging("    ", &text, width)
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
            "no message matches; the text must be exact, with its case and spaces".to_owned()
        }
        None => "no message matches".to_owned(),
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

fn remarks(page: &Page, cut: Option<&str>) -> Vec<String> {
    let mut remarks = Vec::from_iter(cut.map(str::to_owned));
    if page.messages.iter().any(|item| item.status == "dead") {
        let show = Command::new("show").arg("ID");
        remarks.push(format!("to see why a message is dead and what to do, run {show}"));
    }
    remarks
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;

    /// A message with realistically long names.
    fn item() -> Item {
        Item {
            id: 4_127_003,
            message_id: Uuid::nil(),
            destination: "shop-order-events-production".into(),
            message_type: "com.example.shop.order.placed.v1".into(),
            message_group: Some("3f2b8c1e-7f5e-4c55-9d59-0f6d1a2b3c4d".into()),
            status: "dead".into(),
            attempts: 10,
            created_at: "2026-11-30T18:00:00.000Z".into(),
            age_seconds: 90_000,
            available_at: None,
            dispatched_at: None,
            dead_at: None,
            dead_reason: Some("attempts_exhausted".into()),
            last_error_code: None,
            correlation_id: None,
        }
    }

    #[test]
    fn on_a_narrow_terminal_no_line_is_too_long_and_no_name_is_cut() {
        let page = Page {
            messages: vec![item(), item()],
            next: Some(4),
            ended_early: false,
            skip_to: None,
            selection: None,
        };
        let text = |width| text(&List::default(), &page, cut(&page).as_deref(), width, Colour::Off);
        let narrow = text(80);
        assert!(narrow.lines().all(|line| line.chars().count() <= 80), "{narrow}");
        let Item { destination, message_type, message_group, .. } = item();
        for name in [destination, message_type, message_group.unwrap()] {
            assert_eq!(narrow.matches(&name).count(), 2, "{narrow}");
        }
        let wide = text(usize::MAX);
        assert_eq!(wide.lines().count(), 6, "a line for each: {wide}");
    }
}
