//! Judges settings, users' triggers and rights, which can do harm even though every statement
//! works.

use macro_rules_attribute::derive;
use outbox_runtime::advice::both_grants;
use outbox_store::Login;
use outbox_store::statement::FromRow;
use serde::Deserialize;

use super::finding::Finding;
use crate::json::variant;
use crate::repairs::cached_ids;

/// A fact about the database. `checkup.sql` lists the kinds.
#[derive(Clone, Debug, PartialEq, Eq, FromRow!)]
pub(super) struct Fact {
    /// What kind of fact it is: `setting`, `trigger`, `login`.
    pub(super) aspect: String,
    /// The name of the setting, trigger or login.
    pub(super) name: String,
    /// The value.
    pub(super) value: String,
}

const SETTINGS: &str = "settings";

/// Vacuum is late once the oldest row is this many transactions old. The server starts to freeze
/// rows at 200 million, and stops accepting writes at about 2,100 million.
const VACUUM_IS_LATE: u64 = 500_000_000;
/// At this age, the server will soon stop accepting writes.
const NO_WRITES_SOON: u64 = 1_500_000_000;

/// The kinds of fact. The header of `checkup.sql` describes them, and a test checks that none of
/// its kinds is missing here.
#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Aspect {
    Setting,
    Trigger,
    Rule,
    Autovacuum,
    Cache,
    ShutOut,
    LoginShutOut,
    TooMany,
    Tls,
    Login,
    Age,
}

/// The server's settings that `checkup.sql` reads.
#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Setting {
    SynchronousCommit,
    Autovacuum,
    TrackCounts,
}

/// Turns the facts into findings. If no setting is harmful, one finding says so.
pub(super) fn judge(facts: &[Fact], schema: &str, role: Login) -> Vec<Finding> {
    let mut findings: Vec<_> =
        facts.iter().filter_map(|fact| finding(fact, schema, role)).collect();
    if !findings.iter().any(|finding| finding.subject == SETTINGS) {
        findings.push(Finding::ok(SETTINGS, "no harmful server setting found"));
    }
    findings
}

fn finding(fact: &Fact, schema: &str, role: Login) -> Option<Finding> {
    let Fact { aspect, name, value } = fact;
    let Some(aspect) = variant(aspect) else { return Some(unjudged(fact)) };
    match aspect {
        Aspect::Setting => setting(fact),
        Aspect::Trigger => Some(Finding::note(
            "triggers",
            format!(
                "trigger {name} is not part of the outbox. It runs on every claim and mark, and \
                 can make them fail. If you don't need it, run `DROP TRIGGER {name} ON \
                 {schema}.message`"
            ),
        )),
        Aspect::Rule => Some(Finding::problem(
            "rules",
            format!(
                "rule {name} rewrites the outbox's statements. Run `DROP RULE {name} ON \
                 {schema}.message`"
            ),
        )),
        Aspect::Autovacuum => Some(Finding::problem(
            "autovacuum",
            format!(
                "disabled on table {name}, so the table keeps growing. Run `ALTER TABLE \
                 {schema}.{name} RESET (autovacuum_enabled)`"
            ),
        )),
        Aspect::Cache => {
            let (text, statement) = cached_ids(value, schema);
            Some(Finding::problem("ids", format!("{text}. Run `{statement}`")))
        }
        Aspect::ShutOut => Some(Finding::note("policies", missing_policy(name, value, schema))),
        Aspect::LoginShutOut => {
            Some(Finding::problem("policies", missing_policy(name, value, schema)))
        }
        Aspect::TooMany if role != Login::Relay => None,
        Aspect::TooMany => Some(Finding::note(
            "rights",
            format!(
                "this login has {name} on {value}, which the relay doesn't need. Find the grant \
                 with `\\dp {schema}.{value}`, and revoke it"
            ),
        )),
        Aspect::Tls => Some(Finding::ok("connection", tls(name, value))),
        Aspect::Login => Some(Finding::note(
            "login",
            format!(
                "{name} has {value} rights, far more than the {} needs. Create a separate \
                 login and run `{}`",
                role.as_str(),
                both_grants(role.group(), schema, "that_login")
            ),
        )),
        Aspect::Age => value.parse().map_or_else(|_| Some(unjudged(fact)), |n| age(name, n)),
    }
}

/// A fact without a rule fails the doctor, so that a check with a missing half can't pass.
fn unjudged(Fact { aspect, name, .. }: &Fact) -> Finding {
    Finding::problem(
        "doctor",
        format!("found {aspect} {name}, but has no rule for it. This is a bug"),
    )
}

fn missing_policy(role: &str, table: &str, schema: &str) -> String {
    format!(
        "row security on {table} lacks a policy for {role}, so its inserts fail. Run `CREATE \
         POLICY applications ON {schema}.{table} TO {role} USING (true)`"
    )
}

/// The server sees only its own end of the connection, so behind a pooler this describes the
/// pooler's.
fn tls(protocol: &str, cipher: &str) -> String {
    if protocol == "none" {
        return "no TLS at the server (behind a pooler, this describes the pooler's connection)"
            .to_owned();
    }
    format!("{protocol} at the server, cipher {cipher}")
}

