//! `outbox erase`: count, ask, erase, and say what is left.

use outbox_ops::{Erase, Erased, ErasedInS3, Failure};
use outbox_runtime::advice::Command;

use crate::args;
use crate::backend::Backend;
use crate::backend::erase::fixed_times;
use crate::context::actor;
use crate::exit::Exit;
use crate::output::{Output, messages, plain};
use crate::prompt::{ask, can_ask, progress_line};
use crate::signals::catch_interruption;

pub(crate) async fn run(
    args: args::EraseArgs,
    via: Option<&str>,
    output: Output,
) -> Result<Exit, Failure> {
    let args::EraseArgs { request, terms } = args;
    let reason = terms.reason.unwrap_or_default();
    let mut erase = Erase { dry_run: terms.dry_run, reason, ..request };
    erase.check().map_err(|error| Failure::usage(error.to_string()))?;

    let must_ask = !terms.yes && !erase.dry_run;
    if must_ask && !can_ask() {
        return Err(Failure::usage("not a terminal: pass --yes to confirm the erasure"));
    }

    let backend = Backend::open(via).await?;
    let execute = async |erase: &Erase| {
        let progress = progress_line();
        let show = |line: String| progress.set_message(plain(&line));
        Box::pin(backend.erase(erase, &actor(&terms.who), &show)).await
    };

    if must_ask {
        let dry_run = Erase { dry_run: true, ..erase.clone() };
        let preview = execute(&dry_run).await?;
        erase.counted = preview.counted;
        let preview = text(&preview, &dry_run);
        if !ask(&format!("{preview}\nErase permanently?"))? {
            return Err(Failure::problem("nothing was erased"));
        }
    }

    if !erase.dry_run {
        catch_interruption()?;
    }
    let mut erased = execute(&erase).await?;
    erased.counted = None; // No flag takes it.
    output.show(&erased, || text(&erased, &erase))?;
    Ok(if erased.is_complete() { Exit::Ok } else { Exit::Problem })
}

fn text(erased: &Erased, erase: &Erase) -> String {
    let verb = if erase.dry_run { "would erase" } else { "erased" };
    let mut lines = vec![format!("{verb} the payloads and headers of {}", totals(erased))];
    if erased.erased_before > 0 {
        lines.push(format!("{} had been erased before", messages(erased.erased_before)));
    }
    if erased.elsewhere > 0 {
        let others = messages(erased.elsewhere);
        let (place, advice) = if erase.selection.row_ids.is_some() {
            ("with the same message id", "select only by --message-id")
        } else {
            ("in other destinations", "drop --destination")
        };
        lines.push(format!("left {others} {place}: {advice} to erase those too"));
    }

    if let Some(in_s3) = &erased.in_s3 {
        lines.extend(done_in_s3(erased, in_s3, erase.dry_run));
    } else {
        lines.extend(erased.archives.iter().map(|it| format!("not searched: the archive {it}")));
        lines.extend(
            erased.bodies.iter().map(|it| format!("not searched: the large bodies at {it}")),
        );
    }
    if !erased.has_places() {
        let unknown = "no S3 location is recorded; to search one, pass --archive or --bodies";
        lines.push(unknown.to_owned());
    }

    lines.extend(erased.notes.iter().map(|note| format!("note: {note}")));
    lines.extend(erased.left.iter().map(|problem| format!("not erased: {problem}")));

    if erased.waiting > 0 {
        let ids = &erased.waiting_ids;
        let first = if erased.waiting > ids.len() as u64 { "the first of them" } else { "them" };
        lines.push(format!("not erased: {} still waiting to be sent", messages(erased.waiting)));
        lines.push(format!("Erase again once they are sent, or delete {first} now:"));
        let discard = Command::new("discard").flag("pending").flag("tried");
        lines.push(format!("  {}", ids.iter().fold(discard, Command::arg).because("erasure")));
    }

    if let Some(times) = fixed_times(erase, erased).filter(|_| !erased.is_complete()) {
        lines.push(format!("To select the same messages again, use {times}"));
    }

    lines.iter().map(|line| plain(line)).collect::<Vec<_>>().join("\n")
}

/// `2 messages in the table and 1 in the archive, with 1 large body`
fn totals(erased: &Erased) -> String {
    let in_table = format!("{} in the table", messages(erased.erased));
    let Some(in_s3) = &erased.in_s3 else { return in_table };
    format!("{in_table} and {} in the archive, with {}", in_s3.archived_messages, bodies(in_s3))
}

fn bodies(in_s3: &ErasedInS3) -> String {
    format!("{} large {}", in_s3.bodies, if in_s3.bodies == 1 { "body" } else { "bodies" })
}

fn done_in_s3(erased: &Erased, in_s3: &ErasedInS3, is_dry_run: bool) -> Vec<String> {
    let (removed, deleted) =
        if is_dry_run { ("would remove", "would delete") } else { ("removed", "deleted") };
    let mut lines = Vec::new();
    if !erased.archives.is_empty() {
        let (archived, places) = (messages(in_s3.archived_messages), erased.archives.join(", "));
        lines.push(format!("{removed} {archived} from the archive {places}"));
    }
    if !erased.bodies.is_empty() {
        lines.push(format!("{deleted} {} at {}", bodies(in_s3), erased.bodies.join(", ")));
    }
    lines.extend(in_s3.left.iter().map(|problem| format!("not erased: {problem}")));
    lines
}
