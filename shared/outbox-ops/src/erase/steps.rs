//! The steps of an erasure in the database: the messages, then the other tables, then the planner's
//! statistics.

use std::collections::HashMap;
use std::time::Instant;

use outbox_runtime::advice::Command;
use outbox_store::statement::{FromRow, Row, sql};
use outbox_store::{Error, HiddenRows, Identity, PlacesInS3, Store};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use uuid::Uuid;

use super::handover::{erasure_rows, finish, uploads};
use super::named::former_body_names;
use super::state::{AfterStep, ErasureState, ErasureStep, Handover, SearchPosition};
use super::{Erase, Erased, body_name};
use crate::archive_state::ArchiveState;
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

/// The next step of an erasure.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ContinueErase {
    /// The request that began it.
    pub erase: Erase,
    /// From the reply to the previous step.
    pub state: ErasureState,
    /// From the same reply.
    pub position: SearchPosition,
}

impl ContinueErase {
    pub(crate) async fn run(&self, store: &Store, actor: &str) -> Result<ErasureStep, VerbError> {
        self.erase.check()?;
        store.check_version().await?;
        self.erase.step(store, actor, self.state.clone(), self.position).await
    }
}

impl Erase {
    pub(crate) async fn start(&self, store: &Store, actor: &str) -> Result<ErasureStep, VerbError> {
        self.check()?;
        store.check_version().await?;
        let state = Box::pin(self.begin(store, actor)).await?;
        self.step(store, actor, state, SearchPosition::Table(BEFORE_FIRST_ID)).await
    }

    async fn step(
        &self,
        store: &Store,
        actor: &str,
        mut state: ErasureState,
        position: SearchPosition,
    ) -> Result<ErasureStep, VerbError> {
        let started = Instant::now();
        let (emptied, next) = match position {
            SearchPosition::Table(after_id) => {
                Box::pin(self.search_table(store, after_id, actor, &mut state)).await?
            }
            SearchPosition::Audit(after_id) => {
                let key = self.key();
                let earlier = sql!("erased_earlier.sql", key, state.operation, after_id);
                let rows: Vec<Row> = store.guarded(earlier).await?;
                let next = rows.first().map(|row| SearchPosition::Audit(row.get("audit_id")));
                (rows.iter().map(|row| (row.get("id"), row.get("message_id"))).collect(), next)
            }
        };

        let mut body_names = Vec::new();
        if !state.erased.bodies.is_empty() {
            let ids: Vec<_> = emptied.iter().map(|&(id, _)| id).collect();
            body_names = former_body_names(store, &ids).await?;
            body_names.extend(emptied.iter().map(|&(id, message_id)| body_name(message_id, id)));
        }

        state.erased.is_finished = next.is_none();
        let next = match next {
            Some(position) => AfterStep::Search { position, wait_ms: rest_ms(started) },
            None => {
                AfterStep::Handover(Box::pin(self.conclude(store, actor, &mut state)).await?.into())
            }
        };
        Ok(ErasureStep { state, body_names, next })
    }

