//! The mark of a deployed purge that waits for one with an archive. `purge/deployed.rs` has the
//! rule.

use macro_rules_attribute::derive;
use outbox_store::statement::{FromRow, sql};
use outbox_store::{Error, Store};

use super::problem::Problem;
use crate::words::age_in_words;

/// How to end the wait, for `status` and for the purge's log.
pub(crate) const ADVICE: &str = "give every purge the same archive. If you have stopped archiving, \
    wait, or set OUTBOX_ARCHIVE=off for the service or for a purge by hand \
    (docs/operating/archive.md#stop-archiving)";

/// A purge without an archive setting has found an archive in the outbox's record.
#[derive(FromRow!)]
pub(crate) struct PurgeWait {
    archive: String,
    pub(crate) waited_seconds: f64,
}

impl PurgeWait {
    pub(crate) async fn find(store: &Store) -> Result<Option<Self>, Error> {
        let mut found: Vec<Self> = store.guarded(sql!("purge_wait.sql")).await?;
        Ok(found.pop())
    }
}

pub(super) async fn note(store: &Store) -> Result<Option<Problem>, Error> {
    let wait = match PurgeWait::find(store).await {
        // A login with hand-picked privileges may lack this view, and still gets its status.
        Err(error) if error.code() == "42501" => None,
        wait => wait?,
    };
    Ok(wait.map(|PurgeWait { archive, waited_seconds }| {
        let text = format!(
            "a purge without an archive setting has waited for {}, because this outbox was \
             archived at {archive}. After three days without a purge that archives, it deletes \
             messages without archiving them",
            age_in_words(waited_seconds.max(1.0))
        );
        Problem::note("purge_waiting", text).advise(ADVICE)
    }))
}
