//! Erasure: removes the payloads and headers of one group or correlation id from dispatched and dead messages.
//!
//! The request `erase` has the fields of [`Erase`], and the reply is [`Erased`], also to a dry run. The admin function does one short step
//! for each request. The program `outbox` sends the steps, and then erases the copies in S3 with the operator's own credentials. So the
//! console gets one reply, when all of that is done.

use std::time::Instant;

use outbox_store::{BEFORE_FIRST_ID, Found, Sought, Store};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::failure::VerbError;
use crate::walk::{STEP_TIME, rest_ms};

const MOST_IN_A_STEP: usize = 500;

const MOST_WAITING_IDS: usize = 20;

/// Whose messages to erase, and why.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Erase {
    /// Their group. Give this or the correlation id.
    #[serde(alias = "group")]
    pub message_group: Option<String>,
    /// Their correlation id.
    pub correlation_id: Option<String>,
    /// Only this destination.
    pub destination: Option<String>,
    /// Only counts.
    pub dry_run: bool,
    /// Why; it is kept in `outbox.audit`.
    pub reason: String,
    /// Archives to search, besides those of the latest purges.
    pub archives: Vec<String>,
    /// Places of large bodies, besides those that relays have recorded.
    pub bodies: Vec<String>,
    /// Only names the places in S3, and leaves them as they are.
    pub skip_s3: bool,
    /// The reply to the previous step.
    pub so_far: Option<Erased>,
    /// After the last step: ids of archived messages. The reply's `body_names` then has the names from before their redrives.
    pub archived_ids: Vec<i64>,
}

/// What an erasure did, or would do.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_typescript", derive(ts_rs::TS))]
pub struct Erased {
    /// False after a step that is not the last. Send this reply back as `so_far`.
    pub is_finished: bool,
    /// Dispatched and dead messages that lost their payload and headers.
    pub erased: u64,
    /// Those that an earlier erasure had emptied.
    pub erased_before: u64,
    /// Pending messages. They keep their payload, and will be sent.
    pub waiting: u64,
    /// The ids of the first of them.
    pub waiting_ids: Vec<i64>,
    /// Messages of other destinations than the one that was named. They stay as they are.
    pub elsewhere: u64,
    /// The archives, which may hold purged messages.
    pub archives: Vec<String>,
    /// The places of large bodies.
    pub bodies: Vec<String>,
    /// What the program did in those places. It is absent if they were not searched.
    pub in_s3: Option<ErasedInS3>,
    /// For the messages of this step: how the names of their bodies begin, if they have any.
    #[cfg_attr(feature = "_typescript", ts(skip))]
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub body_names: Vec<String>,
    /// Where the next step starts.
    #[cfg_attr(feature = "_typescript", ts(skip))]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    next: Option<Next>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Next {
    operation: Uuid,
    place: SearchPosition,
    wait_ms: u64,
}

/// What is searched, and after which id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum SearchPosition {
    Table(i64),
    /// Earlier erasures may have left bodies behind, whose rows are purged by now.
    Audit(i64),
}

/// What an erasure did in S3.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_typescript", derive(ts_rs::TS))]
pub struct ErasedInS3 {
    /// Lines that were removed from the archives.
    pub archived_messages: u64,
    /// Large bodies that were deleted.
    pub bodies: u64,
    /// What may still hold a copy, each with the cause. At most twenty are listed.
    pub left: Vec<String>,
    /// How many there are in all.
    pub n_left: u64,
}

impl Erased {
    /// Whether it left nothing behind that it knows of.
    pub fn is_complete(&self) -> bool {
        let is_done_in_s3 = match &self.in_s3 {
            Some(in_s3) => in_s3.n_left == 0,
            None => self.archives.is_empty() && self.bodies.is_empty(),
        };
        self.waiting == 0 && is_done_in_s3
    }

    /// How long to wait before the next step, unless this was the last.
    pub fn wait_ms(&self) -> Option<u64> {
        self.next.map(|next| next.wait_ms)
    }
}

/// How the name of a message's large body begins. Its size follows.
pub fn body_name(message_id: Uuid, id: i64) -> String {
    format!("{message_id}-{id}-")
}

impl Erase {
    /// Checks everything that needs no database.
    ///
    /// # Errors
    /// [`VerbError::Usage`] says what is wrong, and never quotes the group or correlation id.
    pub fn check(&self) -> Result<(), VerbError> {
        let problem = match (&self.message_group, &self.correlation_id) {
            (None, None) | (Some(_), Some(_)) => "name either one group or one correlation id",
            (Some(key), _) | (_, Some(key)) if key.is_empty() => {
                "the group or correlation id is empty"
            }
            _ if !self.dry_run && self.reason.trim().is_empty() => {
                "an erasure needs a reason for the audit log, for example \"request 2031\""
            }
            _ => return Ok(()),
        };
        Err(VerbError::Usage(problem.to_owned()))
    }

