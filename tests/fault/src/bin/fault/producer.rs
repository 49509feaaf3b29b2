//! The producers. Each transaction inserts a business row (a booking) and enqueues messages. It
//! then commits, at once or late, or rolls back.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use fastrand::Rng;
use serde_json::json;
use tokio_postgres::{Client, Error};
use uuid::Uuid;

use crate::broker::{FROM_SOURCE, POISON};
use crate::destination::Destination;
use crate::log::{digest, flag, now};
use crate::outbox::{InUse, Outbox};
use crate::world::World;

/// One message in this many is a poison message, which the endpoint rejects permanently.
const POISON_ONE_IN: u32 = 1000;

/// One transaction with a group in this many is an import: many messages for one of the first
/// groups.
const IMPORT_ONE_IN: u32 = 150;
const LARGEST_IMPORT: u32 = 200;
const IMPORTING_GROUPS: u32 = 7;

/// A producer repeats a transaction in up to this many sources, with the same message ids and
/// groups.
const MAX_SOURCES: usize = 3;

/// What a producer does.
#[derive(Clone, Copy)]
pub(crate) enum Work {
    /// Transactions of every kind, for all destinations without commit order.
    Mixed,
    /// Transactions for this destination that lock nothing and stay open for a random time, so that
    /// they overlap.
    Racing(&'static Destination),
}

/// The plan for one transaction.
struct Plan {
    destination: &'static Destination,
    group: Option<String>,
    /// Whether it changes the aggregate's row.
    locks: bool,
    messages: Vec<Draft>,
    ending: Ending,
    /// How long it stays open after the last INSERT.
    open_for: Duration,
}

struct Draft {
    message_id: Uuid,
    payload: String,
    message_type: String,
    correlation_id: String,
    headers: String,
    is_poison: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Ending {
    Commit,
    RollBack,
    /// A statement fails, and the transaction with it.
    Fail,
    /// The producer dies.
    Vanish,
}

/// Produces until the load stops.
pub(crate) async fn produce(world: Arc<World>, number: u32, work: Work) {
    let mut rng = match work {
        Work::Mixed => world.rng(&format!("producer {number}")),
        Work::Racing(to) => world.rng(&format!("producer {number} of {}", to.name)),
    };
    let mut connections = HashMap::new();
    while !world.stop_load.is_cancelled() {
        if world.backlog.load(Ordering::Relaxed) > world.max_backlog {
            tokio::time::sleep(Duration::from_millis(50)).await;
            continue;
        }
        if let Work::Racing(_) = work {
            // Its few groups go out one message at a time, and must not take up the whole backlog.
            tokio::time::sleep(Duration::from_millis(rng.u64(..400))).await;
        }
        let outboxes = world.outboxes.take(&mut rng, MAX_SOURCES);
        let seed = rng.u64(..);
        for InUse { outbox, .. } in &outboxes {
            let client = match connections.entry(outbox.database) {
                Entry::Occupied(connected) => connected.into_mut(),
                Entry::Vacant(none) => {
                    let Ok(client) = world.cluster.connect("producer", outbox.database).await
                    else {
                        tokio::time::sleep(Duration::from_millis(100)).await;
                        continue;
                    };
                    none.insert(client)
                }
            };
            let transaction = world.n_transactions.fetch_add(1, Ordering::Relaxed);
            let rng = &mut Rng::with_seed(seed);
            let plan = match work {
                Work::Mixed => Plan::mixed(&world, rng, transaction),
                Work::Racing(destination) => Plan::racing(&world, rng, transaction, destination),
            };
            let done =
                run_transaction(&world, client, outbox, transaction, &plan.signed_by(outbox)).await;
            if done.is_lost || client.is_closed() {
                connections.remove(outbox.database);
            }
        }
    }
}

/// Enqueues in a transaction that stays open for that time, or until the load stops. Returns
/// whether it committed.
///
/// It takes no lock that other producers wait for, so they go on and their messages get higher ids.
pub(crate) async fn commit_late(
    world: &World,
    rng: &mut Rng,
    is_grouped: bool,
    open_for: Duration,
) -> bool {
    let in_use = world.outboxes.take(rng, 1);
    let outbox = &in_use[0].outbox;
    let Ok(mut client) = world.cluster.connect("batch_job", outbox.database).await else {
        return false;
    };
    let transaction = world.n_transactions.fetch_add(1, Ordering::Relaxed);
    let plan = Plan::draw(world, rng, transaction, is_grouped);
    let plan = Plan { locks: false, ending: Ending::Commit, open_for, ..plan };
    run_transaction(world, &mut client, outbox, transaction, &plan.signed_by(outbox))
        .await
        .is_committed
}

/// The outcome of a transaction.
struct Done {
    is_committed: bool,
    /// Whether the connection must not be used again.
    is_lost: bool,
}

/// Runs a transaction, and records its outcome.
async fn run_transaction(
    world: &World,
    client: &mut Client,
    outbox: &Outbox,
    number: u64,
    plan: &Plan,
) -> Done {
    let enqueued_at = now();
    let begun = book_and_enqueue(client, outbox, number, plan).await;
    if begun.is_ok() {
        world.stop_load.run_until_cancelled(tokio::time::sleep(plan.open_for)).await;
    }
    let mut is_lost = begun.is_err();
    let (sequence, ended) = match (begun, plan.ending) {
        (Ok(sequence), Ending::Commit) => {
            let committed = client.batch_execute("COMMIT").await;
            (sequence, ended(&committed))
        }
        (Ok(sequence), Ending::Vanish) => {
            is_lost = true;
            (sequence, "rolled_back")
        }
        (Ok(sequence), Ending::RollBack | Ending::Fail) => {
            is_lost = client.batch_execute("ROLLBACK").await.is_err();
            (sequence, "rolled_back")
        }
        (Err(error), ending) => {
            is_lost = client.batch_execute("ROLLBACK").await.is_err();
            // Only the planned failure is known to come after the messages were enqueued.
            let has_enqueued = ending == Ending::Fail
                && error.code() == Some(&tokio_postgres::error::SqlState::UNIQUE_VIOLATION);
            (None, if has_enqueued { "rolled_back" } else { "broken_off" })
        }
    };
    is_lost |= ended == "unknown";
    if ended == "committed" {
        world.n_committed.fetch_add(plan.messages.len(), Ordering::Relaxed);
        world.wakes.note_commit(&outbox.source);
    }
    record(world, outbox, number, plan, enqueued_at, sequence, ended);
    Done { is_committed: ended == "committed", is_lost }
}

/// A COMMIT that returns an error has rolled back. Without a response, its outcome is unknown.
fn ended(committed: &Result<(), Error>) -> &'static str {
    match committed {
        Ok(()) => "committed",
        Err(error) if error.as_db_error().is_some_and(|error| !is_shutdown(error)) => "rolled_back",
        Err(_) => "unknown",
    }
}

/// A server that shuts down may do so after the commit.
fn is_shutdown(error: &tokio_postgres::error::DbError) -> bool {
    error.code().code().starts_with("57P")
}

fn record(
    world: &World,
    outbox: &Outbox,
    number: u64,
    plan: &Plan,
    enqueued_at: i64,
    sequence: Option<i64>,
    ended: &str,
) {
    let sequence = sequence.map_or_default(|sequence| sequence.to_string());
    for (place, draft) in plan.messages.iter().enumerate() {
        let headers = [("customer", "String", "Zoë"), ("weight", "Number", "1.50")];
        let attributes = [
            ("content_type", "String", "application/json"),
            ("correlation_id", "String", draft.correlation_id.as_str()),
            headers[0],
            ("message_type", "String", draft.message_type.as_str()),
            headers[1],
        ];
        world.log.message(&[
            &outbox.qualified(draft.message_id),
            &number,
            &place,
            &enqueued_at,
            &outbox.qualified(plan.destination.name),
            &plan.group.as_deref().unwrap_or_default(),
            &sequence,
            &flag(draft.is_poison),
            &digest(&draft.payload, attributes),
        ]);
    }
    world.log.transaction(number, ended, now());
}

/// Begins the transaction and writes its rows. Returns its sequence number in the group, if it
/// locked the aggregate.
async fn book_and_enqueue(
    client: &Client,
    outbox: &Outbox,
    number: u64,
    plan: &Plan,
) -> Result<Option<i64>, Error> {
    client.batch_execute("BEGIN").await?;
    let number = i64::try_from(number).expect("there are not that many transactions");
    client.execute("INSERT INTO fault.booking VALUES ($1)", &[&number]).await?;
    // The group's order must be the row's, whether the row changes before the enqueue or after it.
    let locks_first = number % 2 == 0;
    let mut sequence =
        if locks_first { change_aggregate(client, outbox, plan).await? } else { None };
    if plan.messages.len() > 4 {
        insert(client, outbox, plan).await?;
    } else {
        for draft in &plan.messages {
            enqueue(client, outbox, plan, draft).await?;
        }
    }
    if !locks_first {
        sequence = change_aggregate(client, outbox, plan).await?;
    }
    if plan.ending == Ending::Fail {
        // Inserting the booking again causes a unique violation.
        client.execute("INSERT INTO fault.booking VALUES ($1)", &[&number]).await?;
    }
    Ok(sequence)
}

async fn change_aggregate(
    client: &Client,
    outbox: &Outbox,
    plan: &Plan,
) -> Result<Option<i64>, Error> {
    let (true, Some(group)) = (plan.locks, &plan.group) else { return Ok(None) };
    let name = format!("{}/{group}", outbox.qualified(plan.destination.name));
    let sql =
        "UPDATE fault.aggregate SET sequence = sequence + 1 WHERE name = $1 RETURNING sequence";
    Ok(Some(client.query_one(sql, &[&name]).await?.get(0)))
}

async fn enqueue(
    client: &Client,
    outbox: &Outbox,
    plan: &Plan,
    draft: &Draft,
) -> Result<(), Error> {
    let sql = "SELECT outbox.enqueue(destination => $1, message_type => $2, payload => $3, message_group => $4,
                                     message_id => $5, headers => $6::text::jsonb, correlation_id => $7)";
    let Draft { message_id, payload, message_type, correlation_id, headers, .. } = draft;
    let name = &plan.destination.name;
    client
        .query_one(
            &outbox.sql(sql),
            &[name, message_type, payload, &plan.group, message_id, headers, correlation_id],
        )
        .await?;
    Ok(())
}

