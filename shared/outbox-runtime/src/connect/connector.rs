//! Opens one connection to the database.
//!
//! Everything here ends in bounded time, well under the 10 seconds that Lambda gives a cold start,
//! whatever the network does. Only a database that pauses gets longer, so that it can resume.

use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use outbox_store::Cancel;
use tokio::sync::mpsc::UnboundedSender;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio::time::Instant;
use tokio_postgres::error::SqlState;
use tokio_postgres::{AsyncMessage, CancelToken, Client, Config};
use tokio_postgres_rustls::MakeRustlsConnect;

use crate::connect::carried::{Unopened, carried};
use crate::connect::credentials::{Asked, Credentials, Login};
use crate::connect::error::Error;
use crate::connect::explain::{may_be_resuming, refuses_login};
use crate::connect::tls;
use crate::settings::Database;

/// How long sending a cancel request may take.
const CANCEL_TIMEOUT: Duration = Duration::from_secs(2);

/// How long a connection may take to close properly. After that it is cut, even if it still waits
/// for an answer.
pub(super) const CLOSE_WITHIN: Duration = Duration::from_millis(200);

/// The wait between attempts to reach a database that is resuming.
const RETRY_PAUSE: Duration = Duration::from_millis(250);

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
    /// A pooler refuses or drops a startup option. It would pass a `SET` on to a session that other
    /// clients share.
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

pub(super) async fn send_cancel(token: CancelToken, tls: MakeRustlsConnect) {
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
