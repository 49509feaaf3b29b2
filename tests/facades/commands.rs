//! The released API of `outbox-admin` and `outbox-lambda` works on top of the internal crates.

use outbox_admin::via::Lookup;
use outbox_admin::{
    Action, Command, Discarded, Doctor, Error, FullCommand, FullRequest, List, Operation, Pause,
    Reach, Redriven, Reply, Resume, Show, StatusOptions, TimeLimits, execute,
};
use outbox_lambda::{Program, Settings};
use outbox_store::Progress;
use outbox_tests::Database;
use serde_json::json;

async fn three_dead() -> Database {
    let db = Database::fresh().await;
    db.pending(3).await;
    db.run(
        "UPDATE outbox.message
         SET dead_at = now(), dead_reason = 'defect', last_error_code = 'no_route'",
    )
    .await;
    db
}

async fn run(db: &Database, command: Command) -> Reply {
    execute(&db.store(), &command, "ada", TimeLimits::default()).await.unwrap()
}

fn operation_on(id: i64) -> Operation {
    Operation { ids: vec![id], reason: "repaired".into(), ..Operation::default() }
}

#[tokio::test]
async fn each_read_only_command_returns_the_reply_type_of_the_released_api() {
    let db = three_dead().await;
    let Reply::Status(status) = run(&db, Command::Status(StatusOptions::default())).await else {
        panic!("not a status");
    };
    assert_eq!((status.dead, status.problems[0].code), (3, "dead"));
    assert!(status.problems[0].next_of_any().unwrap().contains("DESTINATION --code no_route"));
    assert_eq!(status.facts.destinations[0].dead_letters[0].messages, 3, "not in its JSON");

    let list = List { since: Some("1h".parse().unwrap()), limit: Some(2), ..List::default() };
    let page = run(&db, Command::List(Box::new(list))).await;
    assert!(matches!(&page, Reply::Page(page) if page.messages.len() == 2), "{page:?}");

    let show = Show { id: Some(1), headers: true, ..Show::default() };
    let Reply::Shown(shown) = run(&db, Command::Show(show)).await else { panic!("not shown") };
    assert!(shown.messages[0].headers.is_some());
    assert!(!shown.messages[0].last_error.as_ref().unwrap().advice.is_empty());

    let diagnosis = run(&db, Command::Doctor(Doctor::default())).await;
    assert!(matches!(&diagnosis, Reply::Diagnosis(it) if !it.findings.is_empty()), "{diagnosis:?}");

    assert_eq!(operation_on(1).preview(&db.store()).await.unwrap().matched, 1);
    let lookup = Lookup::KnowsDestination { destination: "nowhere".into() };
    assert_eq!(lookup.execute(&db.store()).await.unwrap(), json!(false));
}

#[tokio::test]
async fn each_write_command_returns_the_reply_type_of_the_released_api() {
    let db = three_dead().await;
    let redriven = run(&db, Command::Redrive(operation_on(1))).await;
    assert!(matches!(redriven, Reply::Redriven(Redriven { redriven: 1, .. })), "{redriven:?}");
    assert!(redriven.needs_wake());
    let discarded = run(&db, Command::Discard(operation_on(2))).await;
    assert!(matches!(discarded, Reply::Discarded(Discarded { discarded: 1, .. })), "{discarded:?}");
    assert_eq!((db.count("pending").await, db.count("dead").await), (1, 1));

    let paused = run(&db, Command::Pause(Pause { destination: None, reason: "r".into() })).await;
    assert_eq!(json!(paused), json!({"paused": true}));
    let resume = Resume { reason: "r".into(), ..Resume::default() };
    assert_eq!(json!(run(&db, Command::Resume(resume)).await), json!({"resumed": true}));
}

/// A `FullCommand` is a `Command` with the options that `Command` has no field for.
#[tokio::test]
async fn a_full_command_applies_its_new_destination_and_operation_id_to_a_redrive() {
    let db = three_dead().await;
    let event =
        json!({"command": "redrive", "all": true, "to": "other", "reason": "r", "via": true});
    let request: FullRequest = serde_json::from_value(event).unwrap();
    assert!(request.is_via);
    let mut command = request.command.unwrap();
    let progress = Progress::default();
    command.progress = Some(progress.clone());
    let full = command.execute(&db.store(), "ada", TimeLimits::default()).await.unwrap();
    let expected = json!({"redriven": 3, "skipped": 0, "operation": progress.operation});
    assert_eq!(json!(full), expected);
    let moved = "SELECT count(*) FROM outbox.message WHERE destination = 'other'";
    assert_eq!(db.value::<i64>(moved).await, 3);

    // A command that takes no `Reach` ignores it, as in earlier releases.
    let list = FullCommand::new(Command::List(Box::default()), command.reach);
    assert!(list.execute(&db.store(), "ada", TimeLimits::default()).await.is_ok());
}

#[tokio::test]
async fn failures_use_the_released_error_type() {
    let db = Database::empty().await;
    let unselected = Operation::default().check_with(Action::Redrive, &Reach::default());
    assert!(matches!(unselected, Err(Error::Usage(_))), "{unselected:?}");
    let command = Command::Redrive(operation_on(1));
    let failed = execute(&db.store(), &command, "ada", TimeLimits::default()).await;
    assert!(
        matches!(failed, Err(Error::Store(outbox_store::Error::NoOutbox { .. }))),
        "{failed:?}"
    );
}

#[test]
fn the_released_settings_are_read_from_the_variables() {
    let variables = [
        ("OUTBOX_DATABASE_URL", "postgres://ada@localhost/shop"),
        ("OUTBOX_SCHEMA", "events"),
        ("OUTBOX_BATCH_SIZE", "7"),
        ("OUTBOX_PURGE_BATCH_SIZE", "900"),
    ];
    let Settings { database, schema, relay, purge, logs: _, metrics_namespace: _ } =
        Settings::from_vars(Program::Purge, variables).unwrap();
    assert_eq!(database.to_string(), "localhost:5432/shop as ada");
    assert_eq!(schema, "events");
    assert_eq!((relay.policy.batch_size, purge.batch_size), (7, 900));
}
