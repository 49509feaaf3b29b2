//! The retention and the archive for one outbox. A purge by hand never guesses either, and never
//! follows a copied record into S3.

use std::time::Duration;

use macro_rules_attribute::derive;
use outbox::S3Location;
use outbox_advice::Failure;
use outbox_runtime::settings;
use outbox_store::statement::{FromRow, sql};
use outbox_store::{Error, Identity, Store};
use serde::Deserialize;

use crate::purge::deployed::Record;

/// What a purge keeps of one outbox.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PurgeTerms {
    /// How long a dispatched message stays in the table.
    pub retention: Duration,
    /// Where it goes then, without the source's folder.
    pub archive: Option<S3Location>,
}

/// What the runs of earlier purges reveal about their settings.
#[derive(Clone, Copy, Debug, Default, FromRow!)]
struct PurgeHistory {
    has_archived: bool,
    is_older_release: bool,
}

impl PurgeTerms {
    /// These settings, with their defaults.
    pub fn of(settings: &settings::PurgeSettings) -> Self {
        Self { retention: settings.retention, archive: settings.archive.clone() }
    }

    /// The given settings, and the deployed purge's for those that are not given. It writes
    /// nothing.
    ///
    /// # Errors
    /// If a setting is neither given nor known. The failure says what to set.
    pub async fn by_hand(
        given: &settings::PurgeSettings,
        store: &Store,
        source: Option<&str>,
        explain: impl Fn(Error) -> Failure,
    ) -> Result<Self, Failure> {
        if given.is_retention_given && given.is_archive_given {
            return Ok(Self::of(given));
        }
        let identity = store.identity().await.map_err(&explain)?;
        let history = match store.query(sql!("purge_history.sql")).await {
            // A login with only the purge's rights may not read the runs.
            Err(error) if error.code() == "42501" => None,
            history => Some(history.map_err(&explain)?),
        };
        Self::choose(given, &identity, history, source)
    }

    /// Where that source's messages go.
    pub fn folder(&self, source: Option<&str>) -> Option<S3Location> {
        self.archive.as_ref().map(|it| source.map_or_else(|| it.clone(), |name| it.folder(name)))
    }

    fn choose(
        given: &settings::PurgeSettings,
        identity: &Identity,
        history: Option<PurgeHistory>,
        source: Option<&str>,
    ) -> Result<Self, Failure> {
        let record = identity.purge.as_ref().and_then(|it| Record::deserialize(it).ok());
        let why_unknown = match &record {
            Some(it) if it.outbox != identity.id => {
                "this outbox is a copy, and no deployed purge has recorded its settings in it yet"
            }
            _ if history.is_none() => {
                "this login lacks SELECT on the table run, which shows what earlier purges did"
            }
            _ if history.is_some_and(|it| it.is_older_release) => {
                "an older release has purged this outbox, and did not record its settings"
            }
            None => "no deployed purge has recorded its settings in this outbox",
            Some(record) if !given.is_archive_given && !is_confirmed(record, identity) => {
                return Err(Failure::usage(ask_about_archive(record)));
            }
            Some(record) => return Self::following(given, record, source),
        };

        let may_have_archived = history.is_none_or(|it| it.has_archived)
            || !(identity.archives.is_empty() && identity.unsure_archives.is_empty())
            || record.is_some_and(|it| it.settings.archive.is_some());
        if given.is_retention_given && (given.is_archive_given || !may_have_archived) {
            return Ok(Self::of(given));
        }

        let mut sentences = vec![format!("the purge won't guess what to keep: {why_unknown}")];
        if !given.is_retention_given {
            sentences.push(SET_RETENTION.to_owned());
        }
        if !given.is_archive_given {
            sentences.push(SET_ARCHIVE.to_owned());
            sentences.extend(earlier_archives(identity, source));
        }
        Err(Failure::usage(sentences.join(". ")))
    }

    fn following(
        given: &settings::PurgeSettings,
        Record { settings: deployed, .. }: &Record,
        source: Option<&str>,
    ) -> Result<Self, Failure> {
        let mut terms = Self::of(given);
        if !given.is_retention_given {
            terms.retention = Duration::from_secs(deployed.retention_seconds);
        }
        if !given.is_archive_given {
            let invalid =
                |_| Failure::usage(format!("the recorded archive is invalid. {SET_ARCHIVE}"));
            let archive = deployed.archive.as_deref().map(S3Location::parse);
            terms.archive = archive.transpose().map_err(invalid)?;
            // A source keeps its folder if the operator connects to it directly.
            if source.is_none() {
                terms.archive = terms.folder(deployed.source.as_deref());
            }
        }
        Ok(terms)
    }
}