/// Each of these settings does harm when it is off.
fn setting(fact: &Fact) -> Option<Finding> {
    let name = fact.name.as_str();
    let Some(setting) = variant(name) else { return Some(unjudged(fact)) };
    let (level, harm) = match setting {
        Setting::SynchronousCommit => {
            ("ROLE ...", "a server crash can lose committed messages and marks")
        }
        Setting::Autovacuum => ("SYSTEM", "the message table keeps growing and claims get slower"),
        Setting::TrackCounts => ("SYSTEM", "autovacuum does not know what to vacuum"),
    };
    let advice = format!("{name} is off, so {harm}. Run `ALTER {level} SET {name} = 'on'`");
    (fact.value == "off").then(|| Finding::problem(SETTINGS, advice))
}

fn age(database: &str, age: u64) -> Option<Finding> {
    let advice = format!(
        "the oldest row of {database} is {age} transactions old. Postgres stops accepting writes \
         at about 2.1 billion. End old transactions, then run `VACUUM (FREEZE)`"
    );
    match age {
        NO_WRITES_SOON.. => Some(Finding::problem("wraparound", advice)),
        VACUUM_IS_LATE.. => Some(Finding::note("wraparound", advice)),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::super::finding::Severity::{self, Note, Ok, Problem};
    use super::*;

    fn judged(aspect: &str, name: &str, value: &str) -> (Severity, String) {
        let [aspect, name, value] = [aspect, name, value].map(str::to_owned);
        let finding = judge(&[Fact { aspect, name, value }], "outbox", Login::Relay).swap_remove(0);
        (finding.severity, finding.advice)
    }

    #[test]
    fn every_aspect_and_setting_in_the_checkup_query_has_an_enum_variant() {
        let checkup = include_str!("checkup.sql");
        let strings = |line: &'static str| line.split('\'').skip(1).step_by(2);
        // A branch begins with its aspect, or with a CASE that chooses one. The names of privileges
        // are in capitals.
        let aspects = checkup.lines().filter(|line| line.starts_with("SELECT ")).map(|line| {
            let n_aspects = if line.starts_with("SELECT '") { 1 } else { usize::MAX };
            strings(line).take(n_aspects).filter(|it| it.contains(char::is_lowercase))
        });
        let aspects: Vec<_> = aspects.flatten().collect();
        let (_, settings) = checkup.split_once("s.name IN (").unwrap();
        let (settings, _) = settings.split_once(')').unwrap();
        assert!(aspects.len() > checkup.matches("UNION ALL").count(), "{aspects:?}");
        for aspect in aspects {
            assert!(variant::<Aspect>(aspect).is_some(), "Aspect lacks {aspect}");
        }
        for setting in strings(settings) {
            assert!(variant::<Setting>(setting).is_some(), "Setting lacks {setting}");
        }
    }

    #[test]
    fn advice_on_excess_privileges_names_the_role_being_checked() {
        let fact =
            |aspect: &str| Fact { aspect: aspect.into(), name: "x".into(), value: "y".into() };
        for (role, grant) in [
            (
                Login::Producer,
                "the producer needs. Create a separate login and run `GRANT outbox_producer",
            ),
            (
                Login::Consumer,
                "the consumer needs. Create a separate login and run `GRANT outbox_consumer",
            ),
            (Login::Admin, "the admin needs. Create a separate login and run `GRANT outbox_admin"),
            (Login::Purge, "the purge needs. Create a separate login and run `GRANT outbox_admin"),
        ] {
            let findings = judge(&[fact("login"), fact("too_many")], "outbox", role);
            assert!(findings[0].advice.contains(grant), "{findings:?}");
            assert!(findings.iter().all(|of| !of.advice.contains("relay")), "{findings:?}");
        }
    }

    #[test]
    fn each_finding_has_its_severity_and_its_fix() {
        for (aspect, name, value, severity, said) in [
            ("setting", "synchronous_commit", "off", Problem, "synchronous_commit = 'on'"),
            ("setting", "synchronous_commit", "local", Ok, "setting"),
            ("setting", "track_counts", "off", Problem, "ALTER SYSTEM"),
            ("setting", "work_mem", "4096", Problem, "no rule"),
            ("misspelt", "x", "y", Problem, "no rule"),
            ("age", "shop", "old", Problem, "no rule"),
            ("cache", "message_id_seq", "100", Problem, "CACHE 1`"),
            ("shut_out", "outbox_consumer", "inbox", Note, "TO outbox_consumer"),
            ("tls", "TLSv1.3", "AES", Ok, "TLSv1.3"),
            ("login", "boss", "superuser", Note, "boss"),
            ("age", "shop", "499999999", Ok, "setting"),
            ("age", "shop", "500000000", Note, "FREEZE"),
            ("age", "shop", "1500000000", Problem, "FREEZE"),
        ] {
            let (found, advice) = judged(aspect, name, value);
            assert_eq!(found, severity, "{advice}");
            assert!(advice.contains(said), "{advice}");
        }
    }
}
