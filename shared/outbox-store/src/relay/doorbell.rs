//! The doorbell: while a relay sleeps, a producer's commit wakes it with a notification.
//!
//! Postgres commits notifying transactions one after the other. So producers notify only while a
//! relay sleeps, and only one at a time. The trigger `complete_message` and `doorbell_arm.sql`
//! agree on that through three advisory locks. Nobody ever waits for one.
//!
//! | First key | The relay | A producer, until its transaction ends |
//! | --- | --- | --- |
//! | 715200001 | holds it while it sleeps | shares it, or else knows that a relay sleeps |
//! | 715200002 | tests it, to learn whether such a producer is open | shares it if a relay sleeps |
//! | 715200003 | | rings if it gets it |
//!
//! The second key, and the end of the channel's name, is the message table's oid. So outboxes,
//! copies and renamed schemas need no setup.
//!
//! A producer that shares the first lock keeps the relay from falling asleep. One that misses the
//! third is silent, but overlaps with one that rings. If it is still open after that ring, the
//! second lock shows it. If it has ended, the answer to the ring finds its messages of the same
//! destination. Its others wait for a poll, as they do after a ring that is lost or rolled back.
//!
//! Only one relay can hold the first lock, and the others rely on it. So a relay that frees it
//! rings once, and another takes it.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::sync::mpsc::{self, UnboundedReceiver};
use tokio::task::JoinHandle;
use tokio::time::timeout;
use tokio_postgres::types::Type;
use tokio_postgres::{Client, Row, Statement};

use super::doorbell_config::{Connect, Doorbell};
use crate::error::Error;
use crate::store::Store;

pub(crate) const OBSTACLE: &str = include_str!("doorbell_obstacle.sql");

/// The payload of [`Ring::Disarmed`].
const DISARMED: &str = "disarmed";

/// The server ends the session of a frozen or cut-off relay, which frees its lock and its place in
/// the queue of notifications. The second setting is for a session that is stuck in writing to the
/// relay.
const SETTINGS: &str = "SET idle_session_timeout = '5s'; SET tcp_user_timeout = '5s'";

const ANSWER_WITHIN: Duration = Duration::from_secs(2);
const CLOSE_WITHIN: Duration = Duration::from_millis(200);

/// What a ring says. It is only a hint, because any login can send one.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Ring {
    /// A message was enqueued.
    Message {
        /// Its destination.
        destination: String,
        /// Whether it has a group.
        has_group: bool,
    },
    /// Anything may be due.
    Anything,
    /// Producers have stopped ringing, until a relay arms the doorbell again.
    Disarmed,
}

/// A session that listens to the doorbell. Call [`Listener::arm`] or [`Listener::disarm`] within
/// every five seconds, or the server ends it.
pub struct Listener {
    session: Session,
    table: u32,
    arm: Statement,
    disarm: String,
    holds_lock: AtomicBool,
    payloads: UnboundedReceiver<String>,
}

struct Session {
    client: Client,
    task: Task,
}

/// Moves a connection's bytes. Dropping it cuts the connection.
struct Task(JoinHandle<()>);

impl Store {
    /// Gives the store a doorbell, whose session this opens.
    #[must_use]
    pub fn with_doorbell(self, connect: Connect) -> Self {
        Self { doorbell: Some(Arc::new(Doorbell::new(connect))), ..self }
    }

    /// Opens the doorbell's session. Returns `None` if the store has no doorbell, or if it isn't
    /// safe here.
    pub async fn open_doorbell(&self) -> Result<Option<Listener>, Error> {
        let Some(doorbell) = &self.doorbell else { return Ok(None) };
        // The pool checks first, because a further connection may be one too many.
        if doorbell.has_met_pooler.load(Ordering::Relaxed)
            || doorbell
                .table_unless_obstacle(&self.query::<Vec<Row>>((OBSTACLE, &[])).await?)
                .is_none()
        {
            return Ok(None);
        }

        let (sender, payloads) = mpsc::unbounded_channel();
        let (client, task) = (doorbell.connect)(sender).await?;
        let session = Session { client, task: Task(task) };
        let listening = if self.has_own_session(&session.client).await? {
            in_time(self.listen(doorbell, &session.client)).await?
        } else {
            doorbell.has_met_pooler.store(true, Ordering::Relaxed);
            doorbell.log(Some("the connection leads through a pooler"));
            None
        };
        let Some((table, arm)) = listening else {
            session.close().await;
            return Ok(None);
        };

        doorbell.log(None);
        let disarm = self.schema.statement(include_str!("doorbell_disarm.sql"));
        Ok(Some(Listener {
            session,
            table,
            arm,
            disarm,
            holds_lock: AtomicBool::new(false),
            payloads,
        }))
    }
}

