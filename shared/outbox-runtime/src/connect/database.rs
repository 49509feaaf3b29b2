//! Connections to the database: a small pool for repeated work, and a single connection for the
//! command line.
//!
//! Everything here ends in bounded time, well under the 10 seconds that Lambda gives a cold start,
//! whatever the network does. Only a database that pauses gets longer, so that it can resume.

use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use deadpool_postgres::{
    ClientWrapper, Connect, Hook, HookError, Manager, ManagerConfig, Metrics, Pool, QueueMode,
    RecyclingMethod, Runtime,
};
use outbox_store::ping::is_alive;
use outbox_store::{Cancel, Schema, Store};
use tokio::sync::mpsc::UnboundedSender;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio::time::Instant;
use tokio_postgres::error::SqlState;
use tokio_postgres::{AsyncMessage, CancelToken, Client, Config};
use tokio_postgres_rustls::MakeRustlsConnect;

use crate::connect::carried::{Unopened, carried};
use crate::connect::credentials::{self, Asked, Credentials, Login};
use crate::connect::error::Error;
use crate::connect::explain::{explain_failure, may_be_resuming, refuses_login};
use crate::connect::idle::Idle;
use crate::connect::lifetime::{Lifetime, Supplier};
use crate::connect::tls;
use crate::settings::{CONNECTIONS, Database};

/// How long sending a cancel request may take.
const CANCEL_TIMEOUT: Duration = Duration::from_secs(2);

/// How long to wait for a connection while all of them are in use.
const WAIT_TIMEOUT: Duration = Duration::from_secs(5);

/// How long a connection may take to close properly. After that it is cut, even if it still waits for an answer.
pub(super) const CLOSE_WITHIN: Duration = Duration::from_millis(200);

/// The wait between attempts to reach a database that is resuming.
const RETRY_PAUSE: Duration = Duration::from_millis(250);

/// A pool of at most two connections, with the settings' login. It connects and fetches credentials
/// only on first use.
///
/// A connection that was idle for a second is pinged before it is used. During a function's freeze,
/// the server or a firewall may have closed it, and that must not cost a run. A busy connection is
/// not pinged, because that would double the round trips of each claim and mark.
///
/// Connections are replaced after 30 seconds, so that they follow the host name to another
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
    let manager = Manager::from_connect(database.connection.clone(), connector, without_ping);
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
    let opened = connector.open(&database.connection).await;
    let (client, _task) = opened.map_err(|error| explain_failure(database, &error))?;
    Ok(client)
}

/// Asks the server to cancel the statement that a connection is running. The server doesn't say whether it did.
pub async fn cancel_statement(database: &Database, token: &CancelToken) {
    if let Ok(tls) = tls::connector(&database.security) {
        send_cancel(token.clone(), tls).await;
    }
}

async fn send_cancel(token: CancelToken, tls: MakeRustlsConnect) {
    _ = tokio::time::timeout(CANCEL_TIMEOUT, token.cancel_query(tls)).await;
}

/// Adds `NAME=VALUE` to the settings that a session starts with.
pub(super) fn with_option(config: &Config, setting: &str) -> Config {
    let options = config.get_options().map(|given| format!("{given} ")).unwrap_or_default();
    let mut config = config.clone();
    config.options(format!("{options}-c {setting}"));
    config
}

/// `PgBouncer` returns 08P01 and RDS Proxy 0A000. Both mention the option in their message.
pub(super) fn refuses_options(error: &tokio_postgres::Error) -> bool {
    error.as_db_error().is_some_and(|answer| {
        [SqlState::PROTOCOL_VIOLATION, SqlState::FEATURE_NOT_SUPPORTED].contains(answer.code())
            && answer.message().contains("option")
    })
}

/// Opens connections, each with the credentials that are current at that moment.
pub(super) struct Connector {
    tls: MakeRustlsConnect,
    credentials: Arc<dyn Credentials>,
    /// For the credentials, and again for the connection.
    time: Duration,
    /// Set for a database that pauses.
    idle_timeout: Option<Duration>,
    /// Whether a pooler has refused the idle timeout.
    is_pooled: AtomicBool,
    /// It gets the payloads of the connections' notifications.
    notifications: Option<UnboundedSender<String>>,
}

pub(super) type OpenResult = Result<(Client, JoinHandle<()>), tokio_postgres::Error>;

/// A connection that gets [`CLOSE_WITHIN`] to close when it is dropped.
pub(super) struct Opened {
    pub(super) client: Client,
    in_use: oneshot::Sender<()>,
}

impl From<(Client, JoinHandle<()>)> for Opened {
    fn from((client, task): (Client, JoinHandle<()>)) -> Self {
        let (in_use, dropped) = oneshot::channel();
        tokio::spawn(async move {
            _ = dropped.await;
            tokio::time::sleep(CLOSE_WITHIN).await;
            task.abort();
        });
        Self { client, in_use }
    }
}

