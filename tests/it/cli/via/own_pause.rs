//! Whose pause a `resume` ends, directly and through the admin function.

use std::time::Duration;

use outbox_tests::LambdaAnswer::Run;
use outbox_tests::{Database, Ended, ScriptedLambda};
use serde_json::{Value, json};

use super::{admin, laptop, run};

const OPEN_BREAKER: &str = "INSERT INTO outbox.destination (name, breaker_opened_at, probe_at)
                            VALUES ('orders', now(), now())";

const IS_PAUSED: &str =
    "SELECT EXISTS (SELECT FROM outbox.destination WHERE paused_at IS NOT NULL)";
const IS_OPEN: &str = "SELECT bool_or(breaker_opened_at IS NOT NULL) FROM outbox.destination";

/// Runs the command as that user of the host `laptop`.
async fn as_user(user: &str, url: &str, lambda: &ScriptedLambda, args: &str) -> Ended {
    let mut command = laptop(lambda, args);
    command.env("USER", user).env("OUTBOX_DATABASE_URL", url);
    run(command).await
}

#[tokio::test]
async fn a_pause_ends_only_for_the_same_operator_and_reason_by_either_route() {
    const VIA: &str = "--via shop-admin ";
    let db = Database::fresh().await;
    let url = db.url_as("outbox_admin").await;
    let (_function, lambda) = admin(&url, &[], &[Run]).await;
    for (pause_route, route) in [("", ""), ("", VIA), (VIA, ""), (VIA, VIA)] {
        db.run(&format!("DELETE FROM outbox.destination; {OPEN_BREAKER}")).await;
        as_user("ada", &url, &lambda, &format!("{pause_route}pause orders --reason fix")).await;

        for (user, terms) in [("bob", "fix"), ("ada", "fixed"), ("ada", "fix --operator eve")] {
            let args = format!("{route}resume orders --mine --reason {terms}");
            let refused = as_user(user, &url, &lambda, &args).await;
            let owner = "destination orders: still paused by ada@laptop ";
            assert!(refused.stdout.starts_with(owner), "{args}: {}", refused.output);
            assert_eq!(refused.code, Some(1));
            assert!(db.value::<bool>(IS_PAUSED).await && db.value::<bool>(IS_OPEN).await);
        }

        let args = format!("{route}resume orders --mine --reason fix");
        let resumed = as_user("ada", &url, &lambda, &args).await;
        assert_eq!(resumed.code, Some(0), "{}", resumed.output);
        assert!(!db.value::<bool>(IS_PAUSED).await && !db.value::<bool>(IS_OPEN).await);
    }
    let resumes = "SELECT count(*) FROM outbox.audit WHERE action = 'resume'";
    assert_eq!(db.value::<i64>(resumes).await, 4);
}

#[tokio::test]
async fn a_plain_resume_needs_a_yes_only_for_the_pause_of_another_operator() {
    let db = Database::fresh().await;
    let url = db.url_as("outbox_admin").await;
    let (_function, lambda) = admin(&url, &[], &[Run]).await;
    for route in ["", "--via shop-admin "] {
        for (name, user, options, ends) in [
            (" orders", "bob", "", false),
            ("", "bob", "", false),
            (" orders", "ada", " --operator eve", false),
            (" orders", "bob", " --mine --yes", false),
            (" orders", "bob", " --yes", true),
            (" orders", "ada", "", true),
        ] {
            db.run(&format!("DELETE FROM outbox.destination; {OPEN_BREAKER}")).await;
            as_user("ada", &url, &lambda, &format!("{route}pause{name} --reason fix")).await;
            let args = format!("{route}resume{name} --reason done{options}");
            let ended = as_user(user, &url, &lambda, &args).await;
            assert_eq!(ended.code, Some(i32::from(!ends)), "{args}: {}", ended.output);
            assert!(ended.stdout.contains(" by ada@laptop "), "{args}: {}", ended.output);
            assert_eq!([db.value::<bool>(IS_PAUSED).await, db.value(IS_OPEN).await], [!ends; 2]);
        }
    }
}

