//! The retention and the archive for one outbox. `Precedent::choose` decides them for every purge.
//!
//! An unset value never keeps less than the outbox's record says. A purge by hand follows that
//! record, but never guesses, and never follows a copied record into S3. A deployed purge keeps
//! messages for at least seven days, and uses no archive but its own.

use std::time::Duration;

use macro_rules_attribute::derive;
use outbox::S3Location;
use outbox_runtime::settings::PurgeSettings;
use outbox_store::statement::{FromRow, sql};
use outbox_store::{Error, Identity, Store};
use serde::Deserialize;

use super::large_bodies;
use super::record::Record;
use super::replays::unread_by_replays;
use super::report::{PurgeFailure, PurgeRefusal};
use super::start::Start;

/// The shortest retention of a deployed purge that is given none.
const WEEK: Duration = Duration::from_hours(7 * 24);

const SET_RETENTION: &str = "Set OUTBOX_RETENTION_HOURS, such as 168 for seven days";
const SET_ARCHIVE: &str = "Set OUTBOX_ARCHIVE to s3://BUCKET/PREFIX, or to off to keep no copy";
const LACKS_SELECT: &str =
    "this login lacks SELECT on the table run, which shows what earlier purges did";

/// What a purge keeps of one outbox.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PurgeTerms {
    /// How long a dispatched message stays in the table.
    pub retention: Duration,
    /// Where it goes then, without the source's folder.
    pub archive: Option<S3Location>,
    /// The unfinished replays whose messages stay too. They are listed only for an operator.
    pub replays: Vec<i64>,
}

/// What the runs of earlier purges reveal about their settings.
#[derive(Clone, Copy, Debug, Default, FromRow!)]
struct PurgeHistory {
    has_archived: bool,
    is_older_release: bool,
    has_unrecorded: bool,
    /// The retention of the last purge that left no record, if its report has one.
    unrecorded_seconds: Option<i64>,
}

/// What an outbox knows about its earlier purges.
struct Precedent<'a> {
    identity: &'a Identity,
    record: Option<Record>,
    /// `None` if the login may not read the runs, or they make no difference.
    history: Option<PurgeHistory>,
}

impl PurgeTerms {
    /// The given settings, and the outbox's own for those that are not given. It writes nothing.
    pub(super) async fn choose(
        given: &PurgeSettings,
        start: Start<'_>,
        store: &Store,
        identity: &Identity,
        source: Option<&str>,
    ) -> Result<Self, PurgeFailure> {
        let mut precedent = Precedent::new(identity, None);
        let is_all_given = given.retention.is_some() && given.is_archive_given;
        if !is_all_given && (!start.is_deployed() || precedent.record.is_none()) {
            precedent.history = history(store).await?;
        }
        let mut terms = precedent.choose(given, start, source)?;

        if let Some(archive) = terms.folder(source) {
            let places = large_bodies::places(given, store, identity).await?;
            if let Err(message) = large_bodies::check_apart(&archive, &places) {
                precedent.history = history(store).await?;
                return Err(PurgeRefusal { message, retention: precedent.kept_retention() }.into());
            }
        }
        if !start.is_deployed() {
            terms.replays = unread_by_replays(store).await?.replays;
        }
        Ok(terms)
    }

    /// Where that source's messages go.
    pub fn folder(&self, source: Option<&str>) -> Option<S3Location> {
        self.archive.as_ref().map(|archive| folder_in(archive, source))
    }
}

pub(super) fn folder_in(archive: &S3Location, source: Option<&str>) -> S3Location {
    source.map_or_else(|| archive.clone(), |name| archive.folder(name))
}

async fn history(store: &Store) -> Result<Option<PurgeHistory>, Error> {
    match store.query(sql!("purge_history.sql")).await {
        // A login with only the purge's rights may not read the runs, but learns if there are none.
        Err(error) if error.code() == "42501" => {
            let was_purged: bool = store.query(sql!("was_purged.sql")).await?;
            Ok((!was_purged).then(PurgeHistory::default))
        }
        history => history.map(Some),
    }
}

impl<'a> Precedent<'a> {
    fn new(identity: &'a Identity, history: Option<PurgeHistory>) -> Self {
        let record = identity.purge.as_ref().and_then(|it| Record::deserialize(it).ok());
        Self { identity, record, history }
    }

