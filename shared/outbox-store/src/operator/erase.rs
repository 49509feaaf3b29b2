//! Erasure: the calls of `sql/schema/erase.sql`, and what an erasure reads.

pub(crate) mod upload;

use macro_rules_attribute::derive;
use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio_postgres::Row;
use uuid::Uuid;

use crate::error::Error;
use crate::operator::walk::Sought;
use crate::statement::{FromRow, sql};
use crate::store::Store;

/// One run of an erasure, as its audit rows describe it.
#[derive(Clone, Copy, Debug)]
#[expect(missing_docs, reason = "erase.sql describes them")]
pub struct Erasure<'a> {
    pub sought: Sought<'a>,
    pub operation: Uuid,
    pub actor: &'a str,
    pub reason: &'a str,
}

/// Places in S3, each as `s3://BUCKET/PREFIX`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, FromRow!)]
#[serde(default)]
pub struct PlacesInS3 {
    /// Archives.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub archives: Vec<String>,
    /// Places of large bodies.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub bodies: Vec<String>,
}

impl PlacesInS3 {
    /// Adds those places.
    pub fn extend(&mut self, more: Self) {
        self.archives.extend(more.archives);
        self.bodies.extend(more.bodies);
    }
}

/// A message that is still in the table.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, FromRow!)]
#[expect(missing_docs, reason = "the columns of erasure_rows.sql")]
pub struct ErasureRow {
    pub id: i64,
    pub message_id: Uuid,
    pub destination: String,
    pub is_erased: bool,
    pub holds_group: bool,
}

/// An erasure that stopped half-way, left something, or is still running.
#[derive(Clone, Debug, FromRow!)]
#[expect(missing_docs, reason = "the columns of unfinished_erasures.sql")]
pub struct UnfinishedErasure {
    pub id: i64,
    pub is_group: bool,
    pub destination: Option<String>,
    pub actor: String,
    pub reason: String,
    pub idle_seconds: f64,
}

#[doc(hidden)]
impl Store {
    /// Erases the dispatched and dead messages among these, and returns the ids of those that it changed. With `unfinished`, its audit
    /// row marks the erasure as unfinished, and later erasures search those places too.
    pub async fn erase_batch(
        &self,
        ids: &[i64],
        erasure: Erasure<'_>,
        unfinished: Option<&PlacesInS3>,
    ) -> Result<Vec<i64>, Error> {
        let Erasure { sought, operation, actor, reason } = erasure;
        let unfinished = unfinished.map(|places| json!(places));
        self.guarded(sql!(
            "erase/erase.sql",
            ids,
            actor,
            reason,
            operation,
            sought.destination,
            sought.message_group,
            sought.correlation_id,
            unfinished
        ))
        .await
    }

    /// Removes the group, correlation id and trace context of the erased messages among these.
    pub async fn erase_keys(&self, ids: &[i64]) -> Result<(), Error> {
        self.guarded(sql!("erase/erase_keys.sql", ids)).await
    }

    /// Removes an erased group or correlation id from the other tables.
    pub async fn erase_mentions(&self, key: &str) -> Result<(), Error> {
        self.guarded(sql!("erase/erase_mentions.sql", key)).await
    }

    /// Replaces the planner's samples. Returns each table that keeps its old ones, with the cause.
    pub async fn erase_samples(&self, key: &str) -> Result<Vec<String>, Error> {
        self.guarded(sql!("erase/erase_samples.sql", key)).await
    }

    /// The unfinished replays that select this group or correlation id, and the columns whose old samples can't be replaced.
    pub async fn erasure_obstacles(&self, key: &str) -> Result<(Vec<i64>, Vec<String>), Error> {
        self.guarded(sql!("erase/erasure_obstacles.sql", key, self.schema())).await
    }

    /// The messages among these that still exist.
    pub async fn erasure_rows(&self, ids: &[i64]) -> Result<Vec<ErasureRow>, Error> {
        self.guarded(sql!("erase/erasure_rows.sql", ids)).await
    }

    /// The next batch that an earlier erasure of this group or correlation id emptied. Returns its
    /// audit row's id, and each message's message id and row id.
    pub async fn erased_earlier(
        &self,
        sought: Sought<'_>,
        operation: Uuid,
        after_audit_id: i64,
    ) -> Result<Option<(i64, Vec<(Uuid, i64)>)>, Error> {
        let key = sought.message_group.or(sought.correlation_id);
        let rows: Vec<Row> =
            self.guarded(sql!("erase/erased_earlier.sql", key, operation, after_audit_id)).await?;
        Ok(rows.first().map(|row| (row.get("audit_id"), both_ids(&rows))))
    }

    /// The message ids that these messages had before a redrive gave them new ones, each with its
    /// row id.
    pub async fn former_ids(&self, ids: &[i64]) -> Result<Vec<(Uuid, i64)>, Error> {
        Ok(both_ids(&self.guarded::<Vec<Row>>(sql!("erase/former_ids.sql", ids)).await?))
    }

    /// Where unfinished erasures of this group or correlation id have left copies: all those places, and the confirmed ones.
    pub async fn unfinished_places(&self, key: &str) -> Result<(PlacesInS3, PlacesInS3), Error> {
        let rows: Vec<Row> = self.guarded(sql!("erase/unfinished_places.sql", key)).await?;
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

    /// Records that an erasure has left nothing behind.
    pub async fn finish_erasure(&self, operation: Uuid) -> Result<(), Error> {
        self.guarded(sql!("erase/finish_erasure.sql", operation)).await
    }

    /// The latest ten erasures that have not finished.
    pub async fn unfinished_erasures(&self) -> Result<Vec<UnfinishedErasure>, Error> {
        self.guarded(sql!("erase/unfinished_erasures.sql")).await
    }
}

fn both_ids(rows: &[Row]) -> Vec<(Uuid, i64)> {
    rows.iter().map(|row| (row.get("message_id"), row.get("id"))).collect()
}
