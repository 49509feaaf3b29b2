//! The steps of an erasure in the database: the messages, then the other tables, then the planner's
//! statistics.

use std::collections::HashMap;
use std::time::Instant;

use outbox_runtime::advice::Command;
use outbox_store::statement::{FromRow, Row, sql};
use outbox_store::{Error, HiddenRows, Identity, PlacesInS3, Store};
use serde_json::json;
use uuid::Uuid;

use super::{
    Erase, Erased, ErasureEnd, ErasureRow, Handover, NextSearch, SearchPosition, body_name,
};
use crate::destinations::knows_destination;
use crate::failure::VerbError;
use crate::limits::BEFORE_FIRST_ID;
use crate::repairs::hidden_rows;
use crate::selection::MessageSelection;
use crate::selection::cutoff::read_cutoff;
use crate::selection::walk::{Found, rest_ms};

const MOST_IN_A_STEP: usize = 500;

/// They go into a suggested command, which must stay short enough to copy.
const MOST_WAITING_IDS: usize = 20;

const NOT_COUNTED: &str = "messages that were sent or died after the count: erase again";

/// Messages by row id and message id, which name their bodies.
type Emptied = Vec<(i64, Uuid)>;

/// One run of an erasure, as its audit rows name it.
#[derive(Clone, Copy)]
struct Erasure<'a> {
    operation: Uuid,
    actor: &'a str,
}

impl Erase {
    pub(crate) async fn step(&self, store: &Store, actor: &str) -> Result<Erased, VerbError> {
        self.check()?;
        store.check_version().await?;

        let mut erased = match &self.so_far {
            Some(so_far) => so_far.clone(),
            None => Box::pin(self.begin(store, actor)).await?,
        };
        erased.body_names.clear();
        let Some(NextSearch { operation, place, .. }) = erased.next else {
            self.answer_the_program(store, actor, &mut erased).await?;
            return Ok(erased);
        };

        let erasure = Erasure { operation, actor };
        let started = Instant::now();
        let (emptied, next) = match place {
            SearchPosition::Table(after_id) => {
                Box::pin(self.search_table(store, after_id, erasure, &mut erased)).await?
            }
            SearchPosition::Audit(after_id) => {
                let key = self.key();
                let earlier = sql!("erased_earlier.sql", key, operation, after_id);
                let rows: Vec<Row> = store.guarded(earlier).await?;
                let next = rows.first().map(|row| SearchPosition::Audit(row.get("audit_id")));
                (rows.iter().map(|row| (row.get("id"), row.get("message_id"))).collect(), next)
            }
        };

        if !erased.bodies.is_empty() {
            let ids: Vec<_> = emptied.iter().map(|&(id, _)| id).collect();
            erased.body_names = former_body_names(store, &ids).await?;
            erased
                .body_names
                .extend(emptied.iter().map(|&(id, message_id)| body_name(message_id, id)));
        }

        erased.next = next.map(|place| NextSearch { operation, place, wait_ms: rest_ms(started) });
        erased.is_finished = erased.next.is_none();
        if erased.is_finished {
            self.conclude(store, operation, &mut erased).await?;
        }
        Ok(erased)
    }

    /// Erases the dispatched and dead messages among these, and returns the ids of those that it
    /// changed. With `unfinished`, its audit row marks the erasure as unfinished, and later
    /// erasures search those places too.
    async fn erase(
        &self,
        store: &Store,
        Erasure { operation, actor }: Erasure<'_>,
        ids: &[i64],
        unfinished: Option<&PlacesInS3>,
        so_far: &Erased,
    ) -> Result<Vec<i64>, Error> {
        let reason = &self.reason;
        let MessageSelection { message_group: group, correlation_id, .. } = &self.selection;
        let record = self.record(so_far, unfinished.is_some());
        let unfinished = unfinished.map(|places| json!(places));
        let erase = sql!(
            "erase.sql",
            ids,
            actor,
            reason,
            operation,
            record,
            group,
            correlation_id,
            unfinished
        );
        store.guarded(erase).await
    }

