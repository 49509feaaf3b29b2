//! A place of large bodies has a lifecycle rule, which would also expire an archive inside it.

use outbox::S3Location;
use outbox_runtime::settings::PurgeSettings;
use outbox_store::statement::sql;
use outbox_store::{Error, Identity, Store};

/// Where the destinations store their large bodies. One rule covers all sources, so each place
/// lacks the source's folder.
pub(super) async fn places(
    given: &PurgeSettings,
    store: &Store,
    identity: &Identity,
) -> Result<Vec<S3Location>, Error> {
    let recorded: Vec<String> = match store.query(sql!("claim_checks.sql")).await {
        // A login with only the purge's rights can't tell the current places from earlier ones.
        Err(error) if error.code() == "42501" => identity.bodies.clone(),
        current => current?,
    };
    let folder = identity.source.as_ref().map_or_default(|name| format!("/{name}"));
    let without_folder =
        |it: &String| S3Location::parse(it.strip_suffix(&folder).unwrap_or(it)).ok();
    // A service's first purge may run before its relay has recorded anything.
    Ok(recorded.iter().filter_map(without_folder).chain(given.large_bodies.clone()).collect())
}

/// Says what is wrong if any of the archive's objects would lie in one of those places.
pub(super) fn check_apart(archive: &S3Location, places: &[S3Location]) -> Result<(), String> {
    let objects = archive.folder("dispatched");
    match places.iter().find(|it| it.contains(&objects) || objects.contains(it)) {
        None => Ok(()),
        Some(place) => Err(format!(
            "the archive {archive} would expire with the large bodies in {place}, which is a \
             destination's latest claim_check. Set OUTBOX_ARCHIVE to a prefix outside it, and copy any \
             earlier archive there"
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_archive_is_refused_only_if_its_objects_would_lie_among_large_bodies() {
        let at = |address: &str| S3Location::parse(&format!("s3://{address}")).unwrap();
        for (archive, bodies, is_apart) in [
            ("shop/outbox", "shop/outbox/", false),
            ("shop/outbox/sent", "shop/outbox", false),
            ("shop/sent", "shop", false),
            ("shop", "shop/dispatched/2027", false),
            ("shop/outbox-archive", "shop/outbox", true),
            ("shop", "shop/outbox", true),
            ("shop-archive/outbox", "shop", true),
        ] {
            let checked = check_apart(&at(archive), &[at("other"), at(bodies)]);
            assert_eq!(checked.is_ok(), is_apart, "{archive} and {bodies}");
        }
    }
}