/// Enqueues all messages with one plain INSERT.
async fn insert(client: &Client, outbox: &Outbox, plan: &Plan) -> Result<(), Error> {
    let sql = "INSERT INTO outbox.message (destination, message_group, message_id, message_type, payload, headers, correlation_id)
               SELECT $1, $2, draft.message_id, draft.message_type, draft.payload, draft.headers::jsonb, draft.correlation_id
               FROM unnest($3::uuid[], $4::text[], $5::text[], $6::text[], $7::text[]) WITH ORDINALITY
                   AS draft (message_id, message_type, payload, headers, correlation_id, place)
               ORDER BY place";
    let texts = |of: fn(&Draft) -> &str| plan.messages.iter().map(of).collect::<Vec<_>>();
    let ids: Vec<Uuid> = plan.messages.iter().map(|draft| draft.message_id).collect();
    client
        .execute(
            &outbox.sql(sql),
            &[
                &plan.destination.name,
                &plan.group,
                &ids,
                &texts(|draft| &draft.message_type),
                &texts(|draft| &draft.payload),
                &texts(|draft| &draft.headers),
                &texts(|draft| &draft.correlation_id),
            ],
        )
        .await?;
    Ok(())
}

impl Plan {
    /// Names the source in each payload. So the endpoint knows whose message it has, whatever the
    /// relay says.
    fn signed_by(mut self, Outbox { source, .. }: &Outbox) -> Self {
        if !source.is_empty() {
            for draft in &mut self.messages {
                draft.payload.replace_range(..1, &format!("{FROM_SOURCE}{source}\", "));
            }
        }
        self
    }