/// Whether the recorded archive, if there is one, was used from this very database.
fn is_confirmed(record: &Record, identity: &Identity) -> bool {
    record.settings.folder().is_none_or(|it| identity.confirmed.archives.contains(&it.to_string()))
}

fn ask_about_archive(record: &Record) -> String {
    let archive = record.settings.archive.as_deref().unwrap_or_default();
    format!(
        "the recorded archive {archive} may be another database's: no purge has used it since this \
         database was started, restored or copied. If it is this database's, set OUTBOX_ARCHIVE={archive}. \
         In a copy, set OUTBOX_ARCHIVE to the copy's own archive, or to off"
    )
}

const SET_RETENTION: &str = "Set OUTBOX_RETENTION_HOURS, such as 168 for seven days";
const SET_ARCHIVE: &str = "Set OUTBOX_ARCHIVE to s3://BUCKET/PREFIX, or to off to keep no copy";

/// Names the confirmed ones as the setting takes them, without the source's folder.
fn earlier_archives(identity: &Identity, source: Option<&str>) -> Option<String> {
    let folder = source.map(|name| format!("/{name}")).unwrap_or_default();
    let archives: Vec<_> =
        identity.confirmed.archives.iter().filter_map(|it| it.strip_suffix(&folder)).collect();
    (!archives.is_empty()).then(|| format!("Earlier purges used {}", archives.join(" and ")))
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use uuid::Uuid;

    use super::*;

    fn given(hours: Option<u64>, archive: Option<&str>) -> settings::PurgeSettings {
        settings::PurgeSettings {
            retention: Duration::from_hours(hours.unwrap_or(168)),
            batch_size: 1,
            archive: archive.and_then(|it| S3Location::parse(it).ok()),
            is_retention_given: hours.is_some(),
            is_archive_given: archive.is_some(),
        }
    }

    fn recorded() -> Identity {
        let id = Uuid::from_u128(1);
        let record = json!({"outbox": id, "retention_seconds": 7_200, "archive": "s3://old", "source": "acme"});
        let mut identity = Identity { id, purge: Some(record), ..Identity::default() };
        identity.confirmed.archives.push("s3://old/acme".to_owned());
        identity
    }

    #[test]
    fn a_purge_requires_the_archive_setting_if_the_recorded_archive_is_unconfirmed() {
        let mut copy = recorded();
        copy.confirmed.archives = vec!["s3://staging/acme".to_owned()];
        let choose = |given| PurgeTerms::choose(&given, &copy, Some(PurgeHistory::default()), None);
        let said = choose(given(Some(0), None)).unwrap_err().message;
        assert!(said.contains("OUTBOX_ARCHIVE=s3://old."), "{said}");
        assert_eq!(choose(given(None, Some("off"))).unwrap().retention, Duration::from_hours(2));
    }

    #[test]
    fn omitted_settings_default_to_those_of_the_deployed_purge() {
        for (given, source, hours, folder) in [
            (given(None, None), Some("acme"), 2, Some("s3://old/acme")),
            (given(None, None), Some("renamed"), 2, Some("s3://old/renamed")),
            (given(None, None), None, 2, Some("s3://old/acme")),
            (given(Some(168), None), Some("acme"), 168, Some("s3://old/acme")),
            (given(None, Some("s3://new")), None, 2, Some("s3://new")),
            (given(None, Some("off")), Some("acme"), 2, None),
        ] {
            let terms =
                PurgeTerms::choose(&given, &recorded(), Some(PurgeHistory::default()), source)
                    .unwrap();
            assert_eq!(terms.retention, Duration::from_hours(hours));
            assert_eq!(terms.folder(source).map(|it| it.to_string()).as_deref(), folder);
        }
    }

    #[test]
    fn a_purge_requires_explicit_settings_if_the_recorded_ones_are_missing_or_stale() {
        let none = PurgeHistory::default();
        for (identity, history) in [
            (Identity { id: Uuid::from_u128(2), ..recorded() }, Some(none)),
            (recorded(), Some(PurgeHistory { is_older_release: true, ..none })),
            (recorded(), None),
            (Identity::default(), None),
            (Identity::default(), Some(PurgeHistory { has_archived: true, ..none })),
            (Identity { archives: vec!["s3://old".to_owned()], ..Identity::default() }, Some(none)),
        ] {
            for (hours, archive) in [(None, None), (Some(0), None), (None, Some("off"))] {
                let refusal = PurgeTerms::choose(&given(hours, archive), &identity, history, None);
                let said = refusal.unwrap_err().message;
                assert_eq!(said.contains("OUTBOX_RETENTION_HOURS"), hours.is_none(), "{said}");
                assert_eq!(said.contains("OUTBOX_ARCHIVE"), archive.is_none(), "{said}");
            }
        }
    }
}
