//! Starts the listeners, the purge and the watcher, and then sends until stopped.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::SystemTime;

use outbox_runtime::Settings;
use outbox_runtime::advice::Failure;
use outbox_runtime::aws_access::sign_in_for;
use outbox_runtime::settings::{self, SourceEntry, SourceRole, Sources};
use outbox_sources::Catalogue;
use outbox_store::ListedSource;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio_util::sync::CancellationToken;

use crate::health::{self, Heartbeat};
use crate::metrics::PrometheusMetrics;
use crate::publisher::CountingPublisher;
use crate::relay::{RelayParts, listed};
use crate::served::Served;
use crate::{http, purge, reload};

/// How to run the service.
pub struct Service<'a> {
    /// With `source`, they are already that source's own.
    pub settings: &'a Settings,
    /// Set to serve one source as if it were a single outbox.
    pub source: Option<&'a SourceEntry>,
    /// Set with `source`.
    pub listed: Option<Arc<dyn ListedSource>>,
    /// The name on claimed rows and runs.
    pub name: String,
    /// For `outbox health`.
    pub health_port: Option<u16>,
    /// For metrics and health checks.
    pub listen: Option<SocketAddr>,
}

impl Service<'_> {
    /// Serves until stopped.
    ///
    /// # Errors
    /// If it can't start, or if no outbox can be served until somebody changes something.
    pub async fn run(self, stop: &CancellationToken) -> Result<(), Failure> {
        let Self { settings, source, name, .. } = self;
        let relay = &settings.relay;
        let hangup = hangups()?;
        let settings::ServiceSettings { destinations_file, purge_database, .. } =
            settings::ServiceSettings::from_env()?;
        let sources = Sources::from_env().filter(|_| source.is_none());
        let catalogue_of = |sources: Option<Sources>, settings: &Settings, role| match sources {
            Some(_) => Catalogue::new(sources, settings, role),
            None => Catalogue::single(settings, role, self.listed.clone()),
        };
        let heartbeat = Heartbeat::new(relay.enabled, relay.policy.lease);
        let metrics = Arc::new(PrometheusMetrics::new());
        if let Some(port) = self.health_port {
            health::listen(port, heartbeat.clone())?;
        }
        if let Some(address) = self.listen {
            http::listen(address, heartbeat.clone(), Arc::clone(&metrics))?;
        }
        let purge_database = match (purge_database, source) {
            (Some(base), Some(source)) => {
                Some(source.database(&base, SourceRole::Admin).map_err(Failure::usage)?)
            }
            (database, _) => database,
        };
        let purges_as = purge_database.as_ref().map_or("off".to_owned(), ToString::to_string);
        if let Some(database) = purge_database {
            let mut own = settings.clone();
            own.database = database;
            let mut sources = sources.clone();
            if let Some(sources) = &mut sources {
                sources.n_at_once = 1; // The relay's connections come first.
            }
            let served = Served::new(sources.clone(), settings);
            let catalogue = catalogue_of(sources, &own, SourceRole::Admin)?;
            // Without a value, no alert would fire for a purge that never reaches its database.
            metrics.last_purge_ended_at(SystemTime::now());
            purge::start(own, catalogue, served, name.clone(), Arc::clone(&metrics))?;
        }
        if !relay.enabled {
            tracing::warn!("nothing is sent, because OUTBOX_ENABLED is false");
            stop.cancelled().await;
            return Ok(());
        }

        let catalogue = catalogue_of(sources, settings, SourceRole::Relay)?;
        // Fetching AWS credentials can hang.
        let signed_in = Box::pin(stop.run_until_cancelled(sign_in_for(&relay.destinations))).await;
        let Some(aws) = signed_in.transpose()? else { return Ok(()) };
        let counting = Arc::clone(&metrics);
        let publisher = CountingPublisher::new(&aws, move |request| counting.answered(request));
        let file = reload::watch(
            destinations_file,
            &relay.destinations,
            aws.clone(),
            Arc::clone(&metrics),
        )?;
        // The settings come from many places, so the log says which ones count.
        tracing::info!(
            database = %settings.database,
            source = source.map(SourceEntry::name),
            schema = %settings.schema,
            destinations = listed(&file.destinations.borrow()),
            poll_ms = u64::try_from(relay.policy.poll.as_millis()).unwrap_or(u64::MAX),
            purge = purges_as,
            "relay started"
        );
        let policy = relay.policy.clone();
        let parts =
            RelayParts { catalogue, aws, publisher, policy, name, file, heartbeat, metrics };
        Box::pin(parts.serve(hangup, stop)).await
    }
}

fn hangups() -> Result<Signal, Failure> {
    signal(SignalKind::hangup())
        .map_err(|error| Failure::problem(format!("cannot listen to signals: {error}")))
}