impl Store {
    /// Sets a new session up. It checks again, because the host name may lead to another server
    /// than the pool's.
    async fn listen(
        &self,
        doorbell: &Doorbell,
        client: &Client,
    ) -> Result<Option<(u32, Statement)>, Error> {
        let rows = client.query_typed(&self.schema.statement(OBSTACLE), &[]).await?;
        let Some(table) = doorbell.table_unless_obstacle(&rows) else { return Ok(None) };
        client.batch_execute(&format!("{SETTINGS}; LISTEN outbox_doorbell_{table}")).await?;
        let arm = self.schema.statement(include_str!("doorbell_arm.sql"));
        Ok(Some((table, client.prepare_typed(&arm, &[Type::OID]).await?)))
    }
}

impl Listener {
    /// Has producers ring. Returns whether that holds for all of them: if so, a query that starts
    /// now sees every message that won't ring.
    ///
    /// # Errors
    /// Close the session after any error.
    pub async fn arm(&self) -> Result<bool, Error> {
        let row =
            in_time(async { Ok(self.session.client.query_one(&self.arm, &[&self.table]).await?) });
        let row = row.await?;
        self.holds_lock.store(row.get("holds_lock"), Ordering::Relaxed);
        Ok(row.get("hears_everybody"))
    }

    /// Lets producers stop ringing, unless another relay sleeps.
    pub async fn disarm(&self) -> Result<(), Error> {
        let sql = if self.holds_lock.swap(false, Ordering::Relaxed) {
            &format!("{}; NOTIFY outbox_doorbell_{}, '{DISARMED}'", self.disarm, self.table)
        } else {
            &self.disarm
        };
        in_time(async { Ok(self.session.client.batch_execute(sql).await?) }).await
    }

    /// Waits for a ring, and returns all that have arrived. Dropping it loses none.
    ///
    /// # Errors
    /// If the connection is lost.
    pub async fn rings(&mut self) -> Result<Vec<Ring>, Error> {
        let mut payloads = Vec::new();
        if self.payloads.recv_many(&mut payloads, usize::MAX).await == 0 {
            // The connection's task has ended, so any statement fails with the reason.
            self.disarm().await?;
        }
        Ok(payloads.iter().map(|payload| Ring::of(payload)).collect())
    }

    /// Ends the session, and returns when its socket is closed.
    pub async fn close(self) {
        _ = timeout(CLOSE_WITHIN, self.disarm()).await;
        self.session.close().await;
    }
}

impl Session {
    async fn close(self) {
        let Self { client, mut task } = self;
        drop(client);
        _ = timeout(CLOSE_WITHIN, &mut task.0).await;
    }
}

impl Drop for Task {
    fn drop(&mut self) {
        self.0.abort();
    }
}

impl Ring {
    fn of(payload: &str) -> Self {
        match payload.split_once(' ') {
            Some((kind @ ("grouped" | "ungrouped"), destination)) => {
                Self::Message { destination: destination.to_owned(), has_group: kind == "grouped" }
            }
            None if payload == DISARMED => Self::Disarmed,
            _ => Self::Anything,
        }
    }
}

async fn in_time<T>(work: impl Future<Output = Result<T, Error>>) -> Result<T, Error> {
    timeout(ANSWER_WITHIN, work).await.unwrap_or(Err(Error::Timeout(ANSWER_WITHIN)))
}
