//! Doctor: checks that the database and the login suit an outbox.
//!
//! This file gathers the facts, and the modules below judge them without I/O. The exceptions are
//! `kept_targets`, `payloads` and `plans`, which have their own queries, and `destinations` and `wake`, which call
//! AWS, each behind the feature of that name.

mod checkup;
mod commit_order;
mod delivery;
#[cfg(feature = "destinations")]
mod destinations;
mod doorbell;
mod finding;
#[cfg(feature = "destinations")]
mod kept_targets;
mod login;
mod payloads;
mod plans;
mod schema;
mod server;
#[cfg(feature = "wake")]
mod wake;

use std::collections::BTreeMap;
use std::time::{SystemTime, UNIX_EPOCH};

pub use finding::{Finding, Severity, subjects};
use outbox_store::statement::sql;
use outbox_store::{Login, Store};
use serde::{Deserialize, Serialize};

use crate::advice::from_store;
use crate::bookmark::BookmarkTrouble;
use crate::commit_order::with_commit_order;
use crate::failure::VerbError;
use crate::limits::COUNTED_ROWS;
use crate::locks::name_lock;
use crate::status;
use crate::status::backlog::Backlog;
use crate::status::counted::count_destinations;
use crate::words::schema_in_sql;

/// The options of `doctor`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "args", derive(clap::Args))]
#[serde(deny_unknown_fields)]
pub struct Doctor {
    /// Role to check the login for (default: the role it is a member of)
    #[serde(default, rename = "as", skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "args", arg(long = "as", value_name = "ROLE", value_parser = crate::args::login()))]
    pub role: Option<Login>,
}

/// The reply to `doctor`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Diagnosis {
    /// Whether there is no problem. Notes don't count.
    pub healthy: bool,
    /// The result of every check.
    pub findings: Vec<Finding>,
}

impl From<Vec<Finding>> for Diagnosis {
    fn from(findings: Vec<Finding>) -> Self {
        let healthy = findings.iter().all(|finding| finding.severity != Severity::Problem);
        Self { healthy, findings }
    }
}

/// The findings about the database, and the facts that the checks of destinations need.
#[derive(Clone, Debug)]
pub struct Examined {
    /// The role that the login was checked for.
    pub role: Login,
    /// What was found.
    pub findings: Vec<Finding>,
    /// The backlog. It is empty without an outbox, and for a login that is neither a relay's nor an
    /// admin's. Counting stops at the limits of a status, so large counts may be lower bounds.
    pub backlog: Vec<Backlog>,
    /// The size limit of `outbox.enqueue` for each destination that has its own. It is only read
    /// for a relay's login that has all its rights.
    pub allowed_bytes: Option<BTreeMap<String, usize>>,
}

impl Doctor {
    /// Answers in the admin function, whose login needs the admin's rights whatever roles it has.
    pub(crate) async fn run(self, store: &Store) -> Result<Diagnosis, VerbError> {
        let role = self.role.unwrap_or(Login::Admin);
        Ok(Self::examine_as(store, Some(role)).await?.findings.into())
    }

    /// Checks the database and the login, and writes nothing. Without a role, a login that has none
    /// of its own counts as a relay's.
    ///
    /// # Errors
    /// If the database is down, or a table stays locked. A statement that the database refuses
    /// becomes a finding.
    pub async fn examine_as(store: &Store, role: Option<Login>) -> Result<Examined, VerbError> {
        Self::examine_for(store, role, Login::Relay).await
    }

    /// Like [`Doctor::examine_as`], for a caller that lacks the relay's destinations. A login that
    /// has no role of its own is then most likely a person's, and gets the admin's checks.
    pub async fn examine_without_destinations(self, store: &Store) -> Result<Examined, VerbError> {
        Self::examine_for(store, self.role, Login::Admin).await
    }

    async fn examine_for(
        store: &Store,
        given: Option<Login>,
        default: Login,
    ) -> Result<Examined, VerbError> {
        let store = &store.with_server_timeouts();
        name_lock(store, Box::pin(Self::examine_database(store, given, default)).await).await
    }

