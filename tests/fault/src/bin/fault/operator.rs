//! Plays the operator, who uses the CLI to redrive or discard dead messages and to run the purge.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use outbox_tests::{Process, program};
use tokio_postgres::Row;

use crate::log::now;
use crate::outbox::Outbox;
use crate::world::World;

/// The condition for a message that still needs a relay or the operator.
pub(crate) const UNSETTLED: &str =
    "dispatched_at IS NULL AND dead_reason IS DISTINCT FROM 'expired'";

/// Keeps `World::backlog` up to date.
pub(crate) async fn watch(world: Arc<World>) {
    while !world.shutdown.is_cancelled() {
        if let Ok(waiting) = waiting(&world).await {
            world.backlog.store(waiting, Ordering::Relaxed);
        }
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
}

/// How many messages are neither dispatched nor dead.
pub(crate) async fn waiting(world: &World) -> anyhow::Result<usize> {
    count(
        world,
        "SELECT count(*) FROM outbox.message WHERE dispatched_at IS NULL AND dead_at IS NULL",
    )
    .await
}

/// The sum over all outboxes.
async fn count(world: &World, sql: &str) -> anyhow::Result<usize> {
    let counts = world.outboxes.query_each(&world.cluster, sql).await?;
    Ok(usize::try_from(counts.iter().map(|(_, rows)| rows[0].get::<_, i64>(0)).sum::<i64>())?)
}

/// Every two seconds, redrives half of the dead messages and discards the others. The endpoint
/// accepts the redriven ones from then on. Expired messages stay, as they hold no group.
pub(crate) async fn handle_dead_messages(world: Arc<World>) {
    while !world.shutdown.is_cancelled() {
        let sql = "SELECT id, message_id::text, erased_at IS NOT NULL FROM outbox.message
                   WHERE dead_at IS NOT NULL AND dead_reason <> 'expired' ORDER BY id LIMIT 200";
        for (of, rows) in world.outboxes.query_each(&world.cluster, sql).await.unwrap_or_default() {
            redrive_and_discard(&world, &of, &rows).await;
        }
        tokio::time::sleep(Duration::from_secs(2)).await;
    }
}

async fn redrive_and_discard(world: &World, of: &Outbox, rows: &[Row]) {
    let dead = rows
        .iter()
        .map(|row| (row.get::<_, i64>(0), row.get::<_, String>(1), row.get::<_, bool>(2)));
    // By the id's last digit, so that the seed decides. An erased message can't be redriven.
    let (to_redrive, to_discard): (Vec<_>, Vec<_>) =
        dead.partition(|(_, message_id, is_erased)| {
            !is_erased && message_id.ends_with(|c: char| "02468ace".contains(c))
        });
    for (verb, kind, chosen) in
        [("redrive", "redriven", &to_redrive), ("discard", "discarded", &to_discard)]
    {
        if chosen.is_empty() {
            continue;
        }
        if verb == "redrive" {
            for (_, id, _) in chosen {
                world.broker.responder.cure(of.qualified(id));
            }
        }
        let ids: Vec<String> = chosen.iter().map(|(id, ..)| id.to_string()).collect();
        let mut args = vec![verb, "--yes", "--reason", "the campaign's operator"];
        args.extend(ids.iter().map(String::as_str));
        let from = now();
        if outbox(world, of, "operator", &args).await {
            world.log.fault(kind, "*", from, now());
        }
    }
}

/// Runs the purge repeatedly, and kills one run in four at a random moment.
pub(crate) async fn purge(world: Arc<World>) {
    let mut rng = world.rng("purge");
    while !world.shutdown.is_cancelled() {
        let of = world.outboxes.any(&mut rng);
        let process = Process::start(command(&world, &of, "purge", &["purge"]));
        if rng.u32(..4) == 0 && !world.stop_load.is_cancelled() {
            tokio::time::sleep(Duration::from_millis(rng.u64(20..400))).await;
            let from = now();
            process.signal_if_running(rustix::process::Signal::KILL);
            world.log.fault("purge_killed", "purge", from, now());
        }
        process.ended_at_last().await;
        tokio::time::sleep(Duration::from_secs(2)).await;
    }
}

/// Runs an `outbox` command, and returns whether it succeeded.
pub(crate) async fn outbox(world: &World, of: &Outbox, login: &str, args: &[&str]) -> bool {
    let process = Process::start(command(world, of, login, args));
    let ended = tokio::time::timeout(Duration::from_secs(30), process.ended_at_last()).await;
    ended.is_ok_and(|ended| ended.code == Some(0))
}

/// It connects to the outbox itself, which also works while a source is off the list.
fn command(world: &World, of: &Outbox, login: &str, args: &[&str]) -> tokio::process::Command {
    let mut command = program("outbox");
    command.args(args).envs([
        ("OUTBOX_DATABASE_URL", world.cluster.url(login, world.cluster.port, of.database)),
        ("OUTBOX_SCHEMA", of.schema.clone()),
        ("OUTBOX_RETENTION_HOURS", "0".to_owned()),
    ]);
    command
}

/// Whether every message in the tables is dispatched or expired.
pub(crate) async fn is_settled(world: &World) -> anyhow::Result<bool> {
    Ok(count(world, &format!("SELECT count(*) FROM outbox.message WHERE {UNSETTLED}")).await? == 0)
}