    fn mixed(world: &World, rng: &mut Rng, transaction: u64) -> Self {
        let is_grouped = rng.u32(..100) < 65;
        Self::draw(world, rng, transaction, is_grouped)
    }

    fn racing(
        world: &World,
        rng: &mut Rng,
        transaction: u64,
        destination: &'static Destination,
    ) -> Self {
        Self {
            destination,
            group: Some(format!("group-{}", rng.u32(..destination.n_groups))),
            locks: false,
            messages: Draft::draw_many(world, rng, transaction, 2),
            ending: Ending::draw(rng),
            open_for: Duration::from_millis(rng.u64(..80)),
        }
    }

    fn draw(world: &World, rng: &mut Rng, transaction: u64, is_grouped: bool) -> Self {
        let fits = world.destinations.iter().filter(|d| (d.n_groups > 0) == is_grouped);
        let fits: Vec<_> = fits.filter(|d| !d.has_commit_order()).collect();
        let destination = fits[rng.usize(..fits.len())];
        let (number, most_messages) = if !is_grouped {
            (None, 50)
        } else if rng.u32(..IMPORT_ONE_IN) == 0 {
            (Some(rng.u32(..IMPORTING_GROUPS.min(destination.n_groups))), LARGEST_IMPORT)
        } else {
            (Some(rng.u32(..destination.n_groups)), 4)
        };
        let open_for = match rng.u32(..100) {
            0..2 => Duration::from_millis(rng.u64(100..1500)),
            2..10 => Duration::from_millis(rng.u64(1..30)),
            _ => Duration::ZERO,
        };
        Self {
            destination,
            group: number.map(|number| format!("group-{number}")),
            // Two of three groups belong to aggregates whose row is locked.
            locks: number.is_some_and(|number| number % 3 != 0),
            messages: Draft::draw_many(world, rng, transaction, most_messages),
            ending: Ending::draw(rng),
            open_for,
        }
    }
}