impl Opened {
    /// The pool aborts the task of a connection that it drops, and the server would log each as
    /// lost. So the pool gets a stand-in.
    pub(super) fn for_pool(self) -> (Client, JoinHandle<()>) {
        let Self { client, mut in_use } = self;
        (client, tokio::spawn(async move { in_use.closed().await }))
    }
}

impl Connector {
    pub(super) fn new(
        database: &Database,
        credentials: Arc<dyn Credentials>,
    ) -> Result<Self, Error> {
        Ok(Self::with_tls(database, credentials, tls::connector(&database.security)?))
    }

    pub(super) fn with_tls(
        database: &Database,
        credentials: Arc<dyn Credentials>,
        tls: MakeRustlsConnect,
    ) -> Self {
        Self {
            tls,
            credentials,
            time: database.connect_timeout,
            idle_timeout: database.idle_timeout,
            is_pooled: AtomicBool::new(false),
            notifications: None,
        }
    }

    pub(super) fn notifying(self, notifications: UnboundedSender<String>) -> Self {
        Self { notifications: Some(notifications), ..self }
    }

    /// How a store cancels a statement on these connections.
    pub(super) fn cancel(&self) -> Cancel {
        let tls = self.tls.clone();
        Arc::new(move |token| Box::pin(send_cancel(token, tls.clone())))
    }

    /// Has the server close the connection when it is idle, because a frozen function can't.
    ///
    /// A pooler refuses or drops a startup option. It would pass a `SET` on to a session that other clients share.
    pub(super) async fn open_for_pool(&self, settings: &Config) -> OpenResult {
        if let Some(timeout) = self.idle_timeout
            && !self.is_pooled.load(Ordering::Relaxed)
        {
            let option = format!("idle_session_timeout={}s", timeout.as_secs());
            match self.open(&with_option(settings, &option)).await {
                Err(error) if refuses_options(&error) => {}
                answer => return answer,
            }
            self.is_pooled.store(true, Ordering::Relaxed);
            tracing::info!("the pooler refused the idle timeout; its own settings apply");
        }
        self.open(settings).await
    }

    /// Opens a connection. If the server refuses the login, it tries once more with renewed
    /// credentials.
    pub(super) async fn open(&self, settings: &Config) -> OpenResult {
        let login = self.in_time(self.credentials.login()).await?;
        let error = match self.open_as(&login, settings).await {
            Err(error) if error.as_db_error().is_some_and(refuses_login) => error,
            answer => return answer,
        };
        let Some(other) = self.in_time(self.credentials.renewed(&login)).await? else {
            return Err(error);
        };
        tracing::info!("the database refused the credentials; retrying with newer ones");
        self.open_as(&other, settings).await
    }

    async fn in_time<T>(&self, asked: Asked<'_, T>) -> Result<T, tokio_postgres::Error> {
        let failure = match tokio::time::timeout(self.time, asked).await {
            Ok(Ok(answer)) => return Ok(answer),
            Ok(Err(error)) => Unopened::Credentials(error),
            Err(_) => Unopened::CredentialsLate,
        };
        Err(carried(failure).await)
    }

    async fn open_as(&self, login: &Login, settings: &Config) -> OpenResult {
        let config = match login.fill(settings) {
            Ok(config) => config,
            Err(error) => return Err(carried(error.into()).await),
        };
        let deadline = Instant::now() + self.time;
        // The last attempt needs time too, or a timeout would hide the server's answer.
        let may_retry =
            || self.idle_timeout.is_some() && Instant::now() + 2 * RETRY_PAUSE < deadline;
        loop {
            let opening = open(&config, self.tls.clone(), self.notifications.clone());
            match tokio::time::timeout_at(deadline, opening).await {
                Ok(Err(error)) if may_be_resuming(&error) && may_retry() => {
                    tracing::debug!("waiting for the database to resume");
                    tokio::time::sleep(RETRY_PAUSE).await;
                }
                Ok(answer) => return answer,
                Err(_) => return Err(carried(Unopened::NoAnswer).await),
            }
        }
    }
}

/// Opens a connection and starts the task that moves its bytes.
async fn open(
    config: &Config,
    tls: MakeRustlsConnect,
    notifications: Option<UnboundedSender<String>>,
) -> OpenResult {
    let (client, mut connection) = config.connect(tls).await?;
    let task = tokio::spawn(async move {
        while let Some(message) = poll_fn(|context| connection.poll_message(context)).await {
            match (message, &notifications) {
                (Ok(AsyncMessage::Notification(it)), Some(to)) => {
                    _ = to.send(it.payload().to_owned());
                }
                (Ok(_), _) => {}
                // The client's caller gets an error too, and logs that.
                (Err(error), _) => return tracing::debug!(%error, "database connection lost"),
            }
        }
    });
    Ok((client, task))
}
