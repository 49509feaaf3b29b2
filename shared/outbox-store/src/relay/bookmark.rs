//! The bookmark, which keeps queries fast during a long transaction. `sql/schema/bookmark.sql` explains it.

use tokio_postgres::types::Type;

use crate::error::Error;
use crate::store::Store;

impl Store {
    /// Moves the bookmark if many messages are new, or if the caller has claimed many and says `is_stale`. Returns whether it is
    /// still behind. It does nothing while another relay is moving it, in a small outbox, or where the database takes no writes.
    ///
    /// # Errors
    /// See [`Error`]. The bookmark stays valid after any of them.
    #[doc(hidden)]
    pub async fn move_bookmark(&self, is_stale: bool) -> Result<bool, Error> {
        if self.is_small {
            return Ok(false);
        }
        let params = [(&is_stale as _, Type::BOOL)];
        let [prepared] = self.guarded([(include_str!("prepare_bookmark.sql"), &params)]).await?;
        if !prepared[0].get::<_, bool>("is_needed") {
            return Ok(false);
        }
        let [moved] = self.guarded([(include_str!("move_bookmark.sql"), &[])]).await?;
        Ok(moved[0].get("is_behind"))
    }
}
