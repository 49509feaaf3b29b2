//! Lists a function's sources for operators, and runs the function's checks on one of them.

mod unlisted;

use std::collections::HashMap;

use outbox_runtime::Settings;
use outbox_runtime::advice::Failure;
use outbox_sources::{Catalogue, Listing, of_source};
use outbox_store::Store;
pub use unlisted::unlisted_outbox;

use crate::doctor::{Diagnosis, Finding};
use crate::sources::{SourceName, SourceNames};

/// With this, 20,000 wrong entries still fit into Lambda's reply.
const MOST_PROBLEM_BYTES: usize = 180;

/// Reads the list now, for a client that visits the sources one by one.
pub async fn names(catalogue: &Catalogue) -> Result<SourceNames, Failure> {
    Ok(names_in(&*catalogue.read().await?, catalogue.connections.n_slots))
}

fn names_in(listing: &Listing, n_at_once: usize) -> SourceNames {
    let (mut servers, mut databases) = (HashMap::new(), HashMap::new());
    let valid = listing.outboxes.values().map(|outbox| {
        let server = Some(outbox.database.server()).filter(|server| !server.is_empty());
        SourceName {
            name: outbox.name().to_owned(),
            server: server.map(|server| number(&mut servers, server)),
            database: Some(number(&mut databases, outbox.database.to_string())),
            problem: None,
        }
    });
    let broken = listing.broken.iter().map(|(name, problem)| {
        let problem = problem[..problem.floor_char_boundary(MOST_PROBLEM_BYTES)].to_owned();
        SourceName { name: name.clone(), problem: Some(problem), ..SourceName::default() }
    });
    SourceNames { n_at_once, sources: valid.chain(broken).collect(), notes: Vec::new() }
}

fn number(known: &mut HashMap<String, usize>, address: String) -> usize {
    let next = known.len();
    *known.entry(address).or_insert(next)
}

/// Calls `check` with the single outbox or the source `name`, and its settings. With sources but no
/// name, it checks only the list.
pub async fn examine(
    catalogue: &Catalogue,
    name: Option<&str>,
    base: &Settings,
    check: impl AsyncFnOnce(&Store, &Settings) -> Diagnosis,
) -> Diagnosis {
    if let Some(store) = catalogue.single_store() {
        return check(&store, base).await;
    }
    let Some(name) = name else { return examine_list(catalogue).await.into() };
    let examined = async {
        let outbox = catalogue.find(name).await.map_err(|it| ("sources", it.message))?;
        let settings =
            outbox.source.settings(base, catalogue.role).map_err(|it| ("sources", it))?;
        let slot =
            catalogue.connections.enter(&outbox).await.map_err(|it| ("database", it.message))?;
        let diagnosis = of_source(name, Box::pin(check(&slot.store, &settings))).await;
        slot.close().await;
        Ok::<_, (&str, String)>(diagnosis)
    };
    examined.await.unwrap_or_else(|(subject, why)| vec![Finding::problem(subject, why)].into())
}

async fn examine_list(catalogue: &Catalogue) -> Vec<Finding> {
    let read = catalogue.read_for_sweep().await;
    let listing = catalogue.last();
    let listed = match read {
        Ok(()) => Finding::ok("sources", format!("{} are listed", listing.outboxes.len())),
        Err(failure) => Finding::problem("sources", failure.message),
    };
    let broken = listing.broken.keys().filter_map(|name| listing.find(name).err());
    [listed].into_iter().chain(broken.map(|it| Finding::problem("sources", it.message))).collect()
}

#[cfg(test)]
mod tests {
    use outbox_runtime::settings::Sources;

    use super::*;
    use crate::via::Envelope;

    #[test]
    fn the_longest_list_fits_into_a_reply() {
        let broken = (0..Sources::MAX).map(|n| (format!("{n:063}"), "x".repeat(1_000))).collect();
        let names = names_in(&Listing { broken, ..Listing::default() }, 4);
        assert_eq!(names.sources.len(), Sources::MAX);
        assert!(Envelope::new(Ok(names)).result.is_ok());
    }
}
