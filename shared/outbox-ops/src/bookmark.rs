//! Whether the bookmark hides messages, for `status` and `doctor`. Status counts from the bookmark
//! on, so only the table can show that.

use outbox_runtime::advice::Command;
use outbox_store::{Store, TableCheck};

use crate::advice::drain;
use crate::next_step::NextStep;
use crate::words::messages_in_words;

/// The SQLSTATE class of a value that Postgres can't read.
const DATA_EXCEPTION: &str = "22";

/// Why the bookmark can't be trusted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum BookmarkTrouble {
    /// The table has unfinished messages that it misses.
    Hides { n_messages: u64, first_id: i64 },
    /// Queries that start at it fail.
    Unreadable,
    /// The comparison with the table took too long.
    CheckTimedOut,
    /// The comparison failed with this code.
    CheckFailed(String),
}

impl BookmarkTrouble {
    /// Compares the bookmark with the table. That takes no time unless a bookmark is in use.
    pub(crate) async fn find(store: &Store) -> Option<Self> {
        match store.check_table().await {
            Ok(TableCheck { n_missed, first_missed_id, .. }) => {
                first_missed_id.map(|first_id| Self::Hides { n_messages: n_missed, first_id })
            }
            Err(error) if error.code().starts_with(DATA_EXCEPTION) => Some(Self::Unreadable),
            Err(error) if error.is_cancelled() || error.code() == "timeout" => {
                Some(Self::CheckTimedOut)
            }
            Err(error) => Some(Self::CheckFailed(error.code().to_owned())),
        }
    }

    pub(crate) fn text(&self) -> String {
        match self {
            Self::Hides { n_messages, first_id } => format!(
                "the bookmark hides {} from relays and from the counts of status, starting at id {first_id}",
                messages_in_words(*n_messages)
            ),
            Self::Unreadable => "the bookmark is damaged, so messages may wait unseen".to_owned(),
            Self::CheckTimedOut => {
                "could not check the table in time, so messages may wait unseen".to_owned()
            }
            Self::CheckFailed(code) => {
                format!("could not check the table (error {code}), so messages may wait unseen")
            }
        }
    }

    pub(crate) fn cure(&self, schema: &str) -> NextStep {
        match self {
            Self::Hides { .. } | Self::Unreadable => {
                let words = format!(
                    "a running relay usually repairs this within five minutes. To repair it now, \
                     run `DELETE FROM {schema}.relay_bookmark` as the schema's owner, or"
                );
                NextStep::new(words, drain())
            }
            Self::CheckTimedOut => NextStep::new(
                "end any old transaction, because it slows the check. For exact counts (slow)",
                format!("SELECT * FROM {schema}.backlog"),
            ),
            Self::CheckFailed(_) => NextStep::new(
                "try again. If the error stays, check the login's rights, and repair the schema",
                Command::new("migrate"),
            ),
        }
    }
}