impl Ending {
    fn draw(rng: &mut Rng) -> Self {
        match rng.u32(..100) {
            0..15 => Self::RollBack,
            15..19 => Self::Fail,
            19..21 => Self::Vanish,
            _ => Self::Commit,
        }
    }
}

impl Draft {
    fn draw_many(world: &World, rng: &mut Rng, transaction: u64, most: u32) -> Vec<Self> {
        (0..rng.u32(1..=most)).map(|place| Self::draw(world, rng, transaction, place)).collect()
    }

    fn draw(world: &World, rng: &mut Rng, transaction: u64, place: u32) -> Self {
        let is_poison = rng.u32(..POISON_ONE_IN) == 0 && world.broker.rejects_poison();
        let text: String = (0..rng.usize(..300)).map(|_| rng.alphanumeric()).collect();
        let poison = if is_poison { POISON } else { "\"poison\": false" };
        Self {
            message_id: uuid::Builder::from_random_bytes(rng.u128(..).to_ne_bytes()).into_uuid(),
            payload: format!(
                "{{\"transaction\": {transaction},  \"place\": {place}, {poison}, \"text\": \"ä{text}\"}}"
            ),
            message_type: format!("order.{}.v1", ["placed", "paid", "sent"][rng.usize(..3)]),
            correlation_id: format!("transaction-{transaction}"),
            headers: json!({ "customer": "Zoë", "weight": 0 }).to_string().replace(":0}", ":1.50}"),
            is_poison,
        }
    }
}
