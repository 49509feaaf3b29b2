//! Finds an outbox that was forgotten when sources were listed: the one in the database and schema
//! of the settings.

use outbox_sources::{Catalogue, Listing, Outbox};
use outbox_store::statement::sql;
use outbox_store::{Error, Store};

use crate::doctor::Finding;

/// A note if that outbox has unsent messages and is no source of the last list. It is no problem,
/// because another relay may serve it. There is no note if the outbox can't be read, because the
/// login needs no access there.
pub async fn unlisted_outbox(catalogue: &Catalogue) -> Option<Finding> {
    let (outbox, listing) = (catalogue.outbox_of_settings()?, catalogue.last());
    let place = |it: &Outbox| (it.database.address(), it.schema.name().to_owned());
    let (database, schema) = place(&outbox);
    // A source records its name only at its first visit.
    if listing.outboxes.values().any(|it| place(it) == place(&outbox)) {
        return None;
    }

    let slot = catalogue.connections.enter(&outbox).await.ok()?;
    let is_forgotten = is_forgotten(&slot.store.with_guards(), &listing).await;
    slot.close().await;
    let advice = format!(
        "the outbox in the schema {schema} of the database {database} has unsent messages, but has \
         recorded no listed source. Unless another relay serves it, add it to OUTBOX_SOURCES \
         (docs/many-outboxes/sources.md#sharding-outgrow-one-database)"
    );
    is_forgotten.ok()?.then(|| Finding::note("sources", advice))
}

async fn is_forgotten(store: &Store, listing: &Listing) -> Result<bool, Error> {
    let recorded = store.observe().await?.and_then(|it| it.source);
    if recorded.is_some_and(|name| listing.has(&name)) {
        return Ok(false);
    }
    store.guarded(sql!("has_unsent.sql")).await
}