    /// Where unfinished erasures have left copies: all those places, and the confirmed ones.
    async fn unfinished_places(&self, store: &Store) -> Result<(PlacesInS3, PlacesInS3), Error> {
        let rows: Vec<Row> = store.guarded(sql!("unfinished_places.sql", self.key())).await?;
        let (mut all, mut confirmed) = (PlacesInS3::default(), PlacesInS3::default());
        for row in &rows {
            let places = PlacesInS3::from_row(row);
            if row.get("is_confirmed") {
                confirmed.extend(places.clone());
            }
            all.extend(places);
        }
        Ok((all, confirmed))
    }

    async fn begin(&self, store: &Store, actor: &str) -> Result<Erased, VerbError> {
        let operation = Uuid::new_v4();
        let (unfinished, _) = self.unfinished_places(store).await?;
        let mut erased = Erased {
            archives: [self.archives.clone(), unfinished.archives].concat(),
            bodies: [self.bodies.clone(), unfinished.bodies].concat(),
            counted: if self.dry_run { Some(read_cutoff(store).await?) } else { None },
            next: Some(NextSearch {
                operation,
                place: SearchPosition::Table(BEFORE_FIRST_ID),
                wait_ms: 0,
            }),
            ..Erased::default()
        };
        erased.add_places(&store.own_past().await?);
        self.check_destination(store, &mut erased).await?;
        let can_match = Box::pin(self.fix_selection(store, &mut erased)).await?;
        // From this audit row on, no replay copies these messages. It also proves an erasure that
        // finds nothing.
        if !self.dry_run && can_match {
            let (erasure, no_places) = (Erasure { operation, actor }, PlacesInS3::default());
            self.erase(store, erasure, &[], Some(&no_places), &erased).await?;
        }
        if let Some(mut named) = erased.named.take() {
            named.find_replays(store, &mut erased).await?;
            erased.named = Some(named);
        }
        Ok(erased)
    }

    /// Refuses a mistyped destination. A dry run goes on if an archive may have it.
    async fn check_destination(&self, store: &Store, erased: &mut Erased) -> Result<(), VerbError> {
        let Some(name) = self.selection.destination.as_deref() else { return Ok(()) };
        if self.is_destination_archived.is_some()
            || knows_destination(store, name).await?
            || store.query::<bool>(sql!("had_destination.sql", name)).await?
        {
            return Ok(());
        }
        if !self.dry_run || erased.archives.is_empty() {
            return Err(self.unknown_destination());
        }
        erased.is_destination_unknown = true;
        Ok(())
    }

    /// Returns the messages that are empty now, and where to go on.
    async fn search_table(
        &self,
        store: &Store,
        after_id: i64,
        erasure: Erasure<'_>,
        erased: &mut Erased,
    ) -> Result<(Emptied, Option<SearchPosition>), VerbError> {
        let sought = self.sought(erased);
        let walked = sought.anywhere().walk(store, (after_id, i64::MAX), MOST_IN_A_STEP).await?;
        let (found, elsewhere): (Vec<_>, Vec<_>) =
            walked.found.into_iter().partition(|row| sought.has_row(row));
        erased.elsewhere += elsewhere.iter().filter(|it| !it.is_erased).count() as u64;
        if let Some(named) = &mut erased.named {
            let copies = named.unlinked_copies(store, (after_id, walked.to_id), &found).await?;
            erased.left.extend(copies);
        }
        let next = if walked.is_last {
            // An erasure by id finds its bodies by their names.
            (!erased.bodies.is_empty() && !self.is_by_id()).then_some(SearchPosition::Audit(0))
        } else {
            Some(SearchPosition::Table(walked.to_id))
        };
        Ok((self.erase_messages(store, &found, erasure, erased).await?, next))
    }

