//! The relay or a peer on a database of its own, sending to an endpoint that takes as long as SQS.

use std::path::Path;

use tokio_postgres::Client;

use super::earlier;
use crate::cluster::Cluster;
use crate::endpoint::{Endpoint, LIKE_SQS};
use crate::load::{self, DESTINATION, Groups};
use crate::peers::{About, Peer, Process, Workload};
use crate::pooler::Pooler;
use crate::programs::{Programs, Service};

/// The interval at which a peer purges by itself. It is longer than any measurement.
const PURGE_SECONDS: u64 = 600;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum System<'a> {
    /// `outbox relay` with default settings.
    Relay,
    /// The same through `PgBouncer`.
    PooledRelay,
    /// The relay of this checkout of an earlier commit, on that commit's schema.
    Baseline(&'a Path),
    Peer(Peer),
}

impl<'a> System<'a> {
    /// The checkout of an earlier commit. The page shows no such system.
    pub(super) fn checkout(self) -> Option<&'a Path> {
        match self {
            Self::Baseline(checkout) => Some(checkout),
            _ => None,
        }
    }

    pub(super) fn supports(self, groups: Groups) -> bool {
        match self {
            Self::Peer(peer) => groups == Groups::None || peer.has_groups(),
            _ => true,
        }
    }

    /// For the name of a figure.
    pub(super) fn key(self) -> String {
        match self {
            Self::Relay => "relay".to_owned(),
            Self::PooledRelay => "pooled_relay".to_owned(),
            Self::Baseline(_) => "baseline".to_owned(),
            Self::Peer(peer) => peer.name().to_lowercase().replace('-', "_"),
        }
    }
}

/// A system that has its schema, and sends once it is started. With groups, it sends to a FIFO
/// queue.
pub(super) struct Setup<'a> {
    cluster: &'a Cluster,
    pub(super) database: String,
    pub(super) about: About,
    pub(super) client: Client,
    pub(super) endpoint: Endpoint,
    sender: Sender,
    _pooler: Option<Pooler>,
}

enum Sender {
    Relay(Programs, Option<Service>),
    Peer(Process),
}

impl<'a> Setup<'a> {
    pub(super) async fn new(
        cluster: &'a Cluster,
        system: System<'_>,
        groups: Groups,
    ) -> anyhow::Result<Self> {
        let database = format!("{}_{}", system.key(), groups.key());
        let (endpoint, url) = (Endpoint::start(LIKE_SQS)?, cluster.url(&database));
        let queue = endpoint.queue_for(groups);
        if let System::Peer(peer) = system {
            cluster.empty(&database).await?;
            let workload = if groups == Groups::None { Workload::Day } else { Workload::Groups };
            let process = peer.prepare(&url, &queue, workload, PURGE_SECONDS).await?;
            let (about, client) = (process.about.clone(), cluster.client_of(&database).await?);
            let sender = Sender::Peer(process);
            return Ok(Self { cluster, database, about, client, endpoint, sender, _pooler: None });
        }
        let (checkout, is_pooled) = (system.checkout(), system == System::PooledRelay);
        let name = if is_pooled { "Relay through PgBouncer" } else { "Relay" }.to_owned();
        let client = earlier::database(cluster, &database, checkout).await?;
        load::define_enqueue(&client).await?;
        let pooler = if is_pooled { Some(Pooler::start(cluster, &database).await?) } else { None };
        let url = pooler.as_ref().map_or(&url, |pooler| &pooler.url);
        let programs = Programs::new(url, &endpoint, &queue)
            .of_checkout(checkout)
            .with("OUTBOX_RETENTION_HOURS", "0");
        let about = About { name };
        let sender = Sender::Relay(programs, None);
        Ok(Self { cluster, database, about, client, endpoint, sender, _pooler: pooler })
    }

    /// Starts the relay early, so that it is connected like a peer before [`Self::start`]. Its
    /// destination is paused until then.
    pub(super) async fn stand_by(&mut self) -> anyhow::Result<()> {
        if let Sender::Relay(programs, service) = &mut self.sender {
            programs.must(&["pause", DESTINATION, "--reason", "the backlog is loaded"]).await?;
            *service = Some(programs.service()?);
        }
        Ok(())
    }

    pub(super) async fn start(&mut self) -> anyhow::Result<()> {
        match &mut self.sender {
            Sender::Relay(programs, Some(_)) => {
                programs.must(&["resume", DESTINATION, "--reason", "the race begins"]).await?;
            }
            Sender::Relay(programs, service) => *service = Some(programs.service()?),
            Sender::Peer(process) => process.start_sending().await?,
        }
        Ok(())
    }

    /// The process id of the relay or the peer.
    pub(super) fn sender_id(&self) -> anyhow::Result<String> {
        match &self.sender {
            Sender::Relay(_, Some(service)) => service.id(),
            Sender::Relay(_, None) => anyhow::bail!("the relay has not started"),
            Sender::Peer(process) => process.id(),
        }
    }

    /// Deletes the messages that the relay has sent.
    pub(super) async fn purge(&self) -> anyhow::Result<()> {
        let Sender::Relay(programs, _) = &self.sender else {
            anyhow::bail!("a peer purges by itself")
        };
        programs.must(&["purge"]).await
    }

    /// Also drops the database, so that its vacuum can't disturb the next system.
    pub(super) async fn stop(self) -> anyhow::Result<()> {
        match self.sender {
            Sender::Relay(_, Some(service)) => service.stop().await?,
            Sender::Relay(_, None) => {}
            Sender::Peer(process) => process.stop().await?,
        }
        self.cluster.remove(&self.database).await
    }
}
