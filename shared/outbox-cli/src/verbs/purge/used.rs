//! Describes the settings that a purge has used. They can differ between sources.

use std::collections::BTreeSet;

use outbox_ops::purge::PurgeTerms;
use outbox_runtime::advice::Command;
use outbox_runtime::settings;

pub(super) struct UsedTerms {
    /// Follows a number of messages: ` dispatched over 168 h ago`.
    pub(super) age: String,
    pub(super) archive: Option<String>,
    pub(super) why_no_archive: &'static str,
    /// Says which settings came from the deployed purge.
    pub(super) followed: Option<&'static str>,
    /// Says that messages stay for a replay.
    pub(super) kept: Option<String>,
}

impl UsedTerms {
    pub(super) fn of<'a>(
        given: &settings::PurgeSettings,
        terms: impl IntoIterator<Item = &'a PurgeTerms>,
        source: Option<&str>,
    ) -> Self {
        let terms = Vec::from_iter(terms);
        let (hours, folders): (BTreeSet<_>, BTreeSet<_>) = (terms.iter())
            .map(|it| (it.retention.as_secs() / 3_600, it.folder(source).map(|it| it.to_string())))
            .unzip();
        let age = match hours.first().zip(hours.last()) {
            None => String::new(),
            Some((least, most)) if least == most => format!(" dispatched over {least} h ago"),
            Some((least, most)) => format!(" dispatched over {least} to {most} h ago"),
        };

        let but = if folders.contains(&None) { " (some sources have no archive)" } else { "" };
        let archives: Vec<_> = folders.into_iter().flatten().collect();
        let archive = (!archives.is_empty()).then(|| archives.join(" and ") + but);

        let follows_retention = given.retention.is_none() && !hours.is_empty();
        let followed = match (follows_retention, !given.is_archive_given && archive.is_some()) {
            (true, true) => Some("the retention and the archive are those of the deployed purge"),
            (true, false) => Some("the retention is that of the deployed purge"),
            (false, true) => Some("the archive is that of the deployed purge"),
            (false, false) => None,
        };

        let why_no_archive = match (hours.is_empty(), given.is_archive_given) {
            (true, _) => "there is no source to purge",
            (false, true) => "OUTBOX_ARCHIVE is off",
            (false, false) => "OUTBOX_ARCHIVE is not set",
        };

        let kept = terms.iter().any(|it| !it.replays.is_empty()).then(|| {
            let status = Command::new("status");
            format!("messages that an unfinished replay has yet to read are kept; see {status}")
        });
        Self { age, archive, why_no_archive, followed, kept }
    }
}
