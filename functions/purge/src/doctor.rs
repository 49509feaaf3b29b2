//! `{"command": "doctor"}`: checks the purge's own login, role and network. It deletes nothing.

use std::time::Duration;

use outbox_archive::{Archive, Object};
use outbox_ops::purge::Purger;
use outbox_ops::{Diagnosis, Doctor, Finding, Severity, VerbError};
use outbox_runtime::{Database, describe};
use outbox_store::{Login, Store};

/// It lies beside the archive's folder, and tools such as Athena skip names that begin with an
/// underscore.
const TEST_OBJECT: &str = "_outbox_verify";

const TIME_FOR_S3: Duration = Duration::from_secs(15);

pub(crate) async fn examine(purger: Purger<'_>, store: &Store, database: &Database) -> Diagnosis {
    let mut findings = match Doctor::examine_as(store, Some(Login::Purge)).await {
        Ok(examined) => examined.findings,
        Err(VerbError::Store(error)) => {
            vec![Finding::problem("database", describe(database, &error).to_string())]
        }
        Err(error) => vec![Finding::problem("database", error.to_string())],
    };
    if findings.iter().all(|it| it.severity != Severity::Problem) {
        let terms = Box::pin(purger.terms(store, None));
        findings.extend(terms.await.err().map(|it| Finding::problem("settings", it.to_string())));
    }
    if let Some(location) = &purger.settings.archive {
        let aws = purger.aws.expect("the function signs in if it has an archive");
        findings.push(Box::pin(write_to(&Archive::new(aws, location.clone()))).await);
    }
    findings.into()
}

/// The role may only put objects, so nothing but a write can show that it works.
async fn write_to(archive: &Archive) -> Finding {
    let empty = Object { name: TEST_OBJECT.to_owned(), body: Vec::new() };
    match archive.put(empty, TIME_FOR_S3).await {
        Ok(()) => Finding::ok("archive", format!("{} accepted a test object", archive.location())),
        Err(error) => Finding::problem(
            "archive",
            format!(
                "{error}. Nothing is purged until this works. Check ArchiveLocation, ArchiveKmsKeyArn, the bucket's \
                 policy and the route to S3"
            ),
        ),
    }
}