    fn choose(
        &self,
        given: &PurgeSettings,
        start: Start<'_>,
        source: Option<&str>,
    ) -> Result<PurgeTerms, PurgeRefusal> {
        let retention = given.retention.map_or_else(|| self.retention(start), Ok);
        let archive = if given.is_archive_given {
            Ok(given.archive.clone())
        } else {
            self.archive(start, source)
        };
        let (retention, archive) = match (retention, archive) {
            (Ok(retention), Ok(archive)) => {
                return Ok(PurgeTerms { retention, archive, replays: Vec::new() });
            }
            other => other,
        };

        let mut reasons = Vec::from_iter(retention.clone().err());
        reasons.extend(archive.clone().err());
        reasons.dedup();
        let mut sentences =
            vec![format!("the purge won't guess what to keep: {}", reasons.join(", and "))];
        if retention.is_err() {
            sentences.push(SET_RETENTION.to_owned());
        }
        // Somebody who must set the retention should decide about the archive too.
        if !given.is_archive_given {
            sentences.push(SET_ARCHIVE.to_owned());
            sentences.extend(self.earlier_archives(source));
        }
        if start.is_deployed() {
            sentences
                .push("A stack has the parameters RetentionHours and ArchiveLocation".to_owned());
        }
        Err(PurgeRefusal { message: sentences.join(". "), retention: self.kept_retention() })
    }

    /// What a refused run reports, for later purges to follow. It never applied its own value.
    fn kept_retention(&self) -> Option<Duration> {
        self.deployed_retention().ok()
    }

    /// The retention of a purge that is given none, or why that is unknown.
    fn retention(&self, start: Start<'_>) -> Result<Duration, String> {
        if start.is_deployed() {
            return self.deployed_retention();
        }
        Ok(Duration::from_secs(self.record_to_follow()?.retention_seconds))
    }

    fn deployed_retention(&self) -> Result<Duration, String> {
        let seconds = match (&self.record, self.history) {
            // A copy's record counts too, because a restore may replace its original.
            (Some(record), _) => record.retention_seconds,
            (None, None) => return Err(LACKS_SELECT.to_owned()),
            (None, Some(PurgeHistory { has_unrecorded: false, .. })) => 0,
            (None, Some(PurgeHistory { unrecorded_seconds, .. })) => unrecorded_seconds
                .ok_or("the last purge by hand did not report its retention")?
                .unsigned_abs(),
        };
        Ok(WEEK.max(Duration::from_secs(seconds)))
    }

    /// The archive of a purge that has no such setting, or why that is unknown.
    fn archive(
        &self,
        start: Start<'_>,
        source: Option<&str>,
    ) -> Result<Option<S3Location>, String> {
        let why_unknown = match (start, &self.record) {
            (Start::ByHand { .. }, _) => match self.record_to_follow() {
                Ok(record) => return self.recorded_archive(record, source),
                Err(why) => why,
            },
            (Start::Deployed { .. }, Some(Record { archive: None, .. })) => return Ok(None),
            (Start::Deployed { .. }, None) if self.history.is_none() => LACKS_SELECT.to_owned(),
            (Start::Deployed { .. }, _) => {
                "it has no archive setting, but this outbox was archived".to_owned()
            }
        };
        if self.may_have_archived() { Err(why_unknown) } else { Ok(None) }
    }

    /// The record, if a purge by hand can rely on it.
    fn record_to_follow(&self) -> Result<&Record, String> {
        let why_not = match (&self.record, self.history) {
            (Some(record), _) if record.outbox != self.identity.id => {
                "this outbox is a copy, and no deployed purge has recorded its settings in it yet"
            }
            (_, None) => LACKS_SELECT,
            (_, Some(PurgeHistory { is_older_release: true, .. })) => {
                "an older release has purged this outbox, and did not record its settings"
            }
            (None, _) => "no deployed purge has recorded its settings in this outbox",
            (Some(record), _) => return Ok(record),
        };
        Err(why_not.to_owned())
    }

