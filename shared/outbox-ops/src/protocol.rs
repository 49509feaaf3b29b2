//! The one request between the command line, the console and the admin function.
//!
//! A new verb is a variant of [`Request`] and an arm in `Request::run_verb`. Scripts rely on the JSON
//! of the verbs' requests and replies: fields may be added, but never renamed or removed. Requests
//! that only the program sends may change, because it must be of the admin function's release.

use outbox_runtime::advice::Failure;
use outbox_store::{Store, TimeLimits};
use serde::{Deserialize, Serialize};

use crate::activity::ActivityOptions;
use crate::change::Operation;
use crate::change::action::Action;
use crate::change::discard::save::{Save, SaveStep};
use crate::change::progress::Progress;
use crate::commit_order::CommitOrder;
use crate::destinations::{known_destinations, knows_destination};
use crate::doctor::Doctor;
use crate::erase::handover::uploads;
use crate::erase::{BodyOwners, ContinueErase, EndErase, Erase};
use crate::failure::VerbError;
use crate::give_up::GiveUp;
use crate::list::List;
use crate::locks::name_lock;
use crate::migrate::Migrate;
use crate::pause::{Pause, Resume};
use crate::replay::{CancelReplay, ContinueReplay, Replay, Replays};
use crate::reply::Reply;
use crate::selection::criteria::count_ids;
use crate::show::Show;
use crate::status::{StatusOptions, status};
use crate::tail::Followed;
use crate::verify::{Probe, TimerRuns};
use crate::{audit, dead, tail};

/// What an operator asks for. In JSON it is an object whose field `command` names the verb.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "command", rename_all = "snake_case", deny_unknown_fields)]
pub enum Request {
    /// Replies with a [`Status`](crate::Status).
    Status(StatusOptions),
    /// Replies with a [`Diagnosis`](crate::Diagnosis).
    Doctor(Doctor),
    /// Replies with a [`Page`](crate::Page).
    List(Box<List>),
    /// Replies with [`Shown`](crate::Shown).
    Show(Show),
    /// Replies with a `WireMessage` for each message of that `show`. The admin function answers it
    /// with the relay's destinations.
    Wire(Show),
    /// Replies with [`Redriven`](crate::Redriven), or to a dry run with a
    /// [`Preview`](crate::Preview).
    Redrive(Box<Operation>),
    /// Replies with [`Discarded`](crate::Discarded), or to a dry run with a
    /// [`Preview`](crate::Preview).
    Discard(Box<Operation>),
    /// A step of `outbox discard --save`. [`SaveStep`] names the replies.
    Save(Box<Save>),
    /// Replies with [`Replayed`](crate::Replayed), or to a dry run with a
    /// [`ReplayPreview`](crate::ReplayPreview).
    Replay(Box<Replay>),
    /// Replies with [`Replayed`](crate::Replayed).
    ContinueReplay(ContinueReplay),
    /// Replies with [`Replayed`](crate::Replayed).
    CancelReplay(CancelReplay),
    /// Replies with [`Replays`].
    Replays,
    /// Replies with the [`Identity`](outbox_store::Identity), which says whose objects in S3 are this
    /// outbox's.
    Identity {},
    /// Begins an erasure, and replies with an [`ErasureStep`](crate::ErasureStep).
    Erase(Box<Erase>),
    /// Replies with an [`ErasureStep`](crate::ErasureStep).
    ContinueErase(Box<ContinueErase>),
    /// Replies with the ids of the uploads to the archive that may be under way.
    Uploads {},
    /// Replies with [`BodyOwners`].
    BodyOwners {
        /// The row ids in the bodies' names.
        ids: Vec<i64>,
    },
    /// Replies with a list of sentences.
    PossibleCopies(Box<crate::PossibleCopies>),
    /// Replies with `null`.
    EndErase(Box<EndErase>),
    /// Replies with [`GivenUp`](crate::GivenUp).
    GiveUp(Box<GiveUp>),
    /// Replies with [`Paused`](crate::Paused).
    Pause(Pause),
    /// Replies with [`Resumed`](crate::Resumed).
    Resume(Resume),
    /// Replies with [`CommitOrderSet`](crate::CommitOrderSet).
    CommitOrder(CommitOrder),
    /// Replies with a [`MigrateReport`](crate::MigrateReport). The admin function runs it with the
    /// owner's login.
    Migrate(Migrate),
    /// Replies with an [`ActivityReport`](crate::ActivityReport).
    Activity(ActivityOptions),
    /// Replies with [`KnownDestinations`](crate::KnownDestinations).
    Destinations {},
    /// Replies with an [`AuditPage`](crate::AuditPage).
    Audit {
        /// The `next` of the previous page.
        after: Option<i64>,
    },
    /// Like `list`, but it does a limited amount of work, and may end early.
    Search(Box<List>),
    /// Replies with [`DeadLetters`](crate::DeadLetters).
    Dead {
        /// Only this destination.
        destination: Option<String>,
    },
    /// Replies with two lists of ids: the latest messages, and the latest that are pending or dead.
    TailStart,
    /// Replies with the new and the changed messages. Deleted ones are not reported.
    TailPoll {
        /// Messages with a higher id are new.
        after: i64,
        /// Messages to check for changes.
        followed: Vec<Followed>,
    },
    /// Enqueues the probe of `outbox verify`, and replies with the [`Probe`].
    Probe {},
    /// Replies with [`TimerRuns`].
    TimerRuns {
        /// The start of the functions' names.
        stack: String,
    },
    /// Replies with [`SourceNames`](crate::SourceNames). Only an admin function with many outboxes
    /// answers it.
    Sources {
        /// Lets the migration secret run the query if the function's own login can't, as before the
        /// first migration.
        #[serde(default)]
        for_migrate: bool,
        /// Also searches for an outbox that the list has left out.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        for_doctor: bool,
    },
    /// Replies with whether a relay has recorded that destination, or a message has it.
    KnowsDestination {
        /// Its name.
        destination: String,
    },
    /// Replies with the number of ids. If a message got a new id at its commit, its old and its new
    /// id count as one.
    CountIds {
        /// The ids as an operator gave them.
        ids: Vec<i64>,
    },
}

