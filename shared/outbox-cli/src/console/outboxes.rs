//! Finds the outbox that a page's request is for.

use outbox_ops::Failure;
use outbox_runtime::settings::SourceRole;

use crate::all_sources::AllSources;
use crate::backend::Backend;

pub(super) enum Outboxes {
    /// The only outbox, or the source that the console was started for.
    One(Backend),
    /// The sources of the settings, or an admin function. That may have a single outbox, which only
    /// its answers show.
    Any(AllSources),
}

impl Outboxes {
    pub(super) async fn open(via: Option<&str>) -> Result<Self, Failure> {
        match Backend::open(via).await {
            Ok(Backend::Function(function)) if crate::source::chosen().is_none() => {
                Ok(Self::Any(AllSources::Function(function)))
            }
            Err(failure) if failure.needs_source() => {
                AllSources::open(via, SourceRole::Admin).await.map(Self::Any)
            }
            backend => backend.map(Self::One),
        }
    }

    /// The database's address, or the function's name. It holds no secret.
    pub(super) fn name(&self) -> String {
        match self {
            Self::One(backend) => backend.name(),
            Self::Any(AllSources::Direct(direct)) => direct.base.settings.database.address(),
            Self::Any(AllSources::Function(function)) => function.label(),
        }
    }

    /// Runs `work` on that source, or without one. Work that `is_long` gets its own connections, so
    /// that pages don't wait for it.
    pub(super) async fn with<T>(
        &self,
        source: Option<&str>,
        is_long: bool,
        work: impl AsyncFnOnce(&Backend) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        match (self, source) {
            (Self::One(backend), _) if source.is_none() || source == backend.source() => {
                work(backend).await
            }
            (Self::One(backend), _) => Err(match backend.source() {
                Some(own) => {
                    Failure::usage(format!("this console was started with --source {own}"))
                }
                None => Failure::usage("this console has a single outbox, and no sources"),
            }),
            (Self::Any(AllSources::Function(function)), _) => {
                work(&function.on_source(source)).await
            }
            (Self::Any(AllSources::Direct(_)), None) => Err(Failure::source_needed()),
            (Self::Any(sources @ AllSources::Direct(direct)), Some(name)) => {
                // This renews the list, in which the source may have moved.
                Box::pin(direct.catalogue.find(name)).await?;
                if is_long {
                    return work(&Backend::of(direct.context(name)?)?).await;
                }
                sources.with(name, work).await
            }
        }
    }
}
