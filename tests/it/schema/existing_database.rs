//! Installing and upgrading in a database that a team has used for years (`tests/lived_in.sql`). It
//! has default privileges and row security, and each job has its own login.
//!
//! The *everyday commands* take messages from enqueue to purge. They include `relay`, `pause`,
//! `redrive`, `replay`, `erase`, `status` and `doctor`.

use outbox_store::{Schema, upgrade_sql};
use outbox_tests::endpoint::Endpoint;
use outbox_tests::{Bucket, Database, Ended, Process, Queue};

use crate::function::set_up;
use crate::schema::upgrade::{client_program, run_psql};

#[tokio::test]
async fn the_everyday_commands_work_after_a_new_install() {
    let team = Team::new().await;
    team.outbox("owner", "migrate").await;
    team.run_everyday_commands().await;
}

#[tokio::test]
async fn the_everyday_commands_work_after_an_upgrade_from_the_first_release() {
    upgrade_from(8).await;
}

#[tokio::test]
async fn the_everyday_commands_work_after_an_upgrade_from_version_19() {
    upgrade_from(19).await;
}

/// An event trigger enables row security on each table that the upgrade creates, but adds no
/// policy.
async fn upgrade_from(version: i32) {
    let team = Team::new().await;
    team.sql("owner", &upgrade_sql(&Schema::default(), 0, version)).await;
    // Installing an old release kept the default privileges, so `backup` could read every table.
    let backup = team.db.login_of("backup");
    let as_installed = format!("GRANT SELECT ON ALL TABLES IN SCHEMA outbox TO {backup}");
    team.sql("owner", &format!("{as_installed}; TRUNCATE public.trusted_role")).await;
    team.nightly_dump().await;
    team.outbox("owner", "migrate").await;
    team.run_everyday_commands().await;
}

#[tokio::test]
async fn a_missing_row_security_policy_is_reported_by_purge_and_doctor() {
    let team = Team::new().await;
    team.outbox("owner", "migrate").await;
    team.sql("app", "SELECT outbox.enqueue('orders', 't', 'p')").await;
    team.outbox("relay", "relay --until-drained").await;
    team.sql("owner", "DROP POLICY trusted ON outbox.archive_upload").await;

    let purged = team.try_outbox("operator", "purge").await;
    let names_cause = purged.output.contains("policy") && !purged.output.contains("GRANT");
    assert!(purged.code == Some(1) && names_cause, "{}", purged.output);
    let checked = team.try_outbox("operator", "doctor --as purge").await;
    assert_eq!(checked.code, Some(1), "{}", checked.output);
    let fix =
        "CREATE POLICY outbox_admin_sees_all ON outbox.archive_upload TO outbox_admin USING (true)";
    assert!(checked.output.contains(fix), "{}", checked.output);
    team.sql("owner", fix).await;
    team.outbox("operator", "purge").await;
}

/// In a serializable transaction, a concurrent update of the same row fails with 40001.
#[tokio::test]
async fn the_programs_write_with_read_committed_whatever_the_default() {
    let team = Team::new().await;
    team.outbox("owner", "migrate").await;
    team.db
        .run(
            "CREATE FUNCTION public.check_level() RETURNS trigger LANGUAGE plpgsql AS $$
             BEGIN
                 ASSERT current_setting('transaction_isolation') = 'read committed';
                 RETURN NULL;
             END $$;
             CREATE TRIGGER check_level BEFORE INSERT OR UPDATE ON outbox.destination EXECUTE FUNCTION public.check_level();
             CREATE TRIGGER check_level BEFORE INSERT OR UPDATE ON outbox.run EXECUTE FUNCTION public.check_level()",
        )
        .await;
    team.outbox("relay", "relay --until-drained").await;
    for verb in ["pause orders", "resume orders", "commit-order on orders"] {
        team.outbox("operator", &format!("{verb} --reason test")).await;
    }
    assert!(team.db.value::<bool>("SELECT EXISTS (SELECT FROM outbox.run)").await);
}

struct Team {
    db: Database,
    endpoint: Endpoint,
    bucket: Bucket,
}

impl Team {
    async fn new() -> Self {
        let (db, bucket) = tokio::join!(Database::lived_in(), Bucket::versioned());
        Self { db, endpoint: Endpoint::start(), bucket }
    }

    async fn run_everyday_commands(&self) {
        assert_eq!(self.outbox("owner", "migrate --check").await, "up to date\n");
        let order = "INSERT INTO outbox.orders (customer) VALUES ('eve');
                     SELECT outbox.enqueue('orders', 't', 'sent', 'eve'), outbox.enqueue('orders', 't', 'redriven');
                     SELECT outbox.cancel(outbox.enqueue('orders', 't', 'cancelled'));
                     SELECT outbox.receive('billing', gen_random_uuid()), outbox.count_orders()";
        self.sql("app", order).await;
        self.db.run("UPDATE outbox.message SET dead_at = now(), dead_reason = 'refused' WHERE payload = 'redriven'").await;

        for (login, command) in [
            ("operator", "pause orders --reason deploy"),
            ("operator", "resume orders --reason deployed"),
            ("operator", "list"),
            ("operator", "show 2"),
            ("operator", "redrive --all --yes --reason mended"),
            ("relay", "relay --until-drained"),
            ("operator", "replay --destination orders --since 1h --ids same --yes --reason bug"),
            ("relay", "relay --until-drained"),
            ("operator", "erase --group eve --yes --reason request"),
            ("operator", "purge"),
            ("operator", "status"),
            ("operator", "doctor --as admin"),
            ("app", "doctor --as producer"),
        ] {
            self.outbox(login, command).await;
        }
        let mut sent = self.endpoint.bodies();
        sent.sort();
        assert_eq!(sent, ["redriven", "redriven", "sent", "sent"]);
        assert_eq!(self.db.value::<i64>("SELECT count(*) FROM outbox.message").await, 0);
        assert!(!self.bucket.versions().await.is_empty());
        assert!(self.nightly_dump().await.contains("eve"));
    }

    async fn nightly_dump(&self) -> String {
        let dump = client_program("pg_dump").arg(self.db.url_of("backup")).output().await.unwrap();
        assert!(dump.status.success(), "{}", String::from_utf8_lossy(&dump.stderr));
        String::from_utf8(dump.stdout).unwrap()
    }

    async fn sql(&self, login: &str, sql: &str) {
        run_psql(&self.db.url_of(login), sql, &[]).await.unwrap();
    }

    async fn outbox(&self, login: &str, args: &str) -> String {
        let ended = self.try_outbox(login, args).await;
        assert_eq!(ended.code, Some(0), "{args}: {}", ended.output);
        ended.stdout
    }

    async fn try_outbox(&self, login: &str, args: &str) -> Ended {
        let mut command = set_up("outbox", &self.db.url_of(login), &self.endpoint);
        command.args(args.split(' ')).env("OUTBOX_RETENTION_HOURS", "0");
        command.env("OUTBOX_ARCHIVE", format!("s3://{}/archive", self.bucket.name()));
        command.env("AWS_ENDPOINT_URL_S3", Queue::endpoint_url());
        Process::start(command).ended().await
    }
}
