//! Makes sure that the bookmark is started and ended repeatedly during a phase, and counts both.
//!
//! Relays do this themselves as long transactions begin and end. If the bookmark's state stays the
//! same for too long, the campaign toggles it. That doesn't count as a fault, so it can't explain a
//! duplicate.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::outbox::Outbox;
use crate::summary;
use crate::world::World;

/// In seconds. A bookmark may last as long as the longest transaction.
const LONGEST_ABSENCE: u64 = 8;
const LONGEST_USE: u64 = 25;

/// How often a relay's log says that the bookmark was wrong.
pub(crate) fn n_errors(log: &str) -> usize {
    ["the bookmark hid messages", "the bookmark was unreadable"]
        .iter()
        .map(|error| log.matches(error).count())
        .sum()
}

/// Runs until the load stops, and returns the counts.
pub(crate) async fn keep_toggling(world: Arc<World>) -> Value {
    let mut rng = world.rng("bookmark");
    let mut counts =
        json!({ "started": 0, "ended": 0, "started_by_relays": 0, "ended_by_relays": 0 });
    let mut states: HashMap<String, (bool, Instant)> = HashMap::new();
    while !world.stop_load.is_cancelled() {
        let found = world
            .outboxes
            .query_each(&world.cluster, "SELECT is_in_use FROM outbox.bookmark_state");
        for (outbox, rows) in found.await.unwrap_or_default() {
            let (is_in_use, until) =
                states.entry(outbox.source.clone()).or_insert((false, Instant::now()));
            let by_relays = rows[0].get::<_, bool>(0) != *is_in_use;
            // Any fault can make a switch fail. It is then tried again.
            if by_relays
                || (Instant::now() >= *until
                    && switch(&world, &outbox, *is_in_use).await.unwrap_or(false))
            {
                *is_in_use = !*is_in_use;
                let (change, seconds) = if *is_in_use {
                    ("started", LONGEST_USE)
                } else {
                    ("ended", rng.u64(2..=LONGEST_ABSENCE))
                };
                *until = Instant::now() + Duration::from_secs(seconds);
                let of_relays = format!("{change}_by_relays");
                summary::add(&mut counts, json!({ change: 1, of_relays: u8::from(by_relays) }));
            }
        }
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
    counts
}

/// Ends a bookmark that is in use, or else starts one. Returns whether it did.
async fn switch(world: &World, of: &Outbox, is_in_use: bool) -> anyhow::Result<bool> {
    let client = world.cluster.superuser_in(of.database).await?;
    client.batch_execute("SET lock_timeout = '1s'").await?;
    if is_in_use {
        client.batch_execute(&of.sql("SELECT outbox.drop_bookmark()")).await?;
    }
    client.batch_execute("BEGIN").await?;
    let is_locked: bool =
        client.query_one(&of.sql("SELECT outbox.lock_bookmark()"), &[]).await?.get(0);
    let switch = of.sql(include_str!("bookmark.sql"));
    let has_switched = is_locked && client.execute(&switch, &[&is_in_use]).await? == 1;
    client.batch_execute("COMMIT").await?;
    if has_switched && !is_in_use {
        client.batch_execute(&of.sql("SELECT outbox.move_bookmark()")).await?;
    }
    Ok(has_switched)
}
