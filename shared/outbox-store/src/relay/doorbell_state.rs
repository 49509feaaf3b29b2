//! Whether the doorbell is on, found out without opening it.

use tokio_postgres::Row;

use crate::error::Error;
use crate::relay::doorbell::OBSTACLE;
use crate::statement::sql;
use crate::store::Store;

/// Unless a relay listens, this is what one with this store's settings and login would find.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DoorbellState {
    /// A relay listens at this moment.
    Armed,
    /// Nothing is in the way.
    Available,
    /// `OUTBOX_DOORBELL` is false.
    TurnedOff,
    /// The outbox is one of many.
    HasSources,
    /// There is a pooler or gateway, and `OUTBOX_SESSION_POOLER` is not set.
    UnknownPooler,
    /// A reason from `doorbell_obstacle.sql`.
    Obstacle(String),
}

impl Store {
    /// Passes on `OUTBOX_DOORBELL`, for [`Store::doorbell_state`].
    #[must_use]
    pub fn with_doorbell_setting(self, is_doorbell_wanted: bool) -> Self {
        Self { is_doorbell_wanted, ..self }
    }

    /// It takes `OUTBOX_SESSION_POOLER` on trust. [`Store::is_pooled`] tests that.
    pub async fn doorbell_state(&self) -> Result<DoorbellState, Error> {
        Ok(if self.query(sql!("doorbell_armed.sql")).await? {
            DoorbellState::Armed
        } else if !self.is_doorbell_wanted {
            DoorbellState::TurnedOff
        } else if self.source.is_some() {
            DoorbellState::HasSources
        } else if !self.expects_session_pooler() && !self.is_direct().await? {
            DoorbellState::UnknownPooler
        } else {
            let rows: Vec<Row> = self.query((OBSTACLE, &[])).await?;
            let obstacle: Option<String> = rows[0].get("obstacle");
            obstacle.map_or(DoorbellState::Available, DoorbellState::Obstacle)
        })
    }
}
