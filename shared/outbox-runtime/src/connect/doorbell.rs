//! The connection on which a relay listens to the doorbell. It shares the pool's credentials and
//! certificates.

use std::sync::Arc;

use outbox_store::{Schema, Store};

use crate::connect::connector::Connector;
use crate::connect::credentials;
use crate::connect::error::Error;
use crate::connect::relay_pool::relay_store_on;
use crate::connect::tls;
use crate::settings::Database;

/// Like [`relay_store`](crate::relay_store), with a doorbell. That connects only while the relay
/// lingers.
pub fn store_with_doorbell(database: &Database, schema: Schema) -> Result<Store, Error> {
    let (credentials, tls) = (credentials::of(database), tls::connector(database)?);
    let of_pool = Connector::with_tls(database, Arc::clone(&credentials), tls.clone());
    let store = relay_store_on(database, schema, of_pool);
    let database = database.clone();
    Ok(store.with_doorbell(Arc::new(move |payloads| {
        let connector = Connector::with_tls(&database, Arc::clone(&credentials), tls.clone());
        Box::pin(async move { connector.notifying(payloads).open().await })
    })))
}
