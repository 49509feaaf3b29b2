//! `outbox.finish_upgrade`: what it waits for, and what the operator sees.

use outbox_tests::endpoint::Endpoint;
use outbox_tests::{Database, Process};

use super::{ENQUEUE, NEW_RELAY_RAN, Tool, finish, in_use, is_finished};
use crate::cli::{answer, outbox};
use crate::function::set_up;

#[tokio::test]
async fn the_last_step_waits_until_only_new_programs_run() {
    let db = in_use().await;
    Tool::Program.upgrade(&db).await.unwrap();
    let old_relay_ran = "SELECT outbox.record_run('relay', 'old', 1, NULL, '{}')";
    let time_passes = "UPDATE outbox.run SET started_at = started_at - interval '3 minutes',
                                             ended_at = ended_at - interval '3 minutes'";
    let old_purge_ran = format!("{time_passes}; {}", old_relay_ran.replace("relay", "purge"));
    for (event, obstacle) in [
        ("", "new relay has not taken over"),
        (old_relay_ran, "new relay has not taken over"),
        (NEW_RELAY_RAN, "older relay or purge"),
        (old_purge_ran.as_str(), "older relay or purge"),
    ] {
        db.run(event).await;
        assert_waits_for(&db, obstacle).await;
    }
    db.run(time_passes).await;
    finish(&db, Tool::Program).await;
}

#[tokio::test]
async fn the_last_step_names_each_object_that_would_miss_the_payloads() {
    let db = in_use().await;
    Tool::Program.upgrade(&db).await.unwrap();
    db.run(NEW_RELAY_RAN).await;
    for (obstacle, create, mend) in [
        (
            "view public.report",
            "CREATE VIEW report AS SELECT payload FROM outbox.message",
            "CREATE OR REPLACE VIEW report AS SELECT payload FROM outbox.message_with_payload",
        ),
        (
            "index outbox.by_hash",
            "CREATE INDEX by_hash ON outbox.message (md5(payload))",
            "DROP INDEX outbox.by_hash",
        ),
        (
            "constraint short",
            "ALTER TABLE outbox.message ADD CONSTRAINT short CHECK (length(payload) < 9)",
            "ALTER TABLE outbox.message DROP CONSTRAINT short",
        ),
        (
            "trigger announce",
            "CREATE FUNCTION announce() RETURNS trigger LANGUAGE plpgsql AS
                 $$ BEGIN PERFORM pg_notify('c', NEW.payload); RETURN NULL; END $$;
             CREATE TRIGGER announce AFTER INSERT ON outbox.message FOR EACH ROW EXECUTE FUNCTION announce()",
            "DROP FUNCTION announce CASCADE",
        ),
        (
            "publication mirror",
            "CREATE PUBLICATION mirror FOR TABLE outbox.message",
            "ALTER PUBLICATION mirror ADD TABLE outbox.payload",
        ),
    ] {
        db.run(create).await;
        assert_waits_for(&db, obstacle).await;
        db.run(mend).await;
    }
    finish(&db, Tool::Psql).await;
}

#[tokio::test]
async fn payloads_stay_where_old_programs_read_them_until_the_last_step_is_forced() {
    let db = in_use().await;
    Tool::Program.upgrade(&db).await.unwrap();
    assert!(db.value::<bool>("SELECT outbox.serves_since() <= 8").await);
    db.run(ENQUEUE).await;
    db.run("SELECT outbox.finish_upgrade(force => true)").await;
    db.run(ENQUEUE).await;
    let in_the_row = "SELECT array_agg(payload IS NOT NULL ORDER BY id) FROM outbox.message";
    assert_eq!(db.value::<Vec<bool>>(in_the_row).await, [true, true, false]);
}

#[tokio::test]
async fn migrate_psql_and_doctor_report_the_last_step_until_it_is_taken() {
    let (db, endpoint) = (in_use().await, Endpoint::start());
    let run = async |args: &[&str]| {
        let mut command = set_up("outbox", &db.url(), &endpoint);
        command.args(args);
        Process::start(command).ended().await.output
    };
    for output in [run(&["migrate"]).await, Tool::Psql.upgrade(&db).await.unwrap()] {
        assert!(output.contains("One step is left") && output.contains("new relay"), "{output}");
    }
    let (report, code) = answer(&db, &["migrate"]).await;
    assert_eq!((report["finished"].as_bool(), code), (Some(false), Some(0)));
    assert_eq!(report["unfinished"].as_array().unwrap().len(), 1);
    let output = run(&["doctor", "--output", "ndjson"]).await;
    let finding = output.lines().find(|line| line.contains("\"upgrade\"")).expect(&output);
    assert!(finding.contains("\"note\"") && finding.contains("outbox migrate"), "{finding}");

    run(&["relay", "--until-drained"]).await;
    let output = run(&["migrate"]).await;
    assert!(output.contains("finished the upgrade"), "{output}");
    assert_eq!(outbox(&db.url(), &["migrate"]).await.stdout, "up to date\n");
    assert_eq!(Tool::Psql.upgrade(&db).await.unwrap(), "up to date\n");
    assert!(!run(&["doctor"]).await.contains("upgrade"));
}

async fn assert_waits_for(db: &Database, obstacle: &str) {
    let found: Vec<String> = db.value("SELECT ARRAY(SELECT outbox.finish_upgrade())").await;
    assert!(found.len() == 1 && found[0].contains(obstacle), "{obstacle}: {found:?}");
    assert!(!is_finished(db).await);
}