/// What a request does. This decides whether it may be retried, and how long it may take.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// It changes nothing.
    Reads,
    /// It may change messages or destinations.
    Changes,
    /// It may change the schema, which can take minutes.
    Migrates,
}

impl Request {
    /// Checks and runs the request. `actor` is the operator's name, for the audit. A redrive or a
    /// discard stops at the limits, and every other statement has a time limit of its own.
    pub async fn run(
        &self,
        store: &Store,
        actor: &str,
        limits: TimeLimits,
    ) -> Result<Reply, VerbError> {
        let is_read = self.effect() == Effect::Reads;
        let store = if is_read { &store.with_server_timeouts() } else { store };
        let reply = Box::pin(self.run_verb(store, actor, limits)).await;
        let names_lock =
            is_read || matches!(self, Self::Redrive(_) | Self::Discard(_) | Self::GiveUp(_));
        if names_lock { name_lock(store, reply).await } else { reply }
    }

    async fn run_verb(
        &self,
        store: &Store,
        actor: &str,
        limits: TimeLimits,
    ) -> Result<Reply, VerbError> {
        self.prepare(store).await?;
        Ok(match self {
            Self::Status(options) => Reply::new(&status(store, *options).await?),
            Self::Doctor(doctor) => Reply::new(&doctor.run(store).await?),
            Self::List(list) => Reply::new(&list.run(store).await?),
            Self::Show(show) => Reply::new(&show.run(store).await?),
            Self::Redrive(operation) if operation.dry_run => {
                Reply::new(&operation.preview(store, Action::Redrive).await?)
            }
            Self::Redrive(operation) => {
                let reply = Box::pin(operation.redrive(store, actor, limits)).await?;
                Reply::new(&reply).wake_if(reply.redriven > 0)
            }
            Self::Discard(operation) if operation.dry_run => {
                Reply::new(&operation.preview(store, Action::Discard).await?)
            }
            Self::Discard(operation) => {
                let reply = Box::pin(operation.discard(store, actor, limits)).await?;
                // A discarded message may have blocked its group.
                Reply::new(&reply).wake_if(reply.discarded > 0)
            }
            Self::Save(save) => Box::pin(save.run(store, actor, limits)).await?,
            Self::Replay(replay) if replay.dry_run => Reply::new(&replay.preview(store).await?),
            Self::Replay(replay) => Reply::new(&replay.start(store, actor).await?),
            Self::ContinueReplay(step) => {
                let (reply, has_copied) = step.run(store).await?;
                Reply::new(&reply).wake_if(has_copied)
            }
            Self::CancelReplay(cancel) => Reply::new(&cancel.run(store, actor).await?),
            Self::Replays => Reply::new(&Replays::list(store).await?),
            Self::Identity {} => Reply::new(&store.own_past().await?),
            Self::Erase(erase) => Reply::new(&Box::pin(erase.start(store, actor)).await?),
            Self::ContinueErase(step) => Reply::new(&Box::pin(step.run(store, actor)).await?),
            Self::Uploads {} => Reply::new(&uploads(store).await?),
            Self::BodyOwners { ids } => Reply::new(&BodyOwners::of(store, ids).await?),
            Self::PossibleCopies(copies) => Reply::new(&Box::pin(copies.run(store, actor)).await?),
            Self::EndErase(end) => Reply::new(&end.run(store, actor).await?),
            Self::GiveUp(give_up) => Reply::new(&Box::pin(give_up.step(store, actor)).await?),
            Self::Pause(pause) => Reply::new(&pause.run(store, actor).await?),
            Self::Resume(resume) => {
                let reply = resume.run(store, actor).await?;
                Reply::new(&reply).wake_if(reply.resumed)
            }
            Self::CommitOrder(switch) => Reply::new(&switch.run(store, actor).await?),
            Self::Migrate(_) => {
                return Err(VerbError::Usage(
                    "migrate needs the login of the schema's owner".into(),
                ));
            }
            Self::Wire(_) => {
                return Err(VerbError::Usage("wire needs the relay's destinations".into()));
            }
            Self::Sources { .. } => return Err(VerbError::Usage(Failure::no_sources().message)),
            Self::Activity(options) => Reply::new(&options.run(store).await?),
            Self::Destinations {} => {
                store.check_version().await?;
                Reply::new(&known_destinations(store).await?)
            }
            Self::Audit { after } => Reply::new(&audit::page(store, *after).await?),
            Self::Search(list) => Reply::new(&list.search(store).await?),
            Self::Dead { destination } => {
                Reply::new(&dead::count(store, destination.as_deref()).await?)
            }
            Self::TailStart => Reply::new(&tail::start(store).await?),
            Self::TailPoll { after, followed } => {
                Reply::new(&tail::poll(store, *after, followed).await?)
            }
            Self::Probe {} => Reply::new(&Probe::enqueue(store).await?).wake_if(true),
            Self::TimerRuns { stack } => Reply::new(&TimerRuns::of(store, stack).await?),
            Self::KnowsDestination { destination } => {
                Reply::new(&knows_destination(store, destination).await?)
            }
            Self::CountIds { ids } => Reply::new(&count_ids(store, ids).await?),
        })
    }

