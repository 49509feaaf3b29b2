//! Connections to the database: a small pool for repeated work, and a single connection for the
//! command line.

use std::sync::Arc;
use std::time::Duration;

use deadpool_postgres::{
    ClientWrapper, Connect, Hook, HookError, Manager, ManagerConfig, Metrics, Pool, QueueMode,
    RecyclingMethod, Runtime,
};
use outbox_store::ping::is_alive;
use outbox_store::{Cancel, Schema, Store};
use tokio_postgres::{CancelToken, Client, Config};

use crate::connect::connector::{Connector, send_cancel};
use crate::connect::credentials::{self, Credentials};
use crate::connect::error::Error;
use crate::connect::explain::explain_failure;
use crate::connect::idle::Idle;
use crate::connect::lifetime::{Lifetime, Supplier};
use crate::connect::tls;
use crate::settings::{CONNECTIONS, Database};

/// How long to wait for a connection while all of them are in use.
const WAIT_TIMEOUT: Duration = Duration::from_secs(5);

/// A pool of at most two connections, with the settings' login. It connects and fetches credentials
/// only on first use.
///
/// A connection that was idle for a second is pinged before it is used. During a function's freeze,
/// the server or a firewall may have closed it, and that must not cost a run. A busy connection is
/// not pinged, because that would double the round trips of each claim and mark.
///
/// Connections are replaced within 30 seconds, so that they follow the host name to another
/// database. They stay in use while no new one can be opened.
///
/// # Errors
/// [`Error::CaFile`] if the certificate authorities cannot be read.
pub fn pool(database: &Database) -> Result<Pool, Error> {
    pool_with(database, credentials::of(database))
}

/// The same with other credentials.
///
/// # Errors
/// [`Error::CaFile`] if the certificate authorities cannot be read.
pub fn pool_with(database: &Database, credentials: Arc<dyn Credentials>) -> Result<Pool, Error> {
    Ok(renewing_pool(database, Connector::new(database, credentials)?, WhenOld::Renew))
}

/// The outbox in that schema, for operators and the purge. It never uses an old connection, and
/// cancels the statements that time out.
pub fn store(database: &Database, schema: Schema) -> Result<Store, Error> {
    let connector = Connector::new(database, credentials::of(database))?;
    let cancel = connector.cancel();
    Ok(store_on(database, schema, renewing_pool(database, connector, WhenOld::Close), cancel))
}

pub(super) fn store_on(database: &Database, schema: Schema, pool: Pool, cancel: Cancel) -> Store {
    let store = Store::new(pool, schema).behind_session_pooler(database.is_session_pooler);
    store.owning_its_pool().cancelling_with(cancel)
}

/// What a pool does with a connection whose life is over.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum WhenOld {
    /// It serves until its successor works.
    Renew,
    /// The caller gets a new one, or an error.
    Close,
}

fn renewing_pool(database: &Database, connector: Connector, when_old: WhenOld) -> Pool {
    let lifetime = Lifetime::new(database, connector);
    let check = check_before_use(database, Some((Arc::clone(&lifetime), when_old)));
    let pool = pool_on(database, Supplier(Arc::clone(&lifetime)), check);
    lifetime.attach(&pool);
    pool
}

/// Refuses a connection that is dead, or that has a successor.
pub(super) fn check_before_use(
    database: &Database,
    lifetime: Option<(Arc<Lifetime>, WhenOld)>,
) -> Hook {
    let idle = Idle::new(database.idle_timeout);
    Hook::async_fn(move |client: &mut ClientWrapper, metrics: &Metrics| {
        let was_idle = idle.needs_ping(metrics);
        let is_closed = client.is_closed() || (was_idle && idle.has_expired(metrics));
        let lifetime = lifetime.clone();
        Box::pin(async move {
            if is_closed {
                return Err(HookError::message("closed"));
            }

            if let Some((lifetime, when_old)) = lifetime {
                if when_old == WhenOld::Close && lifetime.is_due() {
                    return Err(HookError::message("open for too long"));
                }
                lifetime.renew_if_due();
                if was_idle {
                    lifetime.settled().await;
                }
                if lifetime.has_retired(metrics) {
                    return Err(HookError::message("replaced"));
                }
            }

            if was_idle && !is_alive(client).await {
                return Err(HookError::message("no answer"));
            }
            Ok(())
        })
    })
}

/// Both connections may be waiting for the database to resume.
pub(super) fn wait_timeout(database: &Database) -> Duration {
    WAIT_TIMEOUT + database.idle_timeout.map_or(Duration::ZERO, |_| database.connect_timeout)
}

pub(super) fn pool_on(database: &Database, connector: impl Connect + 'static, check: Hook) -> Pool {
    let without_ping = ManagerConfig { recycling_method: RecyclingMethod::Fast };
    // The connector knows the address, so the pool's own `Config` stays empty.
    let manager = Manager::from_connect(Config::new(), connector, without_ping);
    // The connector sets the time limit for opening one, because it knows which step hung.
    Pool::builder(manager)
        .max_size(CONNECTIONS)
        // The one used last is the one most likely alive.
        .queue_mode(QueueMode::Lifo)
        .pre_recycle(check)
        .wait_timeout(Some(wait_timeout(database)))
        .runtime(Runtime::Tokio1)
        .build()
        .expect("a runtime is given, and that is all a pool demands")
}

/// One connection of its own, outside any pool.
///
/// # Errors
/// [`Error`] says in one sentence what failed and what to check.
///
/// # Cancellation
/// Leaves nothing behind: a half-open connection is closed.
pub async fn connect(database: &Database) -> Result<Client, Error> {
    let connector = Connector::new(database, credentials::of(database))?;
    let opened = connector.open().await;
    let (client, _task) = opened.map_err(|error| explain_failure(database, &error))?;
    Ok(client)
}

/// Asks the server to cancel the statement that a connection is running. The server doesn't say
/// whether it did.
pub async fn cancel_statement(database: &Database, token: &CancelToken) {
    if let Ok(tls) = tls::connector(database) {
        send_cancel(token.clone(), tls).await;
    }
}
