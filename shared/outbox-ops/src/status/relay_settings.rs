//! Relays that send differently, by the digests that they record with their runs.
//!
//! It is only a note, because it is also true during every deploy that changes a destination.

use macro_rules_attribute::derive;
use outbox_store::statement::{FromRow, sql};
use outbox_store::{Error, Store};

use super::problem::Problem;

/// The note stays a few lines long, however many relays differ.
const MOST_NAMED: usize = 10;

/// One of the relays that have a digest.
#[derive(FromRow!)]
struct RelaySettings {
    digest: String,
    run_by: String,
}

pub(super) async fn note(store: &Store) -> Result<Option<Problem>, Error> {
    let relays: Vec<RelaySettings> = store.guarded(sql!("relay_settings.sql")).await?;
    if relays.len() < 2 {
        return Ok(None);
    }

    let named = relays.iter().take(MOST_NAMED);
    let mut named: Vec<_> = named.map(|it| format!("{} has {}", it.run_by, it.digest)).collect();
    if relays.len() > MOST_NAMED {
        named.push(format!("and {} more", relays.len() - MOST_NAMED));
    }
    let text = format!(
        "relays differ in their destinations, options or AWS endpoint, so messages may go to the \
         wrong target. Digests of their settings: {}",
        named.join(", ")
    );
    let next = "after a deploy, this note goes away in three minutes. If it stays, update or stop \
                the relay that has the wrong settings";
    Ok(Some(Problem::note("relays_differ", text).advise(next)))
}