#[tokio::test]
async fn an_event_ends_only_the_pause_that_it_confirms_and_a_retry_ends_none() {
    let db = Database::fresh().await;
    let (function, _lambda) = admin(&db.url_as("outbox_admin").await, &[], &[Run]).await;
    let send = async |command: &str, mut event: Value| {
        (event["command"], event["reason"]) = (command.into(), "fix".into());
        function.invoke(&event, Duration::from_mins(1)).await.unwrap()
    };
    send("pause", json!({"operator": "ada"})).await;
    let refused = send("resume", json!({"operator": "bob"})).await;
    assert!(refused["note"].as_str().unwrap().contains(r#""yes": true"#), "{refused}");
    let seen = json!({"operator": "bob", "paused_since": refused["pause"]["since"]});
    assert_eq!(send("resume", seen.clone()).await["resumed"], true);

    send("pause", json!({"operator": "ada"})).await;
    for event in [seen, json!({"operator": "ada", "keep_pause": true})] {
        assert_eq!(send("resume", event).await["resumed"], false);
    }
    assert_eq!(send("resume", json!({"yes": true})).await["resumed"], true);
}

#[tokio::test]
async fn without_a_pause_mine_closes_the_breaker_and_then_has_nothing_to_resume() {
    let db = Database::fresh().await;
    let lambda = ScriptedLambda::start(Run);
    db.run(OPEN_BREAKER).await;
    for (start, code) in [("resumed destination orders\n", 0), ("destination orders: nothing", 1)] {
        let ended = as_user("ada", &db.url(), &lambda, "resume orders --mine --reason retry").await;
        assert!(ended.stdout.starts_with(start), "{}", ended.output);
        assert_eq!((ended.code, db.value::<bool>(IS_OPEN).await), (Some(code), false));
    }
}

#[tokio::test]
async fn a_pause_that_commits_while_the_resume_waits_stays() {
    let db = Database::fresh().await;
    let (url, lambda) = (db.url(), ScriptedLambda::start(Run));
    db.run(OPEN_BREAKER).await;
    let bob = db.connect().await;
    let pause = "BEGIN; UPDATE outbox.destination
                 SET paused_at = now(), paused_by = 'bob@desk', pause_reason = 'retry'";
    bob.batch_execute(pause).await.unwrap();

    let commit = async {
        db.lock_waits(1).await;
        bob.batch_execute("COMMIT").await.unwrap();
    };
    let resume = as_user("ada", &url, &lambda, "resume orders --mine --reason retry");
    let (ended, ()) = tokio::join!(resume, commit);
    assert!(ended.stdout.contains("still paused by bob@desk"), "{}", ended.output);
    assert_eq!((ended.code, db.value::<bool>(IS_PAUSED).await), (Some(1), true));
}

/// Two people who invoke the function by hand can't be told apart without a name.
#[tokio::test]
async fn an_event_without_an_operator_owns_no_pause() {
    let db = Database::fresh().await;
    let (function, _lambda) = admin(&db.url_as("outbox_admin").await, &[], &[Run]).await;
    for event in [
        json!({"command": "pause", "reason": "fix"}),
        json!({"command": "resume", "reason": "fix", "mine": true}),
        json!({"command": "resume", "reason": "fix"}),
    ] {
        function.invoke(&event, Duration::from_mins(1)).await.unwrap();
    }
    assert!(db.value::<bool>(IS_PAUSED).await);
}

#[tokio::test]
async fn mine_is_refused_with_a_group_or_all_sources() {
    let lambda = ScriptedLambda::start(Run);
    for other in ["--group g", "--all-sources --yes", "--dry-run"] {
        let args = format!("--via shop-admin resume orders --mine --reason r {other}");
        let ended = run(laptop(&lambda, &args)).await;
        assert!(ended.output.contains("cannot be used with"), "{}", ended.output);
        assert_eq!((ended.code, lambda.invoked().len()), (Some(2), 0));
    }
}
