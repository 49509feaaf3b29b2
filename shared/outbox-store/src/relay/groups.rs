//! Finds the message groups that can be claimed.

use std::collections::HashMap;

use macro_rules_attribute::derive;
use tokio_postgres::Row;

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

/// The result of visiting some of a destination's groups.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct GroupPage {
    /// How many groups were visited.
    pub n_visited: u32,
    /// The last of them by name.
    pub last_group: String,
    /// Those that can be claimed, each with its [`Visited::lost_claims`].
    pub free: Vec<(String, i32)>,
    /// The free groups whose first message has failed before, starting with the one that has been
    /// due for longest.
    pub retrying: Vec<String>,
}

/// The pages by destination. A destination without groups has none.
pub type GroupPages = HashMap<String, GroupPage>;

#[derive(FromRow!)]
struct PageRow {
    destination: String,
    message_group: String,
    lost_claims: Option<i32>,
    retry_at: Option<f64>,
    n_visited: Option<i32>,
}

impl Store {
    /// Visits up to `n_groups` groups of each destination in order of name, and returns which can
    /// be claimed. Another relay may still claim them first. Each group costs about 10
    /// microseconds, however many messages wait in it. Beside many scheduled messages or held
    /// groups, it may leave out the groups that are held or have nothing due.
    pub async fn groups(&self, from: &[GroupsFrom], n_groups: u32) -> Result<Vec<Visited>, Error> {
        Ok(Vec::from_rows(self.visit_groups(from, n_groups, true).await?))
    }

    /// Like [`Store::groups`], but only counts the blocked groups. A relay searches several times a
    /// second, so their names would add up to gigabytes a day.
    pub async fn free_groups(
        &self,
        from: &[GroupsFrom],
        n_groups: u32,
    ) -> Result<GroupPages, Error> {
        let mut rows = Vec::<PageRow>::from_rows(self.visit_groups(from, n_groups, false).await?);
        rows.sort_by(|a, b| a.retry_at.unwrap_or(0.0).total_cmp(&b.retry_at.unwrap_or(0.0)));
        let mut pages = GroupPages::new();
        for PageRow { destination, message_group, lost_claims, retry_at, n_visited } in rows {
            let page = pages.entry(destination).or_default();
            if let Some(n_visited) = n_visited {
                page.n_visited = n_visited.unsigned_abs();
                page.last_group.clone_from(&message_group);
            }
            if retry_at.is_some() {
                page.retrying.push(message_group.clone());
            }
            page.free.extend(lost_claims.map(|lost| (message_group, lost)));
        }
        Ok(pages)
    }

    /// Returns the destination and name of some free groups that have a new message. Its cost
    /// doesn't depend on the number of groups.
    pub async fn newest_groups(
        &self,
        destinations: &[String],
    ) -> Result<Vec<(String, String)>, Error> {
        let [rows] = self.prepared([sql!("newest_groups.sql", destinations)]).await?;
        Ok(Vec::from_rows(rows))
    }

    async fn visit_groups(
        &self,
        from: &[GroupsFrom],
        n_groups: u32,
        with_blocked: bool,
    ) -> Result<Vec<Row>, Error> {
        let destinations: Vec<&str> = from.iter().map(|from| from.destination.as_str()).collect();
        let groups: Vec<&str> = from.iter().map(|from| from.group.as_str()).collect();
        let n_groups = i32::try_from(n_groups).unwrap_or(i32::MAX);
        let [rows] = self
            .prepared([sql!("groups.sql", destinations, groups, n_groups, with_blocked)])
            .await?;
        Ok(rows)
    }
}