    /// Most verbs check the outbox themselves, after their arguments.
    async fn prepare(&self, store: &Store) -> Result<(), outbox_store::Error> {
        match self {
            // A copy must first drop its original's places and replays.
            Self::Replay(_)
            | Self::ContinueReplay(_)
            | Self::Erase(_)
            | Self::ContinueErase(_)
            | Self::EndErase(_)
                if self.effect() == Effect::Changes =>
            {
                store.adopt().await
            }
            Self::Uploads {} | Self::BodyOwners { .. } => store.check_version().await,
            Self::TailPoll { .. } | Self::TimerRuns { .. } | Self::KnowsDestination { .. } => {
                store.check_source().await
            }
            _ => Ok(()),
        }
    }

    /// A verb counts as a change, which is the safe choice, unless it is listed here.
    pub fn effect(&self) -> Effect {
        match self {
            Self::Status(_)
            | Self::Doctor(_)
            | Self::List(_)
            | Self::Show(_)
            | Self::Wire(_)
            | Self::Activity(_)
            | Self::Destinations {}
            | Self::Audit { .. }
            | Self::Search(_)
            | Self::Dead { .. }
            | Self::Replays
            | Self::Identity {}
            | Self::Uploads {}
            | Self::BodyOwners { .. }
            | Self::TimerRuns { .. }
            | Self::Sources { .. }
            | Self::TailStart
            | Self::TailPoll { .. }
            | Self::KnowsDestination { .. }
            | Self::CountIds { .. } => Effect::Reads,
            Self::Redrive(operation) | Self::Discard(operation) if operation.dry_run => {
                Effect::Reads
            }
            Self::Save(save) if !matches!(save.step, SaveStep::Delete { .. }) => Effect::Reads,
            Self::Replay(replay) if replay.dry_run => Effect::Reads,
            Self::Erase(erase) if erase.dry_run => Effect::Reads,
            Self::ContinueErase(step) if step.erase.dry_run => Effect::Reads,
            Self::PossibleCopies(copies) if copies.erase.dry_run => Effect::Reads,
            Self::GiveUp(give_up) if give_up.dry_run => Effect::Reads,
            Self::Migrate(migrate) if migrate.check => Effect::Reads,
            Self::Migrate(_) => Effect::Migrates,
            _ => Effect::Changes,
        }
    }

