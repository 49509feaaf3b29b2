//! `outbox redrive --all-sources`: counts in every source, asks once, and divides the rate among
//! the sources.

use std::cell::Cell;
use std::collections::BTreeMap;

use indicatif::ProgressBar;
use outbox_ops::{Action, Failure, Operation, Preview, Redriven, Request};
use serde::Serialize;

use super::count::{erased_note, expired_note, release_note, scheduled_note, table_of_types};
use super::summary::{OperationSummary, UNUSED_DESTINATION};
use crate::all_sources::steering::Steering;
use crate::all_sources::summary::{Judged, Rank, Summary, Trouble};
use crate::args::ChangeArgs;
use crate::backend::Backend;
use crate::exit::Exit;
use crate::output::{Output, messages, plain, table};
use crate::prompt::ask;
use crate::signals::catch_interruption;
use crate::wake::warn;

const NO_MATCH: &str = "no message matches in any source";

const PAUSED: &str = "messages wait for a pause to end";

/// What the redrive did in one source.
#[derive(Serialize)]
struct SourceRedrive {
    #[serde(flatten)]
    reply: Redriven,
    #[serde(skip)]
    left_out: Vec<String>,
}

impl Judged for SourceRedrive {
    fn troubles(&self, source: &str) -> Vec<Trouble> {
        self.left_out.iter().map(|text| Trouble::new(Rank::Problem, source, text)).collect()
    }
}

impl Judged for Preview {
    fn weight(&self) -> (i64, i64) {
        (self.matched, 0)
    }
}

pub(super) async fn run(
    operation: &Operation,
    terms: &ChangeArgs,
    via: Option<&str>,
    output: Output,
) -> Result<Exit, Failure> {
    let steering = Steering::open(via).await?;
    let (previews, is_to_unused) = count(&steering, operation).await;
    let rate = operation.rate.map(|rate| SharedRate::new(rate, &previews)).transpose()?;
    let in_words = |n_messages: u64| match &operation.to {
        Some(to) => format!("{} to {}", messages(n_messages), plain(to)),
        None => messages(n_messages),
    };
    let note = if is_to_unused { format!("\n{UNUSED_DESTINATION}") } else { String::new() };

    let matched = in_words(previews.results().map(|preview| preview.matched.unsigned_abs()).sum());
    let verb = if operation.dry_run { "dry run: would redrive" } else { "would redrive" };
    let at_most = if operation.to.is_some() { "at most " } else { "" };
    let plan =
        previews.line_where(&format!("{verb} {at_most}{matched}"), |preview| preview.matched > 0);
    let plan = plan.map(|line| {
        let lines = [
            Some(table_of_matches(&previews)),
            table_of_types(previews.results()),
            Some(line),
            scheduled_note(previews.results()),
            expired_note(previews.results()),
            erased_note(previews.results()),
            release_note(operation.change(Action::Redrive), previews.results()),
        ];
        lines.into_iter().flatten().collect::<Vec<_>>().join("\n") + &note
    });
    warn(previews.line_where(PAUSED, |preview| !preview.paused_destinations.is_empty()).as_deref());
    // Without a match nobody is asked, so a message that dies now must not be redriven.
    if operation.dry_run || (plan.is_none() && !terms.yes) {
        let problem = expired_note(previews.results())
            .or_else(|| erased_note(previews.results()))
            .unwrap_or_else(|| NO_MATCH.to_owned());
        return previews.expecting_any(|preview| preview.matched > 0, &problem).show(output, plan);
    }
    if !terms.yes && !ask(&format!("{}\nRedrive them?", previews.text(plan)))? {
        return Err(Failure::problem("nothing was redriven"));
    }

    catch_interruption()?;
    // Each source has its own cutoff, from its own count.
    let redrive = async |backend: &Backend, preview: &Preview| {
        let rate = rate.as_ref().map(|rate| rate.share(preview));
        let request =
            Request::Redrive(Box::new(Operation { rate, ..operation.as_counted(preview) }));
        let reply = backend.send_as(request, &terms.who, &ProgressBar::hidden()).await?;
        let summary = OperationSummary::new(Action::Redrive, operation, 0, false)
            .after(preview)
            .with_redrive(&reply);
        Ok(SourceRedrive { reply, left_out: summary.left_out() })
    };
    let all = steering.each_previewed(&previews, redrive).await;
    let redriven = in_words(all.results().map(|source| source.reply.redriven).sum());
    let has_redriven = |source: &SourceRedrive| source.reply.redriven > 0;
    let totals = all.line_where(&format!("redrove {redriven}"), has_redriven);
    let has_matched = |source: &SourceRedrive| has_redriven(source) || source.reply.expired > 0;
    all.expecting_any(has_matched, NO_MATCH).show(output, totals.map(|line| line + &note))
}

/// Also returns whether `--to` names a destination that no source has used.
async fn count(steering: &Steering, operation: &Operation) -> (Summary<Preview>, bool) {
    let is_to_unused = Cell::new(operation.to.is_some());
    let count = async |backend: &Backend| {
        if let Some(destination) = operation.to.clone()
            && is_to_unused.get()
            && backend.send::<bool>(Request::KnowsDestination { destination }).await?
        {
            is_to_unused.set(false);
        }
        let dry_run = Operation { dry_run: true, ..operation.clone() };
        backend.send(Request::Redrive(Box::new(dry_run))).await
    };
    (steering.each(count).await, is_to_unused.get())
}

/// The matches of all sources, by destination and code.
fn table_of_matches(previews: &Summary<Preview>) -> String {
    let mut sums: BTreeMap<String, i64> = BTreeMap::new();
    for preview in previews.results() {
        for dead in &preview.dead_letters {
            let code = dead.code.as_deref().unwrap_or("no code");
            *sums.entry(format!("{}: {code}", dead.destination)).or_default() += dead.messages;
        }
        for pending in &preview.pending {
            *sums.entry(pending.destination.clone()).or_default() += pending.messages;
        }
    }
    table(&["selected", "messages"], sums.into_iter().map(|(name, n)| vec![name, n.to_string()]))
}

/// `--rate` holds for all sources together, because they may share a target. Each gets one message
/// a second, and a part of the rest in proportion to its matches.
struct SharedRate {
    rest: i64,
    n_matched: i64,
}

impl SharedRate {
    fn new(rate: i64, previews: &Summary<Preview>) -> Result<Self, Failure> {
        let n_sources: i64 = previews.results().map(|preview| i64::from(preview.matched > 0)).sum();
        if rate < n_sources {
            return Err(Failure::usage(format!(
                "--rate {rate} is too low for the {n_sources} sources that share it: give at \
                 least {n_sources}, or redrive one source at a time"
            )));
        }
        Ok(Self {
            rest: rate - n_sources,
            n_matched: previews.results().map(|preview| preview.matched).sum(),
        })
    }

    fn share(&self, preview: &Preview) -> i64 {
        1 + self.rest * preview.matched / self.n_matched.max(1)
    }
}
