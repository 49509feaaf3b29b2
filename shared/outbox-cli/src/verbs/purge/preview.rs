//! What a purge would delete. A dry run prints it, and a terminal shows it above the question.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::Instant;

use outbox_ops::purge::{PurgePreview, PurgeTerms, Purger, Start};
use outbox_ops::{Failure, add_lock};
use outbox_runtime::settings::SourceRole;
use outbox_sources::{Outbox, UNNAMED};
use outbox_store::Store;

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

pub(super) struct Preview {
    pub(super) counted_at: Instant,
    /// The only outbox's count, or the sum of all sources.
    total: PurgePreview,
    /// Set if it covers all sources.
    sources: Option<Summary<PurgePreview>>,
    /// The terms of each outbox that was counted, by its name.
    terms: BTreeMap<String, PurgeTerms>,
    used: UsedTerms,
}

impl Judged for PurgePreview {}

impl Preview {
    pub(super) async fn count(context: Context) -> Result<Self, Failure> {
        let (settings, counted_at) = (&context.settings.purge.clone(), Instant::now());
        let start = Start::ByHand { only: chosen(), counted_at: None, on_retry: &|_, _| () };
        let purger = Purger { settings, aws: None, run_by: &process_name(), start };
        let all_terms = RefCell::new(BTreeMap::new());
        let of = async |backend: &Backend| {
            let Backend::Database { context, store } = backend else {
                unreachable!("a purge never goes through the admin function")
            };
            match purger.preview(store, backend.source()).await {
                Ok((preview, terms)) => {
                    let name = backend.source().unwrap_or(UNNAMED);
                    all_terms.borrow_mut().insert(name.to_owned(), terms);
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
        let terms = all_terms.take();
        let used = UsedTerms::of(settings, terms.values(), chosen());
        Ok(Self { counted_at, total, sources, terms, used })
    }

    /// Whether the list of sources is empty, or every count has failed.
    pub(super) fn has_no_outbox(&self) -> bool {
        self.terms.is_empty()
    }

    pub(super) fn show(&self, output: Output) -> Result<Exit, Failure> {
        match &self.sources {
            Some(all) => all.show(output, Some(preview_text(&self.total, &self.used))),
            None => output.show(&self.total, || self.text()).map(|()| Exit::Ok),
        }
    }

    pub(super) fn text(&self) -> String {
        let total = preview_text(&self.total, &self.used);
        match &self.sources {
            Some(all) => all.text(Some(total)),
            None => total,
        }
    }

    /// Fails unless the outbox was counted, and still has the retention and the archive that were
    /// shown. A source may be added, or a deployed purge may record others, while the question is
    /// open.
    pub(super) async fn check(
        &self,
        purger: &Purger<'_>,
        outbox: &Outbox,
        store: &Store,
    ) -> Result<(), Failure> {
        let shown = self.terms.get(outbox.name()).ok_or_else(|| Failure::problem(NOT_COUNTED))?;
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
