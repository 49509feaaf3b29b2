//! The purge function deletes only old messages that were sent.

use anyhow::Result;
use serde::Deserialize;

use crate::console::Console;
use crate::stage::Stage;

/// Makes all but the latest hundred sent messages a month older.
const TIME_PASSES: &str = "
    UPDATE outbox.message
    SET created_at = created_at - interval '30 days',
        dispatched_at = dispatched_at - interval '30 days',
        dead_at = dead_at - interval '30 days'
    WHERE dispatched_at IS NULL
       OR id NOT IN (
           SELECT id
           FROM outbox.message
           WHERE dispatched_at IS NOT NULL
           ORDER BY id DESC
           LIMIT 100
       )";

const N_RECENT: i64 = 100;

#[derive(Deserialize)]
struct PurgeReport {
    purged: i64,
}

pub(crate) async fn deletes_what_is_old_and_sent(
    stage: &mut Stage<'_>,
    console: &mut Console,
) -> Result<()> {
    console.step("A month later, the purge job deletes only what was sent over a week ago");
    let n_dispatched: i64 = stage.n_with_status("dispatched").await?;
    stage.client.execute(TIME_PASSES, &[]).await?;
    console.note(
        "All messages except the last 100 sent are backdated by 30 days.\n\
         That includes the dead fax, and the pending letter and reminder.",
    );

    let mut purge = stage.start_purge()?;
    let report: PurgeReport = stage.emulator.invoke(&mut purge, console).await?;
    let n_old = n_dispatched - N_RECENT;
    console.count(n_old, "purged", report.purged)?;
    let n_left = stage.n_with_status("dispatched").await?;
    console.count(N_RECENT, "kept, sent recently", n_left)?;
    console.count(1, "kept, dead: the fax", stage.n_with_status("dead").await?)?;
    let n_waiting = stage.n_with_status("pending").await?;
    console.count(2, "kept, waiting: the letter and the reminder", n_waiting)?;
    let seen = format!("{n_old} purged, {} kept", N_RECENT + 3);
    console.promise("Purge deletes only old, sent messages", &seen);
    Ok(())
}