    async fn erase_messages(
        &self,
        store: &Store,
        found: &[Found],
        erasure: Erasure<'_>,
        erased: &mut Erased,
    ) -> Result<Emptied, VerbError> {
        if found.is_empty() {
            return Ok(Vec::new());
        }
        let is_erasable =
            |it: &&Found| it.finished_us.is_some() && !it.is_erased && !self.is_too_late(it);
        let mut erased_ids: Vec<_> = found.iter().filter(is_erasable).map(|it| it.id).collect();
        if !self.dry_run && !erased_ids.is_empty() {
            erased_ids = self.erase(store, erasure, &erased_ids, None, erased).await?;
        }
        // A purge, a redrive or another erasure may have come in between.
        let ids: Vec<_> = found.iter().map(|it| it.id).collect();
        let rows = erasure_rows(store, &ids).await?;
        let rows: HashMap<_, _> = rows.into_iter().map(|row| (row.id, row)).collect();
        if !self.dry_run {
            store.guarded::<()>(sql!("erase_keys.sql", ids)).await?;
        }

        let mut emptied = Vec::new();
        for message in found {
            let row = rows.get(&message.id);
            match row {
                _ if erased_ids.contains(&message.id) => erased.erased += 1,
                Some(row) if row.is_erased => erased.erased_before += 1,
                Some(_) if self.is_too_late(message) => {
                    if !erased.left.iter().any(|it| it == NOT_COUNTED) {
                        erased.left.push(NOT_COUNTED.to_owned());
                    }
                    continue;
                }
                Some(_) => {
                    erased.add_waiting(message.id);
                    continue;
                }
                None => {}
            }
            emptied.push((message.id, message.message_id));
            if row.is_some_and(|row| row.holds_group) {
                let (id, discard) =
                    (message.id, Command::new("discard").arg(message.id).because("erased"));
                erased.left.push(format!(
                    "dead message {id} holds its group, so it keeps the group's name: {discard}"
                ));
            }
        }
        Ok(emptied)
    }

    /// Whether it is sent or dead now, but wasn't when the operator's count began.
    fn is_too_late(&self, message: &Found) -> bool {
        self.counted.zip(message.finished_us).is_some_and(|(cutoff, finished_us)| {
            finished_us > cutoff.at_us() || Some(message.id) > cutoff.last_id()
        })
    }

    /// Cleans the other tables and the statistics, and hands over to the program.
    async fn conclude(
        &self,
        store: &Store,
        operation: Uuid,
        erased: &mut Erased,
    ) -> Result<(), VerbError> {
        // This comes first, so that a replay that ends meanwhile is either named or cleaned.
        erased.left.extend(self.obstacles(store).await?);
        if !self.dry_run {
            let key = self.whole_key();
            if key.is_some() {
                store.guarded::<()>(sql!("erase_mentions.sql", key)).await?;
            }
            let tables: Vec<String> = store.guarded(sql!("erase_samples.sql", key)).await?;
            erased.left.extend(tables.iter().map(|it| old_samples(it)));
        }

        // A purge or a relay may have begun to use another place since the first step.
        let uploads = uploads(store).await?;
        let mut identity = store.own_past().await?;
        erased.add_places(&identity);
        let (_, named_earlier) = self.unfinished_places(store).await?;
        identity.confirmed.extend(named_earlier);

        // An outbox from before 0.3 may have archives that no row records. A copy has a known age,
        // and its original's purges don't count.
        if erased.archives.is_empty()
            && identity.created_ms.is_none()
            && store.query::<Row>(sql!("../purge/purge_history.sql")).await?.get("has_archived")
        {
            erased.left.push(
                "a purge has used an archive that is not recorded: name it with --archive"
                    .to_owned(),
            );
        }

        erased.handover =
            Some(Box::new(Handover { operation, identity, uploads, rows: Vec::new() }));
        if erased.is_complete() && !self.dry_run {
            finish(store, operation).await?;
        }
        Ok(())
    }

