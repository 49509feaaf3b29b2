//! Whether any message is unfinished: the cheap query of an idle relay.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio_postgres::Row;

use super::bookmark::Bookmark;
use super::poll::{PollWay, Polled, UNFINISHED};
use super::targets::RefusedTarget;
use crate::error::Error;
use crate::statement::{milliseconds, sql};
use crate::store::Store;

/// What a relay can expect if nothing more is enqueued.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outlook {
    /// No message is unfinished, and no bookmark is in use or wanted.
    Idle,
    /// The same, except for messages that are scheduled for over three seconds from now.
    Later,
    /// Only a scan can tell.
    MayHaveWork,
}

impl Store {
    /// Returns whether a relay has nothing to do: the table has no unfinished message, and no
    /// bookmark is in use or wanted.
    ///
    /// # Errors
    /// It fails on a read-only database.
    pub async fn is_idle(&self) -> Result<bool, Error> {
        let without_targets = Self { own_targets: Arc::default(), ..self.clone() };
        Ok(without_targets.outlook().await?.0 == Outlook::Idle)
    }

    /// Like [`Store::is_idle`], but it also recognises an outbox whose messages are all for later,
    /// and returns the destinations that refuse the relay.
    pub async fn outlook(&self) -> Result<(Outlook, Vec<RefusedTarget>), Error> {
        let Polled { checked: rows, refused, .. } =
            self.poll(None, &UNFINISHED, PollWay::Prepared).await?;
        self.note_row_security(&rows);
        Ok((Outlook::of(&rows), refused))
    }

    /// Like [`Store::is_idle`], for one of many outboxes on a connection. It also checks the
    /// version, and waits only briefly for a lock. An outbox that hides its messages or refuses the
    /// relay is not idle, because a run must report that.
    pub async fn is_idle_source(&self) -> Result<bool, Error> {
        self.adopt().await?;
        match self.poll(None, &UNFINISHED, PollWay::Briefly).await {
            Ok(Polled { checked: rows, refused, .. }) => {
                let has_no_bookmark = Bookmark::of(&rows) == Bookmark::Unneeded;
                self.has_no_bookmark.store(has_no_bookmark, Ordering::Relaxed);
                self.note_row_security(&rows);
                let is_idle = Outlook::of(&rows) == Outlook::Idle && refused.is_empty();
                Ok(is_idle && self.hidden_messages().await?.is_none())
            }
            Err(error) if error.is_cancelled() => Ok(false), // A run must start the bookmark.
            Err(error) => Err(error),
        }
    }

    /// After [`Store::is_idle_source`], returns whether another relay with that lease is waiting
    /// for a slow target. It returns false while the bookmark is needed, because the query would be
    /// slow.
    pub async fn has_slow_claim(&self, lease: Duration) -> Result<bool, Error> {
        if !self.has_no_bookmark.load(Ordering::Relaxed) {
            return Ok(false);
        }
        self.guarded(sql!("slow_claim.sql", milliseconds(lease))).await
    }
}

impl Outlook {
    fn of(rows: &[Row]) -> Self {
        match (Bookmark::of(rows), rows[0].get("any_unfinished"), rows[0].get("any_due_soon")) {
            (Bookmark::Unneeded, Some(false), _) => Self::Idle,
            (Bookmark::Unneeded, _, Some(false)) => Self::Later,
            _ => Self::MayHaveWork,
        }
    }
}
