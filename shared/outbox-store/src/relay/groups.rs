//! Finds the message groups that can be claimed.

use macro_rules_attribute::derive;

use crate::error::Error;
use crate::statement::{FromRow, FromRows, sql};
use crate::store::Store;

/// Where to look for groups.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupsFrom {
    /// The destination's logical name.
    pub destination: String,
    /// The group to start at, in order of name. The empty text starts at the first.
    pub group: String,
}

/// A group that was visited.
#[derive(Clone, Debug, PartialEq, Eq, FromRow!)]
pub struct Visited {
    /// The destination's logical name.
    pub destination: String,
    /// The group.
    pub message_group: String,
    /// How many claims in a row of its first message ended without an outcome. `None` if that
    /// message can't be claimed now.
    pub lost_claims: Option<i32>,
}

impl Store {
    /// Visits up to `n_groups` groups of each destination in order of name, and returns which can
    /// be claimed. Another relay may still claim them first. Each group costs about 10
    /// microseconds, however many messages wait in it. Beside many scheduled messages, it may leave
    /// out the groups that have nothing due.
    pub async fn groups(&self, from: &[GroupsFrom], n_groups: u32) -> Result<Vec<Visited>, Error> {
        let destinations: Vec<&str> = from.iter().map(|from| from.destination.as_str()).collect();
        let groups: Vec<&str> = from.iter().map(|from| from.group.as_str()).collect();
        let n_groups = i32::try_from(n_groups).unwrap_or(i32::MAX);
        let [rows] = self.prepared([sql!("groups.sql", destinations, groups, n_groups)]).await?;
        Ok(Vec::from_rows(rows))
    }
}
