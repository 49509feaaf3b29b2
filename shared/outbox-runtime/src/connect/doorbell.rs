//! The connection on which a relay listens to the doorbell. It signs in like those of the pool.

use std::sync::Arc;

use outbox_store::Store;

use crate::connect::credentials;
use crate::connect::database::Connector;
use crate::connect::error::Error;
use crate::connect::tls;
use crate::settings::Database;

/// The same store with a doorbell. A relay opens its connection only while it lingers.
///
/// # Errors
/// [`Error::CaFile`] if the certificate authorities cannot be read.
pub fn with_doorbell(store: Store, database: &Database) -> Result<Store, Error> {
    let (credentials, tls) = (credentials::source(database), tls::connector(&database.security)?);
    let database = database.clone();
    Ok(store.with_doorbell(Arc::new(move |payloads| {
        let connector = Connector::with_tls(&database, Arc::clone(&credentials), tls.clone());
        let settings = database.connection.clone();
        Box::pin(async move { connector.notifying(payloads).open(&settings).await })
    })))
}
