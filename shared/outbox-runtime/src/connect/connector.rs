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
use tokio_postgres::{AsyncMessage, CancelToken, Client};
use tokio_postgres_rustls::MakeRustlsConnect;

use crate::connect::carried::{Unopened, carried};
use crate::connect::classify::{Answer, Reason, Weight, classify};
use crate::connect::credentials::{Asked, Credentials, Login};
use crate::connect::error::Error;
use crate::connect::{attempt, tls};
use crate::settings::{Database, Parameters};

/// How long sending a cancel request may take.
const CANCEL_TIMEOUT: Duration = Duration::from_secs(2);

/// How long a connection may take to close properly. After that it is cut, even if it still waits
/// for an answer.
pub(super) const CLOSE_WITHIN: Duration = Duration::from_millis(200);

/// The wait between attempts to reach a database that is resuming.
const RETRY_PAUSE: Duration = Duration::from_millis(250);

/// Opens connections, each with the credentials that are current at that moment.
pub(super) struct Connector {
    database: Database,
    tls: MakeRustlsConnect,
    credentials: Arc<dyn Credentials>,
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
        Ok(Self::with_tls(database, credentials, tls::connector(database)?))
    }

    pub(super) fn with_tls(
        database: &Database,
        credentials: Arc<dyn Credentials>,
        tls: MakeRustlsConnect,
    ) -> Self {
        Self {
            database: database.clone(),
            tls,
            credentials,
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

    /// Opens a connection that stays open however long it is idle.
    pub(super) async fn open(&self) -> OpenResult {
        Box::pin(self.open_with_retries(None)).await
    }

    /// Has the server close the connection when it is idle, because a frozen function can't.
    ///
    /// A pooler refuses or drops a startup option. It would pass a `SET` on to a session that other
    /// clients share.
    pub(super) async fn open_for_pool(&self) -> OpenResult {
        let is_pooled = self.is_pooled.load(Ordering::Relaxed);
        Box::pin(self.open_with_retries(self.database.idle_timeout.filter(|_| !is_pooled))).await
    }

    /// Tries again in three cases:
    ///
    /// - once without the idle timeout, if a pooler refuses it;
    /// - once with newer credentials, if the server refuses the login;
    /// - until the time is up, while a database that pauses may be resuming.
    ///
    /// In the first two cases, the time starts anew. One address's failure is enough for each case.
    async fn open_with_retries(&self, mut idle_timeout: Option<Duration>) -> OpenResult {
        let mut login = self.in_time(self.credentials.login()).await?;
        let mut is_renewed = false;
        let mut started = Instant::now();
        // The failure that began a wait. If the time runs out, it may say more than the last one.
        let mut earlier = None;
        loop {
            let parameters = self.parameters(&login, idle_timeout).await?;
            let deadline = started + self.database.connect_timeout;
            let errors =
                match attempt::connect(&self.database, &parameters, &self.tls, deadline).await {
                    Ok((client, connection)) => return Ok((client, self.spawn(connection))),
                    Err(errors) => errors,
                };

            let reasons = || errors.iter().map(classify);
            let refuses_option = reasons().any(|reason| reason.is(Answer::OptionRefused));
            let refuses_login = reasons().any(Reason::refuses_login);
            let may_be_resuming = reasons().any(Reason::may_be_resuming)
                && reasons().all(|reason| reason.weight() < Weight::FinalAnswer);
            let error = weightiest(earlier.take().into_iter().chain(errors));

            if idle_timeout.is_some() && refuses_option {
                tracing::info!("the pooler refused the idle timeout; its own settings apply");
                self.is_pooled.store(true, Ordering::Relaxed);
                (idle_timeout, started) = (None, Instant::now());
            } else if !is_renewed
                && refuses_login
                && let Some(newer) = self.in_time(self.credentials.renewed(&login)).await?
            {
                tracing::info!("the database refused the credentials; retrying with newer ones");
                (login, is_renewed, started) = (newer, true, Instant::now());
            } else if may_be_resuming && self.may_wait(deadline) {
                tracing::debug!("waiting for the database to resume");
                earlier = Some(error);
                tokio::time::sleep(RETRY_PAUSE).await;
            } else {
                self.credentials.doubt();
                return Err(error);
            }
        }
    }

    /// The last attempt needs time too, or a timeout would hide the server's answer.
    fn may_wait(&self, deadline: Instant) -> bool {
        self.database.idle_timeout.is_some() && Instant::now() + 2 * RETRY_PAUSE < deadline
    }

    /// Fetching credentials has a time limit of its own, as long as that for connecting.
    async fn in_time<T>(&self, asked: Asked<'_, T>) -> Result<T, tokio_postgres::Error> {
        let failure = match tokio::time::timeout(self.database.connect_timeout, asked).await {
            Ok(Ok(answer)) => return Ok(answer),
            Ok(Err(error)) => Unopened::Credentials(error),
            Err(_) => Unopened::CredentialsLate,
        };
        Err(carried(failure).await)
    }

    async fn parameters(
        &self,
        login: &Login,
        idle_timeout: Option<Duration>,
    ) -> Result<Parameters, tokio_postgres::Error> {
        let mut parameters = match login.complete(&self.database.parameters) {
            Ok(parameters) => parameters,
            Err(error) => return Err(carried(error.into()).await),
        };
        if let Some(timeout) = idle_timeout {
            parameters.add_startup_setting(&format!("idle_session_timeout={}s", timeout.as_secs()));
        }
        Ok(parameters)
    }

    /// Starts the task that moves the connection's bytes.
    fn spawn(&self, mut connection: attempt::Connection) -> JoinHandle<()> {
        let notifications = self.notifications.clone();
        tokio::spawn(async move {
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
        })
    }
}

/// Of equal ones, the last.
fn weightiest(errors: impl Iterator<Item = tokio_postgres::Error>) -> tokio_postgres::Error {
    errors.max_by_key(|error| classify(error).weight()).expect("a failed attempt has an error")
}

pub(super) async fn send_cancel(token: CancelToken, tls: MakeRustlsConnect) {
    _ = tokio::time::timeout(CANCEL_TIMEOUT, token.cancel_query(tls)).await;
}
