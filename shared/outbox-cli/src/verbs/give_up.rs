//! `outbox give-up`: count, ask, give up, and say what is left.

use outbox_ops::{Failure, GiveUp, GivenUp, name_in_words};
use outbox_runtime::advice::Command;

use crate::args::GiveUpArgs;
use crate::backend::Backend;
use crate::context::actor;
use crate::exit::Exit;
use crate::output::{Output, messages, plain, table};
use crate::prompt::{ask, can_ask, progress_line};
use crate::signals::catch_interruption;

pub(crate) async fn run(
    GiveUpArgs { selection, terms }: GiveUpArgs,
    via: Option<&str>,
    output: Output,
) -> Result<Exit, Failure> {
    let consumer = plain(&name_in_words(&selection.consumer));
    let reason = terms.reason.unwrap_or_default();
    let mut give_up = GiveUp { selection, dry_run: terms.dry_run, reason, ..GiveUp::default() };
    give_up.check().map_err(|error| Failure::usage(error.to_string()))?;

    let must_ask = !terms.yes && !give_up.dry_run;
    if must_ask && !can_ask() {
        return Err(Failure::usage("not a terminal: pass --yes to confirm giving the messages up"));
    }

    let backend = Backend::open(via).await?;
    let send = async |give_up: &GiveUp| {
        let progress = progress_line();
        let show = |so_far: &GivenUp| {
            let done = messages(so_far.given_up);
            progress.set_message(format!("gave up {done} so far, {} left", so_far.left));
        };
        Box::pin(backend.give_up(give_up, &actor(&terms.who), &show)).await
    };

    let mut n_confirmed = 0;
    if must_ask {
        let preview = send(&GiveUp { dry_run: true, ..give_up.clone() }).await?;
        let count = count(&preview, &consumer);
        if preview.matched == 0 {
            return Err(Failure::problem(count));
        }
        if !ask(&format!("{count}\n{consumer} will never handle them. Give them up?"))? {
            return Err(Failure::problem("nothing was given up"));
        }
        (give_up.counted, n_confirmed) = (preview.counted, preview.matched);
    }

    if !give_up.dry_run {
        catch_interruption()?;
    }
    let reply = send(&give_up).await?;
    // No flag takes `counted`.
    let reply = GivenUp { counted: None, matched: reply.matched.max(n_confirmed), ..reply };
    let only_counts = terms.dry_run || reply.matched == 0;
    output.show(&reply, || {
        if only_counts { count(&reply, &consumer) } else { result(&reply, &consumer) }
    })?;
    let is_done =
        if only_counts { reply.matched > 0 } else { reply.given_up > 0 && reply.left == 0 };
    Ok(if is_done { Exit::Ok } else { Exit::Problem })
}

fn count(preview: &GivenUp, consumer: &str) -> String {
    if preview.matched == 0 {
        return format!(
            "no failing message of {consumer} matches. On the consumer's own database, {} lists them",
            Command::new("status")
        );
    }
    let rows = preview.causes.iter().map(|of| {
        let cause = cause(of.message_type.as_deref(), of.error_type.as_deref());
        vec![cause, of.messages.to_string()]
    });
    let n_listed: u64 = preview.causes.iter().map(|of| of.messages.unsigned_abs()).sum();
    let others = (n_listed < preview.matched)
        .then(|| vec!["others".to_owned(), (preview.matched - n_listed).to_string()]);
    let causes = table(&["type and error", "messages"], rows.chain(others));
    format!("would give up {} for {consumer}\n\n{causes}\n", messages(preview.matched))
        .trim_end()
        .to_owned()
}

/// `order.placed.v1, KeyError`
pub(super) fn cause(message_type: Option<&str>, error_type: Option<&str>) -> String {
    format!("{}, {}", message_type.unwrap_or("no type"), error_type.unwrap_or("no error reported"))
}

fn result(reply: &GivenUp, consumer: &str) -> String {
    let mut lines = vec![format!("gave up {} for {consumer}", messages(reply.given_up))];
    if reply.given_up > 0 {
        lines.push(
            "The consumer skips each at its next delivery. A replay of them needs --ids new."
                .to_owned(),
        );
    }
    let n_changed = reply.matched.saturating_sub(reply.given_up + reply.left);
    if n_changed > 0 {
        let changed = messages(n_changed);
        lines.push(format!("skipped {changed}: handled, given up or changed since the count"));
    }
    if reply.left > 0 {
        let left = messages(reply.left);
        lines.push(format!(
            "left {left}, because a handler was busy with them or the time ran out: run the \
             command again"
        ));
    }
    lines.join("\n")
}
