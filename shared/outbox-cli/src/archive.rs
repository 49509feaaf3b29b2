//! The archive, as a replay and an erasure read it. They run here, because only this program has
//! the operator's access to S3.
//!
//! A *source* is one of many outboxes that a relay serves.

mod merge;
mod read_ahead;

use std::time::UNIX_EPOCH;

pub(crate) use merge::{Merge, is_whole_archive, named_folder, size};
use outbox::S3Location;
use outbox_archive::{Archive, Contents, StoredObject};
use outbox_ops::{ArchiveLine, Failure, read_time};
use outbox_store::Identity;
pub(crate) use read_ahead::ReadAhead;
use uuid::Uuid;

/// Reads an `s3://` address.
pub(crate) fn location(address: &str) -> Result<S3Location, Failure> {
    S3Location::parse(address).map_err(|error| Failure::usage(error.to_string()))
}

/// Reads an address that an operator gave. For a source it returns that source's folder there,
/// unless the address is that already.
pub(crate) fn own_location(address: &str, source: Option<&str>) -> Result<S3Location, Failure> {
    let location = location(address)?;
    Ok(match source {
        Some(name) if !is_own(address, source) => location.folder(name),
        _ => location,
    })
}

/// Whether the address is the source's folder, or a year, month or day of the archive in it. A
/// single outbox owns any address.
pub(crate) fn is_own(address: &str, source: Option<&str>) -> bool {
    let Some(name) = source else { return true };
    let folders: Vec<&str> = address.trim_end_matches('/').split('/').skip(3).collect();
    let part = folders.iter().rev().take(4).position(|folder| *folder == "dispatched");
    // A source may be called 11, like a month, or even dispatched.
    let n_below = part.filter(|&n| n > 0 || name != "dispatched").map_or(0, |n| n + 1);
    folders.iter().rev().nth(n_below) == Some(&name)
}

/// As [`own_location`], but a place that the outbox has recorded stays as it is, such as its folder
/// under an earlier name.
pub(crate) fn typed_location(
    address: &str,
    source: Option<&str>,
    recorded: &[String],
) -> Result<S3Location, Failure> {
    let own = own_location(address, source)?;
    let is_earlier = is_among(address, recorded) && !is_among(&own.to_string(), recorded);
    if is_earlier { location(address) } else { Ok(own) }
}

/// Whether the address is one of these places, or a year, month or day of the archive there.
pub(crate) fn is_among(address: &str, places: &[String]) -> bool {
    let mut rests =
        places.iter().filter_map(|place| address.trim_end_matches('/').strip_prefix(place));
    rests.any(|rest| matches!(rest, "" | "/dispatched") || rest.starts_with("/dispatched/"))
}

/// Which outbox something in S3 belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Whose {
    Own,
    /// Probably another outbox's, but that can't be proved.
    Unsure,
    Other,
}

/// Whose line this is, in the archive at that address.
pub(crate) fn whose(
    identity: &Identity,
    source: Option<&str>,
    address: &str,
    object: &StoredObject,
    line: &ArchiveLine<'_>,
) -> Whose {
    if let Some(id) = object.outbox {
        return whose_mark(identity, source, address, |candidate| candidate == id);
    }
    let is_own_place = is_among(address, &identity.archives)
        || is_own(address, source) && !is_among(address, &identity.unsure_archives);
    // A single outbox owns older lines too, unless it may be a copy.
    let may_share = source.is_some() || !identity.unsure_ids.is_empty();
    let since_ms = identity.since_ms(address).filter(|_| may_share).unwrap_or(i64::MIN);
    let until_ms = identity.until_ms(address).unwrap_or(i64::MAX);
    let dispatched = read_time(line.dispatched_at.as_ref().unwrap_or(&line.created_at));
    let dispatched_ms = dispatched
        .and_then(|it| i64::try_from(it.duration_since(UNIX_EPOCH).ok()?.as_millis()).ok());
    let is_own_time = (since_ms..=until_ms).contains(&dispatched_ms.unwrap_or(0));
    if is_own_place && is_own_time { Whose::Own } else { Whose::Unsure }
}

/// Whose object this is. `is_marked_by` says whether its key names that outbox.
pub(crate) fn whose_mark(
    identity: &Identity,
    source: Option<&str>,
    address: &str,
    is_marked_by: impl Fn(Uuid) -> bool,
) -> Whose {
    // A single outbox has probably replaced the other one. An outbox of unknown age may have lost
    // an earlier id in a restore.
    let may_be_successor =
        source.is_none() || identity.created_ms.is_none() && is_own(address, source);
    if is_marked_by(identity.id) {
        Whose::Own
    } else if may_be_successor || identity.unsure_ids.iter().copied().any(is_marked_by) {
        Whose::Unsure
    } else {
        Whose::Other
    }
}

/// Each line of an object, as text and as a message. The parser's error is left out, because it may
/// quote a payload.
pub(crate) fn lines<'a>(
    archive: &Archive,
    object: &StoredObject,
    contents: &'a Contents,
) -> Result<Vec<(&'a str, ArchiveLine<'a>)>, String> {
    let numbered = contents.text.lines().zip(1..).filter(|(text, _)| !text.trim().is_empty());
    let read = |(text, number): (&'a str, u64)| match serde_json::from_str(text) {
        Ok(line) => Ok((text, line)),
        Err(_) => Err(format!("line {number} of {} is not a message", archive.address(object))),
    };
    numbered.map(read).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_archive_folder_for_month_11_is_not_mistaken_for_a_source_named_11() {
        assert!(!is_own("s3://shop/globex/dispatched/2026/11", Some("11")));
        assert!(is_own("s3://shop/11/dispatched/2026/11", Some("11")));
    }

    #[test]
    fn an_s3_address_always_resolves_to_the_sources_own_folder() {
        for (given, own) in [
            ("s3://acme", "s3://acme/acme"),
            ("s3://shop/old", "s3://shop/old/acme"),
            ("s3://shop/old/acme/", "s3://shop/old/acme"),
            ("s3://shop/acme/globex", "s3://shop/acme/globex/acme"),
            ("s3://shop/acme/dispatched/2026/11", "s3://shop/acme/dispatched/2026/11"),
            ("s3://shop/globex/dispatched/2026", "s3://shop/globex/dispatched/2026/acme"),
        ] {
            assert_eq!(own_location(given, Some("acme")).unwrap(), location(own).unwrap());
            assert_eq!(own_location(given, None).unwrap(), location(given).unwrap());
        }
    }
}
