//! What the commands with `--all-sources` share. A source that fails doesn't stop the others, and
//! nothing is undone.

use std::collections::HashMap;

use outbox_ops::{Failure, SourceNames};
use outbox_runtime::settings::SourceRole;

use super::AllSources;
use super::summary::{Judged, Summary};
use super::visits::{Bar, SourceResults};
use crate::backend::Backend;
use crate::source::chosen;

/// The list is read once, so a change reaches no source that its preview left out.
pub(crate) struct Steering {
    sources: AllSources,
    names: SourceNames,
}

impl Steering {
    pub(crate) async fn open(via: Option<&str>) -> Result<Self, Failure> {
        if let Some(name) = chosen() {
            return Err(Failure::usage(format!(
                "--all-sources conflicts with the chosen source {name}, so nothing was done: \
                 leave out --source, and unset OUTBOX_SOURCE"
            )));
        }
        let sources = Box::pin(AllSources::open(via, SourceRole::Admin)).await?;
        Ok(Self { names: sources.list(false).await?, sources })
    }

    pub(crate) async fn each<T: Judged>(
        &self,
        work: impl AsyncFn(&Backend) -> Result<T, Failure>,
    ) -> Summary<T> {
        Summary::of(self.visit(work).await).expecting_sources()
    }

    /// Runs `work` with each source's preview. A source whose preview failed is left alone, and
    /// keeps that failure.
    pub(crate) async fn each_previewed<P: Judged, T: Judged>(
        mut self,
        previews: &Summary<P>,
        work: impl AsyncFn(&Backend, &P) -> Result<T, Failure>,
    ) -> Summary<T> {
        let by_name: HashMap<_, _> = previews.named_results().collect();
        self.names.sources.retain(|it| by_name.contains_key(it.name.as_str()));
        let with_preview = async |backend: &Backend| {
            work(backend, by_name[backend.source().expect("a visit has a source")]).await
        };
        let mut visited = self.visit(with_preview).await;
        visited.extend(previews.failures().map(|(name, it)| (name.to_owned(), Err(it.clone()))));
        Summary::of(visited).expecting_sources()
    }

    async fn visit<T>(
        &self,
        work: impl AsyncFn(&Backend) -> Result<T, Failure>,
    ) -> SourceResults<T> {
        let bar = Bar::new(&self.names);
        Box::pin(self.sources.each_of(&self.names, work, |name, it| bar.add(name, it))).await;
        bar.finish()
    }
}