    fn recorded_archive(
        &self,
        record: &Record,
        source: Option<&str>,
    ) -> Result<Option<S3Location>, String> {
        let Some(address) = &record.archive else { return Ok(None) };
        let (Ok(archive), Some(folder)) = (S3Location::parse(address), record.folder()) else {
            return Err("the recorded archive is invalid".to_owned());
        };
        if !self.identity.confirmed.archives.contains(&folder.to_string()) {
            return Err(format!(
                "the recorded archive {address} may be another database's, because no purge has used \
                 it since this database was started, restored or copied. If it is this database's, set \
                 OUTBOX_ARCHIVE={address}. A copy needs its own"
            ));
        }
        // A source keeps its folder if the operator connects to it directly.
        Ok(Some(if source.is_none() { folder } else { archive }))
    }

    fn may_have_archived(&self) -> bool {
        let Identity { archives, unsure_archives, .. } = self.identity;
        self.history.is_none_or(|it| it.has_archived)
            || !(archives.is_empty() && unsure_archives.is_empty())
            || self.record.as_ref().is_some_and(|it| it.archive.is_some())
    }

    /// Names the confirmed ones as the setting takes them, without the source's folder.
    fn earlier_archives(&self, source: Option<&str>) -> Option<String> {
        let folder = source.map_or_default(|name| format!("/{name}"));
        let confirmed = self.identity.confirmed.archives.iter();
        let archives: Vec<_> = confirmed.filter_map(|it| it.strip_suffix(&folder)).collect();
        (!archives.is_empty()).then(|| format!("Earlier purges used {}", archives.join(" and ")))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use uuid::Uuid;

    use super::*;

    const BY_HAND: Start<'_> = Start::ByHand { only: None, counted_at: None, on_retry: &|_, _| () };
    const DEPLOYED: Start<'_> = Start::Deployed { behind_after: 3 };

    fn given(hours: Option<u64>, archive: Option<&str>) -> PurgeSettings {
        PurgeSettings {
            retention: hours.map(Duration::from_hours),
            batch_size: 1,
            archive: archive.and_then(|it| S3Location::parse(it).ok()),
            is_archive_given: archive.is_some(),
            large_bodies: Vec::new(),
        }
    }

    fn with_record(hours: u64, archive: Option<&str>) -> Identity {
        let id = Uuid::from_u128(1);
        let record = json!({"outbox": id, "retention_seconds": hours * 3_600, "archive": archive, "source": "acme"});
        let mut identity = Identity { id, purge: Some(record), ..Identity::default() };
        identity.confirmed.archives.extend(archive.map(|it| format!("{it}/acme")));
        identity
    }

    fn recorded() -> Identity {
        with_record(2, Some("s3://old"))
    }

    fn copy_of(original: Identity) -> Identity {
        Identity { id: Uuid::from_u128(2), ..original }
    }

    fn by_hand_for(hours: Option<i64>) -> PurgeHistory {
        let unrecorded_seconds = hours.map(|hours| hours * 3_600);
        PurgeHistory { has_unrecorded: true, unrecorded_seconds, ..PurgeHistory::default() }
    }

    #[test]
    fn a_purge_by_hand_requires_the_archive_setting_if_the_recorded_archive_is_unconfirmed() {
        let mut copy = recorded();
        copy.confirmed.archives = vec!["s3://staging/acme".to_owned()];
        let precedent = Precedent::new(&copy, Some(PurgeHistory::default()));
        let choose = |given| precedent.choose(&given, BY_HAND, None);
        let said = choose(given(Some(0), None)).unwrap_err().message;
        assert!(said.contains("OUTBOX_ARCHIVE=s3://old."), "{said}");
        assert_eq!(choose(given(None, Some("off"))).unwrap().retention, Duration::from_hours(2));
    }

    #[test]
    fn a_purge_by_hand_takes_omitted_settings_from_the_deployed_purge() {
        let identity = recorded();
        let precedent = Precedent::new(&identity, Some(by_hand_for(Some(9))));
        for (given, source, hours, folder) in [
            (given(None, None), Some("acme"), 2, Some("s3://old/acme")),
            (given(None, None), Some("renamed"), 2, Some("s3://old/renamed")),
            (given(None, None), None, 2, Some("s3://old/acme")),
            (given(Some(168), None), Some("acme"), 168, Some("s3://old/acme")),
            (given(None, Some("s3://new")), None, 2, Some("s3://new")),
            (given(None, Some("off")), Some("acme"), 2, None),
        ] {
            let terms = precedent.choose(&given, BY_HAND, source).unwrap();
            assert_eq!(terms.retention, Duration::from_hours(hours));
            assert_eq!(terms.folder(source).map(|it| it.to_string()).as_deref(), folder);
        }
    }

    #[test]
    fn a_purge_by_hand_requires_explicit_settings_if_the_recorded_ones_are_missing_or_stale() {
        let none = PurgeHistory::default();
        for (identity, history) in [
            (copy_of(recorded()), Some(none)),
            (recorded(), Some(PurgeHistory { is_older_release: true, ..none })),
            (recorded(), None),
            (Identity::default(), None),
            (Identity::default(), Some(PurgeHistory { has_archived: true, ..none })),
            (Identity { archives: vec!["s3://old".to_owned()], ..Identity::default() }, Some(none)),
        ] {
            let precedent = Precedent::new(&identity, history);
            for (hours, archive) in [(None, None), (Some(0), None), (None, Some("off"))] {
                let said =
                    precedent.choose(&given(hours, archive), BY_HAND, None).unwrap_err().message;
                assert_eq!(said.contains("OUTBOX_RETENTION_HOURS"), hours.is_none(), "{said}");
                assert_eq!(said.contains("OUTBOX_ARCHIVE"), archive.is_none(), "{said}");
            }
        }
    }

    #[test]
    fn a_deployed_purge_without_a_retention_takes_the_longer_of_seven_days_and_the_known_one() {
        let none = Some(PurgeHistory::default());
        for (identity, history, hours) in [
            (Identity::default(), none, Some(168)),
            (with_record(2, None), none, Some(168)),
            (with_record(2_160, None), None, Some(2_160)),
            (copy_of(with_record(2_160, None)), none, Some(2_160)),
            (with_record(200, None), Some(by_hand_for(Some(9_000))), Some(200)),
            (Identity::default(), Some(by_hand_for(Some(9_000))), Some(9_000)),
            (Identity::default(), Some(by_hand_for(Some(0))), Some(168)),
            (Identity::default(), Some(by_hand_for(None)), None),
            (Identity::default(), None, None),
        ] {
            let precedent = Precedent::new(&identity, history);
            let choose = |hours| precedent.choose(&given(hours, Some("off")), DEPLOYED, None);
            let chosen = choose(None).ok().map(|it| it.retention);
            assert_eq!(chosen, hours.map(Duration::from_hours), "{identity:?} {history:?}");
            assert_eq!(choose(Some(1)).unwrap().retention, Duration::from_hours(1));
        }
    }

    #[test]
    fn a_refused_purge_reports_the_known_retention_and_not_its_own() {
        let history = PurgeHistory { has_archived: true, ..by_hand_for(Some(2_160)) };
        let identity = Identity::default();
        let chosen =
            Precedent::new(&identity, Some(history)).choose(&given(Some(24), None), DEPLOYED, None);
        assert_eq!(chosen.unwrap_err().retention, Some(Duration::from_hours(2_160)));
    }

    #[test]
    fn a_deployed_purge_without_an_archive_setting_is_refused_where_one_was_used() {
        let none = PurgeHistory::default();
        let used = |identity| Identity { archives: vec!["s3://old".to_owned()], ..identity };
        for (identity, history, is_refused) in [
            (Identity::default(), none, false),
            (used(with_record(2, None)), PurgeHistory { has_archived: true, ..none }, false),
            (recorded(), none, true),
            (copy_of(recorded()), none, true),
            (used(Identity::default()), none, true),
            (Identity::default(), PurgeHistory { has_archived: true, ..none }, true),
        ] {
            let precedent = Precedent::new(&identity, Some(history));
            let choose = |archive| precedent.choose(&given(None, archive), DEPLOYED, None);
            let names_off = choose(None).err().map(|it| it.message.contains("or to off"));
            assert_eq!(names_off, is_refused.then_some(true), "{identity:?} {history:?}");
            assert_eq!(choose(Some("off")).unwrap().archive, None);
        }
    }
}
