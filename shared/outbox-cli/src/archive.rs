//! The archive, as a replay and an erasure read it. They run here, because only this program has the operator's access to S3.

mod merge;

use outbox::S3Location;
use outbox_archive::{Archive, Contents, StoredObject};
use outbox_ops::Failure;
use serde::Deserialize;
use serde_json::value::RawValue;
use uuid::Uuid;

pub(crate) use merge::{Merge, size};
use outbox_runtime::aws_access::sign_in;

/// A line of the archive. A field that later releases added is optional.
#[derive(Deserialize)]
pub(crate) struct Line<'a> {
    pub(crate) id: i64,
    pub(crate) message_id: Uuid,
    pub(crate) destination: String,
    pub(crate) message_group: Option<String>,
    pub(crate) correlation_id: Option<String>,
    created_at: String,
    message_type: String,
    content_type: String,
    traceparent: Option<String>,
    tracestate: Option<String>,
    #[serde(borrow)]
    headers: &'a RawValue,
    /// Still JSON, because most lines are not selected.
    #[serde(borrow)]
    payload: &'a RawValue,
    replay_id: Option<i64>,
}

/// Reads an `s3://` address.
pub(crate) fn location(address: &str) -> Result<S3Location, Failure> {
    S3Location::parse(address).map_err(|error| Failure::usage(error.to_string()))
}

/// Reads an address that an operator gave. For a source it returns that source's folder there, unless the address is that already.
pub(crate) fn own_location(address: &str, source: Option<&str>) -> Result<S3Location, Failure> {
    let location = location(address)?;
    Ok(match source {
        Some(name) if !is_own(address, source) => location.folder(name),
        _ => location,
    })
}

/// Whether the address is the source's folder, or a year, month or day of the archive in it. A single outbox owns any address.
pub(crate) fn is_own(address: &str, source: Option<&str>) -> bool {
    let Some(name) = source else { return true };
    let folders: Vec<&str> = address.trim_end_matches('/').split('/').skip(3).collect();
    let part = folders.iter().rev().take(4).position(|folder| *folder == "dispatched");
    // A source may be called 11, like a month, or even dispatched.
    let n_below = part.filter(|&n| n > 0 || name != "dispatched").map_or(0, |n| n + 1);
    folders.iter().rev().nth(n_below) == Some(&name)
}

/// Signs in to AWS, and lists an archive that has to exist.
pub(crate) async fn open(address: &str) -> Result<(Archive, Vec<StoredObject>), Failure> {
    let location = location(address)?;
    let archive = Archive::new(&sign_in(Some("the archive")).await?, location);
    let objects = archive.list().await.map_err(Failure::problem)?;
    if objects.is_empty() {
        return Err(Failure::problem(format!("there is no archive at {}", archive.location())));
    }
    Ok((archive, objects))
}

/// Whether a line's field has the wanted value, if any is wanted.
pub(crate) fn fits(wanted: Option<&str>, value: Option<&str>) -> bool {
    wanted.is_none() || wanted == value
}

/// Each line of an object, as text and as a message. The parser's error is left out, because it may quote a payload.
pub(crate) fn lines<'a>(
    archive: &Archive,
    object: &StoredObject,
    contents: &'a Contents,
) -> Result<Vec<(&'a str, Line<'a>)>, String> {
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
    fn a_month_of_another_sources_archive_is_not_the_folder_of_a_source_with_that_number() {
        assert!(!is_own("s3://shop/globex/dispatched/2026/11", Some("11")));
        assert!(is_own("s3://shop/11/dispatched/2026/11", Some("11")));
    }

    #[test]
    fn an_address_leads_only_to_the_sources_own_folder() {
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
