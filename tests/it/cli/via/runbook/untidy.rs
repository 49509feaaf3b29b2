//! An outbox with messages in every state, and the check of what a procedure has done to them.

use std::collections::BTreeMap;

use outbox_tests::Database;
use outbox_tests::endpoint::Endpoint;
use serde_json::json;

use super::reader::Shell;
use super::{installed, relay};

/// The statements that fill an outbox. `untidy.sql` lists the messages.
pub(crate) fn untidy_sql(schema: &str, destination: &str) -> String {
    let sql = include_str!("untidy.sql").replace("outbox.", &format!("{schema}."));
    sql.replace("'orders'", &format!("'{destination}'"))
}

/// What must have become of a message.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fate {
    /// It has arrived once, with its id and in its group's order.
    Arrives,
    /// It is unsent, with its state and time unchanged.
    Waits,
    Deleted,
}

/// The fate of a message that nobody touches.
pub(crate) fn usual(name: &str) -> Fate {
    let waits = ["scheduled", "dead", "held"].iter().any(|word| name.contains(word));
    if waits { Fate::Waits } else { Fate::Arrives }
}

/// An unsent message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Row {
    pub(super) name: String,
    pub(super) message_id: String,
    message_group: String,
    pub(super) available_at: Option<String>,
    dead_at: Option<String>,
    holds_group: bool,
}

pub(crate) struct Untidy {
    pub(crate) db: Database,
    pub(crate) endpoint: Endpoint,
    pub(crate) shell: Shell,
    /// The messages as they were enqueued, in the order in which they must arrive.
    pub(super) rows: Vec<Row>,
}

impl Untidy {
    pub(crate) async fn new(destination: &str) -> Self {
        let db = installed().await;
        db.run(&untidy_sql("outbox", destination)).await;
        let shell = Shell::via_admin(&db).await;
        let mut untidy = Self { db, endpoint: Endpoint::start(), shell, rows: Vec::new() };
        untidy.rows = untidy.unsent().await;
        untidy
    }

    /// Enqueues for `orders`. The first word of the name is the version of the type.
    pub(super) async fn enqueue(&mut self, name: &str, group: &str) {
        let message_type = format!("order.placed.{}", &name[..2]);
        let enqueue =
            format!("SELECT outbox.enqueue('orders', '{message_type}', '{name}', '{group}')");
        self.db.run(&enqueue).await;
        let enqueued = self.unsent().await.pop();
        self.rows.extend(enqueued);
    }

    pub(super) async fn unsent(&self) -> Vec<Row> {
        let sql = "SELECT payload, message_id::text, message_group, available_at::text, dead_at::text, holds_group
                   FROM outbox.message WHERE dispatched_at IS NULL ORDER BY id";
        let rows = self.db.client.query(sql, &[]).await.unwrap();
        let rows = rows.iter().map(|row| Row {
            name: row.get("payload"),
            message_id: row.get("message_id"),
            message_group: row.get("message_group"),
            available_at: row.get("available_at"),
            dead_at: row.get("dead_at"),
            holds_group: row.get("holds_group"),
        });
        rows.collect()
    }

    /// Sends what is due for `orders` and `emails`.
    pub(crate) async fn relay(&self) {
        let destinations = json!({
            "orders": {"target": self.endpoint.queue_url("orders.fifo"), "on_dead": "hold"},
            "emails": {"target": self.endpoint.queue_url("emails.fifo")},
        });
        relay(&self.db, &destinations, self.endpoint.url()).await;
    }

    /// Lets a few minutes pass for claims, retries and breakers, but not for scheduled messages.
    pub(crate) async fn claims_and_backoffs_end(&self) {
        self.db.expire_leases().await;
        let sql = "UPDATE outbox.message SET available_at = now() WHERE first_failed_at IS NOT NULL AND available_at > now();
                   UPDATE outbox.destination SET probe_at = now() WHERE probe_at IS NOT NULL";
        self.db.run(sql).await;
    }

    /// Lets a relay finish its work, and checks the fate of every message by its name.
    pub(crate) async fn assert_fates(&self, fate: impl Fn(&str) -> Fate) {
        self.claims_and_backoffs_end().await;
        self.relay().await;
        let with_fate = |wanted| self.rows.iter().filter(|row| fate(&row.name) == wanted).collect();
        let (arriving, waiting): (Vec<_>, Vec<_>) =
            (with_fate(Fate::Arrives), with_fate(Fate::Waits));

        let mut expected = BTreeMap::<_, Vec<_>>::new();
        for row in arriving {
            let queue = if row.name.starts_with("emails") { "emails.fifo" } else { "orders.fifo" };
            let group = (self.endpoint.queue_url(queue), row.message_group.clone());
            expected.entry(group).or_default().push((row.name.clone(), row.message_id.clone()));
        }
        let mut arrived = BTreeMap::<_, Vec<_>>::new();
        for entry in self.endpoint.accepted() {
            let message = (entry.body.clone(), entry.message_id().to_owned());
            arrived.entry((entry.target, entry.group_id.unwrap())).or_default().push(message);
        }
        assert_eq!(arrived, expected);
        assert_eq!(self.unsent().await.iter().collect::<Vec<_>>(), waiting);
    }
}
