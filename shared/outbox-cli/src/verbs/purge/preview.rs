//! What a purge would delete. A dry run prints it, and a terminal shows it above the question.

use std::cell::RefCell;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Instant;

use outbox_ops::purge::{PurgePreview, PurgeTerms, Purger, Start};
use outbox_ops::{Failure, add_lock};
use outbox_runtime::settings::SourceRole;
use outbox_sources::{Outbox, UNNAMED};
use outbox_store::{Schema, Store};

use super::used::UsedTerms;
use crate::all_sources::AllSources;
use crate::all_sources::summary::{Judged, Summary};
use crate::backend::Backend;
use crate::context::{Context, process_name};
use crate::exit::Exit;
use crate::output::{Output, messages, table};
use crate::source::chosen;

const NOT_COUNTED: &str = "not purged, because the count did not include it: run the command again";
const CHANGED: &str = "not purged, because the retention or the archive changed after the count: run the command again";
const MOVED: &str = "not purged, because the source's database or schema changed after the count: run the command again";

/// How many sources get a line of their own.
const MOST_SOURCES: usize = 8;

/// Where an outbox was when it was counted, and the terms of that count.
struct CountedOutbox {
    /// With its login or its secret, because a secret may name the host.
    database: String,
    schema: Schema,
    terms: PurgeTerms,
}

pub(super) struct Preview {
    pub(super) counted_at: Instant,
    /// The only outbox's count, or the sum of all sources.
    total: PurgePreview,
    /// Set if it covers all sources.
    sources: Option<Summary<PurgePreview>>,
    /// By name.
    outboxes: BTreeMap<String, CountedOutbox>,
    used: UsedTerms,
}

impl Judged for PurgePreview {}

impl Preview {
    pub(super) async fn count(context: Context) -> Result<Self, Failure> {
        let (settings, counted_at) = (&context.settings.purge.clone(), Instant::now());
        let start = Start::ByHand { only: chosen(), counted_at: None, on_retry: &|_, _| () };
        let purger = Purger { settings, aws: None, run_by: &process_name(), start };
        let outboxes = RefCell::new(BTreeMap::new());
        let of = async |backend: &Backend| {
            let Backend::Database { context, store } = backend else {
                unreachable!("a purge never goes through the admin function")
            };
            match purger.preview(store, backend.source()).await {
                Ok((preview, terms)) => {
                    let name = backend.source().unwrap_or(UNNAMED);
                    let database = context.settings.database.to_string();
                    let counted = CountedOutbox { database, schema: context.schema.clone(), terms };
                    outboxes.borrow_mut().insert(name.to_owned(), counted);
                    Ok(preview)
                }
                Err(failure) => {
                    Err(add_lock(store, failure.to_failure(|it| context.store_failure(it))).await)
                }
            }
        };

        let is_one = chosen().is_some() || context.catalogue(SourceRole::Admin).is_none();
        let (total, sources) = if is_one {
            (of(&Backend::of(context.on_one_outbox(SourceRole::Admin).await?)?).await?, None)
        } else {
            let all = Summary::of(AllSources::direct(context, SourceRole::Admin)?.each(of).await?);
            let sum = PurgePreview {
                matched: all.results().map(|it| it.matched).sum(),
                is_bounded: all.results().any(|it| it.is_bounded),
                destinations: Vec::new(),
                archive: None,
            };
            (sum, Some(all))
        };
        let outboxes: BTreeMap<String, CountedOutbox> = outboxes.take();
        let used = UsedTerms::of(settings, outboxes.values().map(|it| &it.terms), chosen());
        Ok(Self { counted_at, total, sources, outboxes, used })
    }

    /// Whether the list of sources is empty, or every count has failed.
    pub(super) fn has_no_outbox(&self) -> bool {
        self.outboxes.is_empty()
    }

    pub(super) fn show(&self, output: Output) -> Result<Exit, Failure> {
        match &self.sources {
            Some(all) => all.show(output, Some(self.totals(all))),
            None => output.show(&self.total, || self.text()).map(|()| Exit::Ok),
        }
    }

    pub(super) fn text(&self) -> String {
        match &self.sources {
            Some(all) => all.text(Some(self.totals(all))),
            None => preview_text(&self.total, &self.used),
        }
    }

    /// The sources that would lose the most messages, and then the sum of all.
    fn totals(&self, all: &Summary<PurgePreview>) -> String {
        let total = preview_text(&self.total, &self.used);
        let mut largest: Vec<_> = all.named_results().filter(|(_, it)| it.matched > 0).collect();
        if largest.is_empty() {
            return total;
        }
        largest.sort_by_key(|(_, it)| Reverse(it.matched));
        let rows = largest.iter().take(MOST_SOURCES).map(|&(name, of)| {
            let hours = self.outboxes[name].terms.retention.as_secs() / 3_600;
            vec![
                name.to_owned(),
                format!("{}{}", of.matched, if of.is_bounded { "+" } else { "" }),
                format!("{hours} h"),
                String::from(if of.archive.is_some() { "yes" } else { "no" }),
            ]
        });
        let listed = table(&["source", "messages", "retention", "archive"], rows);
        match largest.len().saturating_sub(MOST_SOURCES) {
            0 => format!("{listed}\n\n{total}"),
            n_more => {
                format!("{listed}\n and {n_more} more; see --dry-run --output json\n\n{total}")
            }
        }
    }

    /// Fails unless this outbox was counted, and still has the retention and the archive that were
    /// shown. While the question is open, a source may be added or lead to another outbox, and a
    /// deployed purge may record other terms.
    pub(super) async fn check(
        &self,
        purger: &Purger<'_>,
        outbox: &Outbox,
        store: &Store,
    ) -> Result<(), Failure> {
        let CountedOutbox { database, schema, terms: shown } =
            self.outboxes.get(outbox.name()).ok_or_else(|| Failure::problem(NOT_COUNTED))?;
        let database_now = outbox.database.to_string();
        if database_now != *database || outbox.schema != *schema {
            return Err(Failure::problem(MOVED));
        }
        let source = (!outbox.is_single()).then(|| outbox.name());
        let now = purger.terms(store, source).await.map_err(|failure| {
            failure
                .to_failure(|it| outbox.database.failure(it, Some("outbox_admin"), &outbox.schema))
        })?;
        let is_same = now.retention == shown.retention && now.archive == shown.archive;
        if is_same { Ok(()) } else { Err(Failure::problem(CHANGED)) }
    }
}

/// What would go, by destination, and whether a copy would stay.
fn preview_text(preview: &PurgePreview, used: &UsedTerms) -> String {
    let more = if preview.is_bounded { " or more" } else { "" };
    let matched = messages(preview.matched.unsigned_abs());
    let mut parts = Vec::new();
    if !preview.destinations.is_empty() {
        let rows = preview
            .destinations
            .iter()
            .map(|of| vec![of.destination.clone(), of.messages.to_string(), of.oldest_at.clone()]);
        parts.push(table(&["destination", "messages", "oldest dispatched at"], rows) + "\n");
    }
    parts.push(format!("would purge {matched}{more}{}", used.age));
    parts.push(match &used.archive {
        Some(location) => format!("would archive them at {location} first"),
        None => format!("would archive nothing, because {}", used.why_no_archive),
    });
    parts.extend(used.followed.map(str::to_owned));
    parts.extend(used.kept.clone());
    parts.join("\n")
}
