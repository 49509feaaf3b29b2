//! An admin function with many outboxes.
//!
//! A *source* is one of many outboxes that a relay serves.

use outbox_tests::LambdaAnswer::Run;
use outbox_tests::{Database, Queue, Secret, eventually};
use serde_json::json;
use url::Url;

use super::{admin, laptop};
use crate::cli::sentence;
use crate::cli::sources::{add_dead_message, expect_exit, json_of, names, next_wake};
use crate::cli::ui::Console;
use crate::function::sources::{QUERY, tenants};
use crate::operations::failures::note;

/// The function closes its connections afterwards.
#[tokio::test]
async fn commands_through_the_admin_function_work_on_one_source_or_on_all() {
    let (db, queue) = (tenants(&["acme", "globex"]).await, Queue::standard().await);
    db.run("INSERT INTO public.tenant VALUES ('new', 'new'), ('not a name', 'x')").await;
    add_dead_message(&db, "globex").await;
    let url = Url::parse(&db.url()).unwrap();
    let owner = json!({"username": url.username(), "password": url.password()});
    let secret = Secret::holding(&owner.to_string()).await;
    let settings = [
        ("OUTBOX_SOURCES", QUERY),
        ("OUTBOX_WAKE_QUEUE_URL", queue.url()),
        ("OUTBOX_MIGRATION_SECRET_ARN", secret.arn()),
    ];
    let (function, lambda) = admin(&db.url_as("outbox_admin").await, &settings, &[Run]).await;
    let via = |args: &str| laptop(&lambda, &format!("--via shop-admin {args}"));

    let all = json_of(laptop(&lambda, "--via shop-admin:read-only status"), 1).await;
    assert_eq!(names(&all), ["#4", "new", "globex", "acme"]);
    assert!(all.to_string().contains("outbox --source new migrate"), "{all}");
    let as_owner = json!({"command": "sources", "for_migrate": true});
    function.invoke_alias("read-only", &as_owner).await.unwrap_err();

    db.run(
        "DELETE FROM public.tenant WHERE schema = 'x'; REVOKE SELECT ON public.tenant FROM PUBLIC",
    )
    .await;
    assert!(expect_exit(via("migrate"), 0).await.stdout.contains("migrated 1 source\n"));
    db.run("GRANT SELECT ON public.tenant TO PUBLIC").await;

    let refused = expect_exit(via("redrive 1 --reason r"), 2).await;
    assert!(sentence(&refused).contains("--source NAME"));
    expect_exit(via("redrive 1 --reason r --source globex"), 0).await;
    assert_eq!(next_wake(&queue).await, json!({"source": "globex"}));

    expect_exit(laptop(&lambda, "--via shop-admin:read-only pause --all-sources --reason r"), 1)
        .await;
    add_dead_message(&db, "acme").await;
    for (args, expected) in [
        ("pause", "paused all destinations in 3 sources"),
        ("resume --yes", "paused by ada@laptop"),
        ("commit-order on orders", "now on for destination orders in 3 sources"),
        ("redrive --all --yes", "redrove 1 message in 1 source: acme"),
    ] {
        let text = expect_exit(via(&format!("{args} --all-sources --reason r")), 0).await.stdout;
        assert!(text.contains(expected), "{text}");
    }

    let console = Console::start(via("ui")).await;
    console.assert_refuses(&json!({"command": "status"}), 409, "several sources").await;
    assert_eq!(console.send(&json!({"command": "status", "source": "globex"})).await.1["due"], 1);
    let sessions = "SELECT count(*) FROM pg_stat_activity
                    WHERE datname = current_database() AND application_name = 'outbox-admin'";
    eventually("no session", || async { (db.value::<i64>(sessions).await == 0).then_some(()) })
        .await;
}

#[tokio::test]
async fn status_names_the_source_whose_consumer_fails_and_a_give_up_changes_only_that_one() {
    let db = tenants(&["acme", "globex"]).await;
    for schema in ["acme", "globex", "globex"] {
        db.run(&note("billing", "a", Some("KeyError")).replace("outbox.", &format!("{schema}.")))
            .await;
    }
    db.run("UPDATE globex.inbox_failure SET first_failed_at = now() - interval '1 hour'").await;
    let settings = [("OUTBOX_SOURCES", QUERY)];
    let (_function, lambda) = admin(&db.url_as("outbox_admin").await, &settings, &[Run]).await;
    let via = |args: &str| laptop(&lambda, &format!("--via shop-admin {args}"));

    let text = expect_exit(via("status"), 1).await.stdout;
    assert!(text.contains("outbox --source globex give-up --consumer billing"), "{text}");
    assert!(!text.contains("--source acme"), "{text}");

    let give_up = "give-up --consumer billing --code KeyError --reason r --yes";
    expect_exit(via(give_up), 2).await;
    expect_exit(via(&format!("{give_up} --source globex")), 0).await;
    expect_exit(via("status"), 0).await;
    assert_eq!(db.value::<i64>("SELECT count(*) FROM acme.failing").await, 1);
}

/// Also checks that a command without `--source` or `--all-sources` needs only one invocation.
#[tokio::test]
async fn with_a_single_outbox_the_source_options_are_refused() {
    let db = Database::fresh().await;
    let (_function, lambda) = admin(&db.url(), &[], &[Run]).await;
    super::via(&lambda, "status").await;
    let events = lambda.invoked().into_iter().map(|it| it.event).collect::<Vec<_>>();
    assert_eq!(events, [json!({"command": "status", "operator": "ada@laptop", "via": true})]);
    for option in ["--source acme", "--all-sources"] {
        let pause = laptop(&lambda, &format!("--via shop-admin pause --reason r {option}"));
        assert!(sentence(&expect_exit(pause, 2).await).contains("there are no sources"));
    }
}

#[tokio::test]
async fn doctor_notes_an_unlisted_outbox_through_the_admin_function() {
    let db = tenants(&["acme"]).await;
    db.pending(1).await;
    let url = db.url_as("outbox_admin").await;
    let (_function, lambda) = admin(&url, &[("OUTBOX_SOURCES", QUERY)], &[Run]).await;
    let all = json_of(laptop(&lambda, "--via shop-admin:read-only doctor"), 0).await;
    assert!(all["notes"][0]["advice"].as_str().unwrap().contains("has unsent messages"), "{all}");
}
