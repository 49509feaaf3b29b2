//! A message that can't be sent stays dead until an operator redrives it.

use anyhow::{Context, Result};

use crate::console::Console;
use crate::stage::Stage;
use crate::steps::relay::{Invoice, RunReport};

const REASON: &str = "invoices may be large";

pub(crate) async fn is_redriven(
    stage: &mut Stage<'_>,
    invoice: &Invoice,
    console: &mut Console,
) -> Result<()> {
    console.step("The operator finds the dead invoice, fixes the cause and sends it again");
    let n_dead = stage.operator.n_dead(console).await?;
    console.count(2, "dead, while all others went out", n_dead)?;
    let sql = "SELECT last_error_code FROM outbox.dead_letter WHERE id = $1";
    let row = stage.client.query_opt(sql, &[&invoice.id]).await?;
    let row = row.context("the invoice is not in outbox.dead_letter")?;
    console.check("why the invoice is dead", "too_large", row.try_get("last_error_code")?)?;
    console.note("The invoice has almost 5 kB, and its destination's max_bytes allows only 4.");

    stage.allow_large_invoices().await?;
    console.note(
        "The queue takes much more, so the operator removes that limit.\n\
         The invoice can now be sent again (a redrive).",
    );
    let n_redriven = stage.operator.redrive(invoice.id, REASON, console).await?;
    console.count(1, "redriven", n_redriven)?;
    let report: RunReport = stage.emulator.invoke(&mut stage.relay, console).await?;
    console.count(1, "sent", report.dispatched)?;

    let received = {
        let bar = console.bar("receiving", 1);
        stage.invoices.collect(1, &bar).await?
    };
    console.count(1, "message in the invoices' queue", received.len())?;
    for message in &received {
        console.check(
            "its body is unchanged",
            "true",
            &(message.body == invoice.payload).to_string(),
        )?;
        let (expected, found) = (invoice.message_id.to_string(), message.message_id.to_string());
        console.check("its message id", &expected, &found)?;
    }
    let reason: String =
        stage.value("SELECT reason FROM outbox.audit WHERE action = 'redrive'").await?;
    console.check("reason in the audit", REASON, &reason)?;
    console.promise("An invalid message blocks nobody", "2 dead, all others sent in that run");
    console.promise("A dead message is kept for redrive", "too_large, then delivered");
    Ok(())
}