    pub(crate) async fn step(&self, store: &Store, actor: &str) -> Result<Erased, VerbError> {
        self.check()?;
        let mut erased = match &self.so_far {
            Some(so_far) => so_far.clone(),
            None => self.begin(store, actor).await?,
        };
        erased.body_names.clear();
        let Some(Next { operation, place, .. }) = erased.next else {
            erased.body_names = former_body_names(store, &self.archived_ids).await?;
            return Ok(erased);
        };
        let started = Instant::now();
        let (emptied, next) = match place {
            SearchPosition::Table(after_id) => {
                self.search_table(store, after_id, (operation, actor), &mut erased).await?
            }
            SearchPosition::Audit(after_id) => store
                .erased_earlier(self.sought(), operation, after_id)
                .await?
                .map(|(audit_id, emptied)| (emptied, Some(SearchPosition::Audit(audit_id))))
                .unwrap_or_default(),
        };
        if !erased.bodies.is_empty() {
            let ids: Vec<_> = emptied.iter().map(|&(_, id)| id).collect();
            erased.body_names = former_body_names(store, &ids).await?;
            erased
                .body_names
                .extend(emptied.iter().map(|&(message_id, id)| body_name(message_id, id)));
        }
        erased.next = next.map(|place| Next { operation, place, wait_ms: rest_ms(started) });
        erased.is_finished = erased.next.is_none();
        Ok(erased)
    }

    /// Returns the messages that are empty now, and where to go on.
    async fn search_table(
        &self,
        store: &Store,
        after_id: i64,
        (operation, actor): (Uuid, &str),
        erased: &mut Erased,
    ) -> Result<(Vec<(Uuid, i64)>, Option<SearchPosition>), VerbError> {
        let anywhere = Sought { destination: None, ..self.sought() };
        let walked =
            store.walk_table(anywhere, (after_id, i64::MAX), MOST_IN_A_STEP, STEP_TIME).await?;
        let is_here =
            |it: &Found| self.destination.as_ref().is_none_or(|name| *name == it.destination);
        let (found, elsewhere): (Vec<_>, Vec<_>) = walked.found.into_iter().partition(is_here);
        erased.elsewhere += elsewhere.iter().filter(|it| !it.is_erased).count() as u64;

        let is_erasable = |message: &&Found| !message.is_pending && !message.is_erased;
        let mut ids: Vec<_> = found.iter().filter(is_erasable).map(|it| it.id).collect();
        if !self.dry_run && !ids.is_empty() {
            ids = store.erase(&ids, self.sought(), operation, actor, &self.reason).await?;
        }
        let next = if walked.is_last {
            (!erased.bodies.is_empty() && !self.dry_run).then_some(SearchPosition::Audit(0))
        } else {
            Some(SearchPosition::Table(walked.to_id))
        };
        Ok((erased.count(&found, &ids), next))
    }

    fn sought(&self) -> Sought<'_> {
        Sought {
            destination: self.destination.as_deref(),
            message_group: self.message_group.as_deref(),
            correlation_id: self.correlation_id.as_deref(),
            ..Sought::default()
        }
    }

    async fn begin(&self, store: &Store, actor: &str) -> Result<Erased, VerbError> {
        store.check_version().await?;
        let operation = Uuid::new_v4();
        // From this audit row on, no replay copies these messages. It also proves an erasure that finds nothing.
        if !self.dry_run {
            store.erase(&[], self.sought(), operation, actor, &self.reason).await?;
        }
        let recorded = store.places_in_s3().await?;
        let together = |given: &[String], recorded: Vec<String>| {
            let mut places = [given.to_vec(), recorded].concat();
            places.sort();
            places.dedup();
            places
        };
        Ok(Erased {
            archives: together(&self.archives, recorded.archives),
            bodies: together(&self.bodies, recorded.bodies),
            next: Some(Next {
                operation,
                place: SearchPosition::Table(BEFORE_FIRST_ID),
                wait_ms: 0,
            }),
            ..Erased::default()
        })
    }
}

/// A redrive with a new message id leaves the body under its old name.
async fn former_body_names(store: &Store, ids: &[i64]) -> Result<Vec<String>, VerbError> {
    if ids.is_empty() {
        return Ok(Vec::new());
    }
    let former = store.former_ids(ids).await?;
    Ok(former.into_iter().map(|(message_id, id)| body_name(message_id, id)).collect())
}

impl Erased {
    /// Returns the messages that are empty now. One that was redriven just before its erasure counts as waiting.
    fn count(&mut self, found: &[Found], erased_ids: &[i64]) -> Vec<(Uuid, i64)> {
        let mut emptied = Vec::new();
        for message in found {
            if erased_ids.contains(&message.id) {
                self.erased += 1;
                emptied.push((message.message_id, message.id));
            } else if message.is_erased {
                self.erased_before += 1;
                emptied.push((message.message_id, message.id));
            } else {
                self.waiting += 1;
                if self.waiting_ids.len() < MOST_WAITING_IDS {
                    self.waiting_ids.push(message.id);
                }
            }
        }
        emptied
    }
}
