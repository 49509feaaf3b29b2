//! The replays that would succeed with a wrong result. They are refused before they start, and in
//! their dry run.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use outbox_runtime::advice::for_a_shell;
use outbox_store::statement::{Row, sql};
use outbox_store::{Error, Identity, Store};

use super::selection::{ReplayIds, ReplayPlan, ReplaySelection};
use super::usage;
use crate::archive_state::ArchiveState;
use crate::failure::VerbError;
use crate::moment::{Moment, time};
use crate::selection::walk::rest_ms;

/// The part of a replay's selection that was sent under another source name. An inbox knows a
/// message by its source and its id, so it would not recognise the copies.
#[derive(Debug)]
pub struct RenamedPart {
    /// Selects that part, which may be empty.
    pub selection: ReplaySelection,
    /// What to tell the operator if it has a message.
    pub problem: String,
}

impl RenamedPart {
    /// One for each former name, the latest first. A replay with new ids has none.
    pub fn list(selection: &ReplaySelection, identity: &Identity) -> Vec<Self> {
        let names = identity.former_names().into_iter().rev();
        let parts = names.filter(|_| selection.ids != Some(ReplayIds::New)).filter_map(|former| {
            let (name, at) = (former.name, time(former.renamed_ms));
            Some(Self {
                selection: selection.sent_between(former.since_ms, former.renamed_ms - 1)?,
                problem: format!(
                    "--ids same can't be used here: some of these messages were sent as the source \
                     {name}, which was renamed at {at}. No inbox would recognise their copies. \
                     Select the later ones with --sent-since {at}, or choose --ids new"
                ),
            })
        });
        parts.collect()
    }
}

/// Checks a new replay against the table. Returns a note if it has yet to choose its ids, and one
/// choice would be refused. The program checks the archive's messages.
pub(super) async fn check(
    plan: &ReplayPlan,
    identity: &Identity,
    store: &Store,
) -> Result<Option<String>, VerbError> {
    if let Some(problem) = reaches_archive(&plan.selection, identity, store).await? {
        return usage(problem);
    }
    for RenamedPart { selection, problem } in RenamedPart::list(&plan.selection, identity) {
        if has_row(&ReplayPlan { selection, ..plan.clone() }, store).await? {
            return if plan.selection.ids.is_some() { usage(problem) } else { Ok(Some(problem)) };
        }
    }
    Ok(None)
}

/// The problem of a replay without the archive, if its range starts among archived messages.
pub(super) async fn reaches_archive(
    selection: &ReplaySelection,
    identity: &Identity,
    store: &Store,
) -> Result<Option<String>, Error> {
    let (None, Some(start_ms)) = (&selection.archive, selection.earliest_sent_ms()) else {
        return Ok(None);
    };
    let archives = ArchiveState::list(store, identity).await?;
    let Some(ArchiveState { address, until_ms: Some(until_ms), .. }) = archives.first() else {
        return Ok(None);
    };
    if start_ms > *until_ms {
        return Ok(None);
    }

    let option = format!("--archive {}", for_a_shell(address));
    let with_archive = if identity.archives.contains(address) {
        format!("Add {option} to replay those too")
    } else {
        format!(
            "If this database replaces the one that wrote them, replay those first, with {option} --other-outboxes"
        )
    };
    Ok(Some(format!(
        "the table lacks part of this range: messages that were sent until {} are archived. \
         {with_archive}. To replay only the later ones, use --sent-since {}",
        time(*until_ms),
        time(until_ms + 1)
    )))
}

/// The recorded archives that hold part of the range, each with what to tell the operator if the
/// program doesn't find it. One that may be another outbox's counts only for a range with a start.
pub(super) async fn needed_archives(
    selection: &ReplaySelection,
    identity: &Identity,
    store: &Store,
) -> Result<BTreeMap<String, String>, Error> {
    let start_ms = selection.earliest_sent_ms();
    let mut needed = BTreeMap::new();
    for ArchiveState { address, until_ms, .. } in ArchiveState::list(store, identity).await? {
        let Some(until_ms) = until_ms else { continue };
        let is_own = identity.archives.contains(&address);
        if start_ms.map_or(is_own, |start_ms| start_ms <= until_ms) {
            let advice = if is_own {
                "Name that archive, and check that it has its objects"
            } else {
                "If this database replaces the one that wrote them, replay those first: name that archive, and add --other-outboxes"
            };
            let problem = format!(
                "this replay would lack the messages that were sent until {} and archived at \
                 {address}. {advice}. To replay only the later ones, use --sent-since {}",
                time(until_ms),
                time(until_ms + 1)
            );
            needed.insert(address, problem);
        }
    }
    Ok(needed)
}

/// Whether the plan selects any message of the table. It searches only the ids that were drawn
/// before its `sent_until`, so a rename of long ago costs little.
async fn has_row(plan: &ReplayPlan, store: &Store) -> Result<bool, Error> {
    let Some((mut after_id, last_id)) = plan.table_range() else { return Ok(false) };
    let until_ms = plan.selection.messages.sent_until.and_then(Moment::timestamp_ms);
    loop {
        let started = Instant::now();
        let walked = plan.sought().walk(store, (after_id, last_id), 1).await?;
        if walked.is_last || !walked.found.is_empty() {
            return Ok(!walked.found.is_empty());
        }
        after_id = walked.to_id;
        let passed: Vec<Row> = store.guarded(sql!("is_past.sql", after_id, until_ms)).await?;
        if passed[0].get("is_past") {
            return Ok(false);
        }
        tokio::time::sleep(Duration::from_millis(rest_ms(started))).await;
    }
}
