//! The folders that a replay reads: the one that the operator named, and the others that the outbox
//! remembers.
//!
//! A *source* is one of many outboxes that a relay serves.

use outbox::S3Location;
use outbox_archive::{Archive, ListError, StoredObject};
use outbox_ops::Failure;
use outbox_runtime::aws_access::sign_in;
use outbox_store::Identity;

use crate::archive::{location, typed_location};

const DISPATCHED: &str = "/dispatched";

pub(super) struct ArchiveFolder {
    pub(super) address: String,
    pub(super) archive: Archive,
    pub(super) objects: Vec<StoredObject>,
    /// Whether it was listed as empty. The merge takes the objects away.
    pub(super) is_empty: bool,
}

/// The address that the operator means. An archive that sources share leads to the source's folder
/// in it. An address that ends in `/dispatched` means exactly that folder.
pub(crate) fn named_folder(
    typed: &str,
    identity: &Identity,
    source: Option<&str>,
    takes_others: bool,
) -> Result<String, Failure> {
    let typed = location(typed)?.to_string();
    let remembered = [identity.archives.as_slice(), &identity.unsure_archives].concat();
    let own = |address: &str| typed_location(address, source, &remembered).map(|it| it.to_string());
    let (root, days) = split(&typed);
    if own(&typed)? == typed || (days == DISPATCHED && takes_others) {
        return Ok(typed);
    }
    if days == DISPATCHED {
        return Err(Failure::usage(format!(
            "{root} is not this source's folder. Name {}{days}, or add --other-outboxes",
            own(root)?
        )));
    }
    Ok(own(root)? + days)
}

/// Whether the address names an archive, and not its folder `dispatched` or some days in there.
pub(crate) fn is_whole_archive(address: &str) -> bool {
    split(address.trim_end_matches('/')).1.is_empty()
}

/// Lists the named folder first. Also returns notes about the others.
pub(super) async fn list(
    named: &str,
    identity: &Identity,
    is_source: bool,
) -> Result<(Vec<ArchiveFolder>, Vec<String>), Failure> {
    let named = location(named)?.to_string();
    let aws = sign_in(Some("the archive")).await?;
    let open = async |location: S3Location| {
        let address = location.to_string();
        let archive = Archive::new(&aws, location);
        let objects = archive.list().await?;
        Ok::<_, ListError>(ArchiveFolder {
            address,
            archive,
            is_empty: objects.is_empty(),
            objects,
        })
    };
    let failure = |error: ListError| Failure::problem(error.to_string());

    let (root, days) = split(&named);
    let mut folders = vec![open(location(&named)?).await.map_err(failure)?];
    let mut notes = Vec::new();
    // A renamed source remembers only its old folder until its next purge.
    let is_near = |it: &String| it == root || (is_source && parent(it) == parent(root));
    let reads_all = days != DISPATCHED && identity.archives.iter().any(is_near);
    for other in identity.archives.iter().filter(|it| *it != root) {
        if reads_all {
            match open(location(&format!("{other}{days}"))?).await {
                Ok(folder) => {
                    notes.push(format!(
                        "The replay includes {other}, which this outbox has also used."
                    ));
                    folders.push(folder);
                }
                Err(error) if error.is_missing_bucket() => {
                    notes.push(format!("Left out {other}, because its bucket doesn't exist."));
                }
                Err(error) => {
                    return Err(failure(error).and(&format!(
                        "this outbox has used that archive too. To read neither it nor the table, name {root}{DISPATCHED} as the archive"
                    )));
                }
            }
        } else {
            notes.push(format!("Left out {other}, which this outbox has used as its archive."));
        }
    }
    notes.extend(identity.unsure_archives.iter().filter(|it| *it != root).map(|other| {
        format!(
            "Left out {other}, which may be another outbox's. To take its messages, name it as the archive and add \
             --other-outboxes."
        )
    }));
    if folders.iter().all(|folder| folder.is_empty) {
        // The address is right, and the table may have every message.
        if reads_all && days.is_empty() {
            notes.push(format!("The archive {named} has no objects."));
            return Ok((folders, notes));
        }
        let more = if notes.is_empty() { String::new() } else { format!(". {}", notes.join(" ")) };
        return Err(Failure::problem(format!("there is no archive at {named}{more}")));
    }
    Ok((folders, notes))
}

/// Splits an address into its archive and the part that selects days, such as
/// `/dispatched/2026/11`.
fn split(address: &str) -> (&str, &str) {
    let without_date = address.trim_end_matches(|c: char| c.is_ascii_digit() || c == '/');
    let is_whole_name = !address[without_date.len()..].starts_with(|c: char| c.is_ascii_digit());
    let root = without_date.strip_suffix(DISPATCHED).filter(|_| is_whole_name);
    address.split_at(root.unwrap_or(address).len())
}

fn parent(address: &str) -> Option<&str> {
    address.rsplit_once('/').map(|(parent, _)| parent)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reading_another_sources_folder_needs_its_exact_address_and_an_explicit_flag() {
        for (typed, flag, meant) in [
            ("s3://shop/", true, Some("s3://shop/acme")),
            ("s3://shop/dispatched/2026/12", false, Some("s3://shop/acme/dispatched/2026/12")),
            ("s3://shop/acme/dispatched", false, Some("s3://shop/acme/dispatched")),
            ("s3://shop/globex/dispatched", true, Some("s3://shop/globex/dispatched")),
            ("s3://shop/globex/dispatched", false, None),
        ] {
            let named = |it| named_folder(it, &Identity::default(), Some("acme"), flag).ok();
            assert_eq!(named(typed).as_deref(), meant);
            assert_eq!(meant.and_then(named).as_deref(), meant);
        }
    }

    #[test]
    fn an_address_splits_into_its_archive_and_its_days() {
        for root in
            ["s3://shop", "s3://shop/11", "s3://shop/dispatched2", "s3://shop/dispatched/eu"]
        {
            for days in ["", "/dispatched", "/dispatched/2026/11"] {
                assert_eq!(split(&format!("{root}{days}")), (root, days));
            }
        }
    }
}