    /// Makes a redrive or a discard do one step from `progress`, and returns which of the two it
    /// is. Its reply has the progress for the next step, unless the work is done. Other requests
    /// have no steps, and stay as they are.
    pub fn step_from(&mut self, progress: &Progress) -> Option<Action> {
        let (action, operation) = match self {
            Self::Redrive(operation) if !operation.dry_run => (Action::Redrive, operation),
            Self::Discard(operation) if !operation.dry_run => (Action::Discard, operation),
            _ => return None,
        };
        operation.progress = Some(progress.clone());
        Some(action)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn read(request: Value) -> serde_json::Result<Request> {
        serde_json::from_value(request)
    }

    #[test]
    fn a_request_is_written_as_it_was_read() {
        for request in [
            json!({"command": "status", "oldest_due_limit": "10m"}),
            json!({"command": "doctor", "as": "consumer"}),
            json!({"command": "redrive", "row_ids": [7, 8], "rate": 50, "reason": "repaired"}),
            json!({"command": "redrive", "pending": true, "tried": true, "to": "orders"}),
            json!({"command": "discard", "dead_before": "2h", "dry_run": true}),
            json!({"command": "list", "destination": "orders"}),
            json!({"command": "migrate", "check": true}),
            json!({"command": "tail_start"}),
        ] {
            assert_eq!(json!(read(request.clone()).unwrap()), request);
        }
    }

    #[test]
    fn an_option_is_read_only_for_the_verbs_that_take_it() {
        for wrong in [
            json!({"command": "status", "pending": true}),
            json!({"command": "pause", "progress": Progress::default()}),
            json!({"command": "discard", "pending": "yes"}),
            json!({"command": "doctor", "as": "owner"}),
            json!({"command": "continue_replay", "id": 1,
                   "archived": {"after": 0, "lines": [], "is_last": true, "is_first": true}}),
        ] {
            assert!(read(wrong.clone()).is_err(), "{wrong}");
        }
    }

    #[test]
    fn group_is_another_name_for_message_group() {
        for verb in ["redrive", "discard", "resume"] {
            let named =
                |name: &str| json!({"command": verb, "destination": "orders", name: "customer-7"});
            assert_eq!(read(named("group")).unwrap(), read(named("message_group")).unwrap());
            let mut both = named("group");
            both["message_group"] = json!("customer-8");
            assert!(read(both).is_err());
        }
    }

    #[test]
    fn a_request_to_erase_cannot_continue_or_end_an_erasure() {
        for field in ["so_far", "state", "archived_ids", "end"] {
            assert!(
                read(json!({"command": "erase", "group": "ada", field: null})).is_err(),
                "{field}"
            );
        }
    }

    #[test]
    fn a_dry_run_is_a_single_read_only_request() {
        for verb in ["redrive", "discard"] {
            let mut dry_run = read(json!({"command": verb, "dry_run": true})).unwrap();
            assert_eq!(dry_run.effect(), Effect::Reads);
            assert_eq!(dry_run.step_from(&Progress::default()), None);

            let mut change = read(json!({"command": verb})).unwrap();
            assert_eq!(change.effect(), Effect::Changes);
            let progress = Progress::default();
            assert_eq!(change.step_from(&progress).map(Action::name), Some(verb));
            assert_eq!(json!(change)["progress"], json!(progress));
        }
    }
}
