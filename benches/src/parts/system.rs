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

pub(super) const DATABASE: &str = "day";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum System<'a> {
    /// `outbox relay` with default settings.
    Relay,
    /// The same through `PgBouncer`.
    PooledRelay,
    /// The relay of this checkout of an earlier commit, on that commit's schema.
    Baseline(&'a Path),
    /// The same through `PgBouncer`.
    PooledBaseline(&'a Path),
    Peer(Peer),
}

impl<'a> System<'a> {
    /// The checkout of an earlier commit. The page shows no such system.
    pub(super) fn checkout(self) -> Option<&'a Path> {
        match self {
            Self::Baseline(checkout) | Self::PooledBaseline(checkout) => Some(checkout),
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
            Self::PooledBaseline(_) => "pooled_baseline".to_owned(),
            Self::Peer(peer) => peer.name().to_lowercase().replace('-', "_"),
        }
    }
}

/// A system that has its schema, and sends once it is started. With groups, it sends to a FIFO
/// queue.
pub(super) struct Setup {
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

impl Setup {
    pub(super) async fn new(
        cluster: &Cluster,
        system: System<'_>,
        groups: Groups,
        purge_seconds: u64,
    ) -> anyhow::Result<Self> {
        let (endpoint, url) = (Endpoint::start(LIKE_SQS)?, cluster.url(DATABASE));
        let (queue, workload) = match groups {
            Groups::None => (endpoint.queue_url(), Workload::Day),
            _ => (endpoint.fifo_queue_url(), Workload::Groups),
        };
        if let System::Peer(peer) = system {
            cluster.empty(DATABASE).await?;
            let process = peer.prepare(&url, &queue, workload, purge_seconds).await?;
            let (about, client) = (process.about.clone(), cluster.client_of(DATABASE).await?);
            return Ok(Self {
                about,
                client,
                endpoint,
                sender: Sender::Peer(process),
                _pooler: None,
            });
        }
        let checkout = system.checkout();
        let is_pooled = matches!(system, System::PooledRelay | System::PooledBaseline(_));
        let name = if is_pooled { "Relay through PgBouncer" } else { "Relay" }.to_owned();
        let client = earlier::database(cluster, DATABASE, checkout).await?;
        load::define_enqueue(&client).await?;
        let pooler = if is_pooled { Some(Pooler::start(cluster, DATABASE).await?) } else { None };
        let url = pooler.as_ref().map_or(&url, |pooler| &pooler.url);
        let programs = Programs::new(url, &endpoint, &queue)
            .of_checkout(checkout)
            .with("OUTBOX_RETENTION_HOURS", "0");
        let about = About { name, settings: "default settings".to_owned() };
        Ok(Self { about, client, endpoint, sender: Sender::Relay(programs, None), _pooler: pooler })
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

    /// Deletes the messages that the relay has sent, and returns whether that worked. A peer purges
    /// by itself.
    pub(super) async fn purge(&self) -> anyhow::Result<bool> {
        let Sender::Relay(programs, _) = &self.sender else { return Ok(true) };
        let output = programs.outbox(&["purge"]).await?;
        if !output.status.success() {
            eprintln!("  outbox purge failed: {}", String::from_utf8_lossy(&output.stderr));
        }
        Ok(output.status.success())
    }

    pub(super) async fn stop(self) -> anyhow::Result<()> {
        match self.sender {
            Sender::Relay(_, Some(service)) => service.stop().await,
            Sender::Relay(_, None) => Ok(()),
            Sender::Peer(process) => process.stop().await,
        }
    }
}
