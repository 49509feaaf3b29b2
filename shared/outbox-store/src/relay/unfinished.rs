//! Whether any message is unfinished: the cheap query of an idle relay.

use tokio_postgres::Row;
use tokio_postgres::types::Type;

use super::bookmark::Bookmark;
use crate::connection::Param;
use crate::error::Error;
use crate::store::Store;

const UNFINISHED: &str = include_str!("unfinished.sql");
const ONLY_IF_QUICK: &[Param<'_>] = &[(&false, Type::BOOL)];

impl Store {
    /// Returns whether the table has any message that is neither dispatched nor dead. It is slow during a long transaction.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn has_unfinished(&self) -> Result<bool, Error> {
        let [rows] = self.guarded([(UNFINISHED, &[(&true, Type::BOOL)])]).await?;
        Ok(rows[0].get("any_unfinished"))
    }

    /// Returns whether a relay has nothing to do: the table has no unfinished message, and no bookmark is in use or wanted.
    ///
    /// # Errors
    /// See [`Error`].
    #[doc(hidden)]
    pub async fn is_idle(&self) -> Result<bool, Error> {
        let [rows] = self.kept([(UNFINISHED, ONLY_IF_QUICK)]).await?;
        Ok(is_idle(&rows))
    }

    /// Like [`Store::is_idle`], for one of many outboxes on a connection. It also checks the version, and waits only briefly for a lock.
    ///
    /// # Errors
    /// See [`Store::check_version`].
    #[doc(hidden)]
    pub async fn is_idle_source(&self) -> Result<bool, Error> {
        self.check_version().await?;
        let short_limits = (include_str!("short_limits.sql"), &[][..]);
        match self.guarded([short_limits, (UNFINISHED, ONLY_IF_QUICK)]).await {
            Ok([_, rows]) => Ok(is_idle(&rows)),
            Err(error) if error.is_cancelled() => Ok(false), // A run must start the bookmark.
            Err(error) => Err(error),
        }
    }
}

fn is_idle(rows: &[Row]) -> bool {
    let any_unfinished: Option<bool> = rows[0].get("any_unfinished");
    any_unfinished == Some(false) && Bookmark::of(rows) == Bookmark::Unneeded
}