    /// Erases the dispatched and dead messages among these, and returns the ids of those that it
    /// changed. With `unfinished`, its audit row marks the erasure as unfinished, and later
    /// erasures take over what that names.
    pub(super) async fn erase(
        &self,
        store: &Store,
        actor: &str,
        ids: &[i64],
        unfinished: Option<Value>,
        state: &ErasureState,
    ) -> Result<Vec<i64>, Error> {
        let reason = &self.reason;
        let MessageSelection { message_group: group, correlation_id, .. } = &self.selection;
        let record = self.record(state, unfinished.is_some());
        let erase = sql!(
            "erase.sql",
            ids,
            actor,
            reason,
            state.operation,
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

    async fn begin(&self, store: &Store, actor: &str) -> Result<ErasureState, VerbError> {
        let (unfinished, _) = self.unfinished_places(store).await?;
        let mut erased = Erased {
            archives: [self.archives.clone(), unfinished.archives].concat(),
            bodies: [self.bodies.clone(), unfinished.bodies].concat(),
            counted: if self.dry_run { Some(read_cutoff(store).await?) } else { None },
            ..Erased::default()
        };
        erased.add_places(&store.own_past().await?);
        let is_destination_unknown = self.is_destination_unknown(store, &erased).await?;
        let named = Box::pin(self.fix_selection(store, &mut erased)).await?;
        let can_match = named.as_ref().is_none_or(|named| !named.messages.is_empty());
        let mut state =
            ErasureState { erased, is_destination_unknown, operation: Uuid::new_v4(), named };
        // From this audit row on, no replay copies these messages. It also proves an erasure that
        // finds nothing.
        if !self.dry_run && can_match {
            self.erase(store, actor, &[], Some(json!({})), &state).await?;
        }
        if let Some(named) = &mut state.named {
            named.find_replays(store, &mut state.erased).await?;
        }
        Ok(state)
    }

    /// Refuses a mistyped destination. A dry run goes on if an archive may have it.
    async fn is_destination_unknown(
        &self,
        store: &Store,
        erased: &Erased,
    ) -> Result<bool, VerbError> {
        let Some(name) = self.selection.destination.as_deref() else { return Ok(false) };
        if self.is_destination_archived.is_some()
            || knows_destination(store, name).await?
            || store.query::<bool>(sql!("had_destination.sql", name)).await?
        {
            return Ok(false);
        }
        if !self.dry_run || erased.archives.is_empty() {
            return Err(self.unknown_destination());
        }
        Ok(true)
    }

    /// Returns the messages that are empty now, and where to go on.
    async fn search_table(
        &self,
        store: &Store,
        after_id: i64,
        actor: &str,
        state: &mut ErasureState,
    ) -> Result<(Emptied, Option<SearchPosition>), VerbError> {
        let sought = self.sought(state);
        let erased = &mut state.erased;
        let walked = sought.anywhere().walk(store, (after_id, i64::MAX), MOST_IN_A_STEP).await?;
        let (mut found, mut elsewhere): (Vec<_>, Vec<_>) =
            walked.found.into_iter().partition(|row| sought.has_row(row));
        if let Some(named) = &mut state.named {
            let others = named.others_copies(store, &found).await?;
            elsewhere.extend(found.extract_if(.., |row| others.contains(&row.id)));
            let copies = named.unlinked_copies(store, (after_id, walked.to_id), &found).await?;
            erased.left.extend(copies);
        }
        erased.elsewhere += elsewhere.iter().filter(|it| !it.is_erased).count() as u64;
        let next = if walked.is_last {
            // An erasure by id finds its bodies by their names.
            (!erased.bodies.is_empty() && !self.is_by_id()).then_some(SearchPosition::Audit(0))
        } else {
            Some(SearchPosition::Table(walked.to_id))
        };
        Ok((self.erase_messages(store, &found, actor, state).await?, next))
    }

    async fn erase_messages(
        &self,
        store: &Store,
        found: &[Found],
        actor: &str,
        state: &mut ErasureState,
    ) -> Result<Emptied, VerbError> {
        if found.is_empty() {
            return Ok(Vec::new());
        }
        let is_erasable =
            |it: &&Found| it.finished_us.is_some() && !it.is_erased && !self.is_too_late(it);
        let mut erased_ids: Vec<_> = found.iter().filter(is_erasable).map(|it| it.id).collect();
        if !self.dry_run && !erased_ids.is_empty() {
            erased_ids = self.erase(store, actor, &erased_ids, None, state).await?;
        }
        // A purge, a redrive or another erasure may have come in between.
        let ids: Vec<_> = found.iter().map(|it| it.id).collect();
        let rows = erasure_rows(store, &ids).await?;
        let rows: HashMap<_, _> = rows.into_iter().map(|row| (row.id, row)).collect();
        if !self.dry_run {
            store.guarded::<()>(sql!("erase_keys.sql", ids)).await?;
        }

        let (erased, mut emptied) = (&mut state.erased, Vec::new());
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
        actor: &str,
        state: &mut ErasureState,
    ) -> Result<Handover, VerbError> {
        let erased = &mut state.erased;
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

        // Otherwise the program asks, once it has seen the archives.
        if !erased.has_places() {
            let copies = self.possible_copies(store, actor, state, &[]).await?;
            state.erased.left.extend(copies);
        }
        if state.erased.is_complete() && !self.dry_run {
            finish(store, state.operation).await?;
        }
        let archives = ArchiveState::list(store, &identity).await?.into_iter();
        let unused_archives = archives.filter(|it| it.is_unused).map(|it| it.address).collect();
        Ok(Handover { identity, uploads, unused_archives })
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
}

fn old_samples(of: &str) -> String {
    format!("pg_stats keeps its samples of {of} (docs/operating/erasure.md#planner-statistics)")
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
