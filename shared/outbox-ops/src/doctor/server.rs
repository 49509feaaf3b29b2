//! Judges the server: the database, the clock, and the outbox's version.

use std::ops::RangeInclusive;
use std::time::Duration;

use macro_rules_attribute::derive;
use outbox_runtime::advice::migrate_as_owner;
use outbox_store::statement::{FromRow, Row};
use outbox_store::{Error, Login, Repairs, SCHEMA_VERSION};

use super::finding::Finding;
use crate::repairs::{lost_ids, lost_rights};
use crate::subjects;

/// Clocks that are synchronised over the network differ by less than this.
const CLOCKS_AGREE_WITHIN: Duration = Duration::from_secs(5);

/// Facts about the server and the login.
#[derive(Clone, Debug, PartialEq, Eq, FromRow!)]
pub(super) struct Examination {
    /// The version that the server reports.
    pub(super) server_version: String,
    /// The database's encoding; an outbox needs UTF8.
    pub(super) encoding: String,
    /// The database's name.
    pub(super) database: String,
    /// The role that signed in.
    pub(super) role: String,
    /// False on a replica or a read-only server.
    pub(super) takes_writes: bool,
    /// The server's clock, as the time since 1970.
    #[derive_args(with = read_clock)]
    pub(super) clock: Duration,
    /// The outbox's roles that the login is a member of. A superuser is a member of all.
    pub(super) member_of: Vec<String>,
}

fn read_clock(row: &Row) -> Duration {
    Duration::from_millis(row.get::<_, i64>("clock_ms").unsigned_abs())
}

/// `here` is this machine's clock before and after the query. The server read its own clock in
/// between.
pub(super) fn judge(examination: &Examination, here: RangeInclusive<Duration>) -> Vec<Finding> {
    let Examination { server_version, encoding, database, role, .. } = examination;
    let mut findings = vec![Finding::ok(
        subjects::DATABASE,
        format!(
            "connected to {database} as {role}; PostgreSQL {server_version}, encoding {encoding}"
        ),
    )];

    if encoding != "UTF8" {
        findings.push(Finding::problem(
            subjects::DATABASE,
            format!(
                "with encoding {encoding}, one message could block all others. Move the outbox to \
                 a database with encoding UTF8"
            ),
        ));
    }
    if !examination.takes_writes {
        findings.push(Finding::problem(
            subjects::DATABASE,
            "the database is read-only, so the relay can't claim messages. Set \
             OUTBOX_DATABASE_URL to the primary",
        ));
    }

    findings.push(clock(&here, examination.clock));
    findings
}

/// Never more than a note, because the outbox doesn't compare this machine's time with the
/// database's.
fn clock(here: &RangeInclusive<Duration>, there: Duration) -> Finding {
    let ahead = here.start().saturating_sub(there);
    let behind = there.saturating_sub(*here.end());
    let apart = ahead.max(behind);
    if apart < CLOCKS_AGREE_WITHIN {
        return Finding::ok("clock", "this machine agrees with the database");
    }
    let which = if ahead > behind { "ahead of" } else { "behind" };
    let seconds = apart.as_secs_f64();
    Finding::note(
        "clock",
        format!(
            "this machine is {seconds:.1} s {which} the database. That doesn't affect the outbox, \
             but AWS rejects requests from a clock that is 5 minutes off"
        ),
    )
}

/// The outbox has the version that this program knows.
pub(super) fn outbox_is_there() -> Finding {
    Finding::ok("outbox", format!("the schema supports this program (version {SCHEMA_VERSION})"))
}

/// Reports what a restore or a replication has lost. Ids that are behind stop only inserts, so they
/// are just a note for a relay.
pub(super) fn judge_copy(repairs: &Repairs, role: Login) -> Vec<Finding> {
    let migrate = migrate_as_owner();
    let rights = lost_rights(repairs);
    let rights = rights.map(|lost| Finding::problem("rights", format!("{lost}. Run {migrate}")));
    let ids = lost_ids(repairs).map(|(lost, statements)| {
        let advice = format!("{lost}. Run {migrate}, or `{statements}`");
        match role {
            Login::Producer | Login::Admin => Finding::problem("ids", advice),
            _ => Finding::note("ids", advice),
        }
    });
    rights.into_iter().chain(ids).collect()
}

/// Reports whether there is a transaction pooler. The test needs a second connection, which the
/// login may not get.
pub(super) fn judge_pooler(is_pooled: &Result<bool, Error>, expects_sessions: bool) -> Finding {
    match is_pooled {
        Ok(true) if expects_sessions => Finding::problem(
            "pooler",
            "OUTBOX_SESSION_POOLER is true, but this is a transaction pooler, or it has no second \
             session free. Remove the setting (the parameter SessionPooler), or use the port for \
             session mode with a large enough pool",
        ),
        Ok(true) => Finding::ok(
            "pooler",
            "connected through a transaction pooler; only `outbox migrate` and `outbox bench` \
             need a direct connection",
        ),
        Ok(false) => Finding::ok("pooler", "no transaction pooler detected"),
        Err(error) => Finding::note(
            "pooler",
            format!(
                "could not open a second connection ({error}), and the functions need two. \
                     Raise the login's CONNECTION LIMIT, or the server's max_connections"
            ),
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::super::finding::Severity::{self, Note, Ok, Problem};
    use super::*;

    const NOON: Duration = Duration::from_hours(498_900);

    fn healthy() -> Examination {
        Examination {
            server_version: "15.18".into(),
            encoding: "UTF8".into(),
            database: "shop".into(),
            role: "relay_login".into(),
            takes_writes: true,
            clock: NOON,
            member_of: Vec::new(),
        }
    }

    fn severities(findings: &[Finding]) -> Vec<Severity> {
        findings.iter().map(|finding| finding.severity).collect()
    }

    #[test]
    fn a_healthy_server_has_no_problem() {
        assert_eq!(severities(&judge(&healthy(), NOON..=NOON)), [Ok, Ok]);
    }

    #[test]
    fn a_server_that_would_stop_a_relay_is_a_problem_with_advice() {
        for (sick, named) in [
            (Examination { encoding: "LATIN1".into(), ..healthy() }, "encoding UTF8"),
            (Examination { takes_writes: false, ..healthy() }, "the primary"),
        ] {
            let findings = judge(&sick, NOON..=NOON);
            assert_eq!(severities(&findings), [Ok, Problem, Ok]);
            assert!(findings[1].advice.contains(named), "{:?}", findings[1]);
        }
    }

    #[test]
    fn clock_skew_is_a_note_with_its_direction() {
        let minutes = Duration::from_mins(10);
        for (here, severity, said) in [
            (NOON..=NOON + minutes, Ok, "agrees"),
            (NOON.saturating_sub(minutes)..=NOON, Ok, "agrees"),
            (NOON + minutes..=NOON + 2 * minutes, Note, "600.0 s ahead of"),
            (Duration::ZERO..=NOON.saturating_sub(minutes), Note, "600.0 s behind"),
        ] {
            let finding = judge(&healthy(), here).pop().unwrap();
            assert_eq!(finding.severity, severity);
            assert!(finding.advice.contains(said), "{finding:?}");
        }
    }
}