    async fn examine_database(
        store: &Store,
        given: Option<Login>,
        default: Login,
    ) -> Result<Examined, VerbError> {
        let now = || SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let schema = &schema_in_sql(store.schema());
        let queried_at = now();
        let examination = store.query(sql!("doctor/examine.sql")).await?;
        let mut findings = server::judge(&examination, queried_at..=now());
        let known = given.or_else(|| login::role_of(&examination.member_of));
        let role = known.unwrap_or(default);

        let version = store.check_version().await;
        // A login that isn't admitted may not even read the version.
        let is_closed = version.as_ref().is_err_and(outbox_store::Error::is_forbidden);
        // The check reads a view. If that is gone, the differences say so.
        let lacks_view = version.as_ref().is_err_and(|error| error.code() == "42P01");
        let version = or_finding(version, &mut findings)?;
        let mut backlog = Vec::new();
        let mut allowed_bytes = None;
        let mut doorbell = None;
        if version.is_some() {
            findings.push(server::outbox_is_there());
        }
        if version.is_some() || lacks_view {
            let differences = or_finding(store.differences().await, &mut findings)?.flatten();
            findings.extend(differences.as_deref().map_or_default(schema::judge));
        }
        if version.is_some() || is_closed {
            let lacking = store.lacking(role).await?;
            let repairs = store.repairs().await?;
            // It may be meant only to read, so the rights that it lacks are no problem.
            let has_no_role = known.is_none() && role != Login::Relay && !lacking.is_empty();
            findings.push(if has_no_role {
                login::without_role(&examination.role)
            } else {
                login::judge(&examination.role, role, &lacking, schema)
            });
            findings.push(login::admitted(&store.admission().await?));
            findings.extend(server::judge_copy(&repairs, role));
            // Missing rights are reported above, and would make the rest fail.
            if lacking.is_empty() {
                let plans = or_finding(plans::find(store, role).await, &mut findings)?;
                findings.extend(plans::judge(&plans.unwrap_or_default(), schema));
                if matches!(role, Login::Relay | Login::Admin) {
                    findings.extend(BookmarkTrouble::find(store).await.map(|trouble| {
                        Finding::problem(
                            "bookmark",
                            format!("{}; {}", trouble.text(), trouble.cure(schema)),
                        )
                    }));
                    findings.extend(delivery::judge(&Box::pin(status::causes(store)).await, role));
                    doorbell = or_finding(store.doorbell_state().await, &mut findings)?;
                }
                if role == Login::Relay {
                    allowed_bytes = or_finding(read_allowed_bytes(store).await, &mut findings)?;
                }
            }
            if matches!(role, Login::Relay | Login::Admin) && !has_no_role && !is_closed {
                backlog =
                    or_finding(limited_backlog(store).await, &mut findings)?.unwrap_or_default();
                // A login that may not read this has its finding above.
                findings.extend(commit_order::judge(
                    &with_commit_order(store).await.unwrap_or_default(),
                ));
            }
            findings.extend(Box::pin(payloads::examine(store)).await?);
        }
        findings.extend(schema::judge_row_security(&store.hidden_rows().await?, role));
        let facts: Vec<_> = store.query(sql!("doctor/checkup.sql", store.schema())).await?;
        findings.extend(checkup::judge(&facts, schema, role));
        let is_pooled = store.is_pooled().await;
        findings.push(server::judge_pooler(&is_pooled, store.expects_session_pooler()));
        findings.extend(doorbell.map(|it| doorbell::judge(&it, matches!(is_pooled, Ok(true)))));
        Ok(Examined { role, findings, backlog, allowed_bytes })
    }
}

/// The size limit of `outbox.enqueue` for each destination that has its own, in bytes and
/// including attributes. All others have 1,048,576.
async fn read_allowed_bytes(store: &Store) -> Result<BTreeMap<String, usize>, outbox_store::Error> {
    let allowed: Vec<(String, i32)> = store.query(sql!("doctor/allowed_bytes.sql")).await?;
    // The table allows no value below 1,048,576, so it is never negative.
    Ok(allowed.into_iter().map(|(name, bytes)| (name, bytes.unsigned_abs() as usize)).collect())
}

/// The backlog, within the limits of `status`. It ignores the bookmark, which may be damaged.
async fn limited_backlog(store: &Store) -> Result<Vec<Backlog>, outbox_store::Error> {
    let counts = count_destinations(&store.assuming_no_bookmark(true), COUNTED_ROWS).await?;
    Ok(counts.into_iter().map(|of| of.backlog).collect())
}

/// Returns the answer, or adds its error to the findings.
fn or_finding<T>(
    answer: Result<T, outbox_store::Error>,
    findings: &mut Vec<Finding>,
) -> Result<Option<T>, VerbError> {
    match answer {
        Ok(answer) => Ok(Some(answer)),
        Err(error) if error.is_transient() => Err(error.into()),
        Err(error) => {
            findings.push(Finding::problem("outbox", from_store(&error.to_string())));
            Ok(None)
        }
    }
}