    /// What the erasure can't search or change in the database.
    async fn obstacles(&self, store: &Store) -> Result<Vec<String>, VerbError> {
        let (replay_ids, columns): (Vec<i64>, Vec<String>) =
            store.guarded(sql!("erasure_obstacles.sql", self.whole_key(), store.schema())).await?;
        let replays = replay_ids.iter().map(|id| {
            let cancel = Command::new("replay").option("cancel", id).because("erasure");
            format!("replay {id} names this group or correlation id. Let it finish, or cancel it: {cancel}")
        });
        let samples = columns.iter().map(|name| old_samples(&format!("the column {name}")));
        let hidden = store.hidden_rows().await?;
        let matters = |it: &&HiddenRows| {
            (it.is_login || it.is_owner) && matches!(&*it.table, "message" | "audit")
        };
        let hidden = hidden_rows(&hidden.iter().filter(matters).collect::<Vec<_>>());
        let hidden = hidden.map(|(text, cure)| format!("{text}. As the owner, run: {cure}"));
        Ok(replays.chain(samples).chain(hidden).collect())
    }

    /// Serves the program's requests after the last step.
    async fn answer_the_program(
        &self,
        store: &Store,
        actor: &str,
        erased: &mut Erased,
    ) -> Result<(), VerbError> {
        erased.body_names = former_body_names(store, &self.archived_ids).await?;
        let Some(operation) = erased.handover.as_ref().map(|it| it.operation) else {
            return Ok(());
        };
        match self.end.as_ref().filter(|_| !self.dry_run) {
            Some(ErasureEnd::Complete) => finish(store, operation).await?,
            // A record without its ids would make status advise a wider erasure.
            Some(ErasureEnd::LeftAt(_))
                if erased.named.as_ref().is_some_and(|it| it.messages.is_empty()) => {}
            Some(ErasureEnd::LeftAt(places)) => {
                self.erase(store, Erasure { operation, actor }, &[], Some(places), erased).await?;
            }
            None => {
                let rows = erasure_rows(store, &self.archived_ids).await?;
                let uploads = uploads(store).await?;
                if let Some(handover) = &mut erased.handover {
                    handover.rows = rows;
                    handover.uploads.retain(|id| uploads.contains(id));
                }
            }
        }
        Ok(())
    }
}

/// The messages among these that still exist.
pub(super) async fn erasure_rows(store: &Store, ids: &[i64]) -> Result<Vec<ErasureRow>, Error> {
    store.guarded(sql!("erasure_rows.sql", ids)).await
}

/// The purges' uploads that may be under way. See `purge/upload.rs`.
async fn uploads(store: &Store) -> Result<Vec<Uuid>, Error> {
    store.guarded(sql!("uploads.sql")).await
}

/// Records that the erasure has left nothing behind.
async fn finish(store: &Store, operation: Uuid) -> Result<(), Error> {
    store.guarded(sql!("finish_erasure.sql", operation)).await
}

fn old_samples(of: &str) -> String {
    format!("pg_stats keeps its samples of {of} (docs/operating/erasure.md#planner-statistics)")
}

/// A redrive with a new message id leaves the body under its old name.
pub(super) async fn former_body_names(
    store: &Store,
    ids: &[i64],
) -> Result<Vec<String>, VerbError> {
    if ids.is_empty() {
        return Ok(Vec::new());
    }
    let former: Emptied = store.guarded(sql!("former_ids.sql", ids)).await?;
    Ok(former.into_iter().map(|(id, message_id)| body_name(message_id, id)).collect())
}

impl Erased {
    fn add_waiting(&mut self, id: i64) {
        self.waiting += 1;
        if self.waiting_ids.len() < MOST_WAITING_IDS {
            self.waiting_ids.push(id);
        }
    }

    fn add_places(&mut self, identity: &Identity) {
        for (places, own, unsure) in [
            (&mut self.archives, &identity.archives, &identity.unsure_archives),
            (&mut self.bodies, &identity.bodies, &identity.unsure_bodies),
        ] {
            places.extend(own.iter().chain(unsure).cloned());
            places.sort();
            places.dedup();
        }
    }
}
