//! The settings: any variables give settings, or an error that names each wrong variable and shows
//! no secret.

use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;
use std::time::Duration;

use outbox_fuzz::Dice;
use outbox_runtime::settings::{Allowed, Program, Settings, all};

/// A canary password. It is alphanumeric, so no escaping can hide it in an error.
const SECRET: &str = "S3cr3tC4n4ry";

const PROGRAMS: [Program; 4] =
    [Program::Relay, Program::Purge, Program::Admin, Program::CommandLine];

/// Values that an error must never quote, whichever variable holds them.
const SECRETS: [&str; 5] = [
    "postgres://relay:S3cr3tC4n4ry@db.example.com:5432/shop",
    "postgresql://relay:S3cr3tC4n4ry@db/shop?sslmode=require",
    "postgres://relay:S3cr3tC4n4ry",
    "host=db user=relay password=S3cr3tC4n4ry dbname=shop",
    r#"{"username":"relay","password":"S3cr3tC4n4ry"}"#,
];

/// Seeds for the variables that hold a secret.
const CONNECTIONS: [&str; 8] = [
    "postgres://relay:S3cr3tC4n4ry@db.example.com:5432/shop",
    "postgresql://relay:S3cr3tC4n4ry@127.0.0.1,[::1]:6543/shop?sslmode=verify-full&sslrootcert=/ca%20+1.pem",
    "postgres://relay@%2Frun%2Fpostgresql/shop?password=S3cr3tC4n4ry&hostaddr=10.0.0.1",
    "postgres://relay:S3cr3tC4n4ry@db/shop?application_name=x&connect_timeout=3&options=-c%20a%3Db",
    "postgres://db/shop",
    "host=db user=relay password=S3cr3tC4n4ry dbname=shop",
    "S3cr3tC4n4ry",
    "p@:/%?S3cr3tC4n4ry",
];

const VALUES: [&str; 22] = [
    "1",
    "500",
    "3600",
    " 7 ",
    "true",
    "debug",
    "iam",
    "secret",
    "password",
    "disable",
    "db.example.com",
    "::1",
    "/run/postgresql",
    "shop",
    "arn:aws:secretsmanager:eu-west-1:123456789012:secret:outbox-relay-AbCdEf",
    r#"{"orders": "arn:aws:sqs:eu-west-1:123456789012:orders"}"#,
    r#"{"events": {"target": "https://sqs.eu-west-1.amazonaws.com/1/q.fifo", "max_bytes": 2048, "fair": true}}"#,
    "ssm:/outbox/destinations",
    "s3://my-archive/outbox",
    "AWS/Lambda",
    "off",
    "4294967295",
];

const OTHER_NAMES: [&str; 8] = [
    "DATABASE_URL",
    "AWS_LAMBDA_FUNCTION_MEMORY_SIZE",
    "OUTBOX_DATABASE_PASWORD",
    "OUTBOX_",
    "OUTBOX_BATCH_SIZE\nOUTBOX_SCHEMA",
    "OUTBOXES",
    "PATH",
    "OUTBOX_\u{e4}",
];

/// Whether this variable's value is always treated as a secret.
fn is_secret(name: &str) -> bool {
    matches!(name, "OUTBOX_DATABASE_URL" | "DATABASE_URL" | "OUTBOX_DATABASE_PASSWORD")
}

fn name(dice: &mut Dice<'_>) -> String {
    match dice.below(8) {
        0 => (*dice.one_of(&OTHER_NAMES)).to_owned(),
        1 => format!("OUTBOX_{}", dice.text(12)),
        _ => dice.one_of(all()).name.to_owned(),
    }
}

fn value(dice: &mut Dice<'_>, name: &str) -> OsString {
    // Use fixed paths: the file is really read, and a random path could be an endless device.
    if matches!(name, "OUTBOX_DESTINATIONS_FILE" | "OUTBOX_SOURCES_FILE") {
        return (*dice.one_of(&["/nowhere/destinations.json", "/", "", SECRETS[0]])).into();
    }
    if is_secret(name) {
        return OsString::from_vec(dice.mutated(&CONNECTIONS));
    }
    match dice.below(8) {
        0 => (*dice.one_of(&SECRETS)).into(),
        1 => OsString::from_vec([b"\xff", SECRET.as_bytes()].concat()),
        2 => usize::from(dice.byte()).pow(dice.below(5).try_into().unwrap()).to_string().into(),
        _ => dice.mutated_text(&VALUES).replace(SECRET, "").into(),
    }
}

/// A few random variables. Half of the time, valid values for the required ones come first.
fn variables(dice: &mut Dice<'_>) -> Vec<(String, OsString)> {
    let mut variables = Vec::new();
    if !dice.once_in(2) {
        variables.push(("OUTBOX_DATABASE_URL".to_owned(), SECRETS[0].into()));
        variables.push(("OUTBOX_DESTINATIONS".to_owned(), VALUES[15].into()));
    }
    for _ in 0..dice.below(6) {
        let name = name(dice);
        let value = value(dice, &name);
        variables.push((name, value));
    }
    variables
}

#[test]
fn any_environment_gives_settings_or_an_error_that_names_the_variable_and_shows_no_secret() {
    bolero::check!().for_each(|bytes: &[u8]| {
        let mut dice = Dice::new(bytes);
        let program = *dice.one_of(&PROGRAMS);
        let variables = variables(&mut dice);
        match Settings::from_vars(program, variables.clone()) {
            Ok(settings) => {
                assert_within_ranges(&settings, program);
                if !variables.iter().any(|(name, value)| may_show_secret(name, value)) {
                    assert!(!format!("{settings:?} {}", settings.database).contains(SECRET));
                }
            }
            Err(error) => {
                assert!(!error.problems().is_empty());
                for problem in error.problems() {
                    assert_names_a_variable(problem, &variables);
                    assert_eq!(problem.lines().count(), 1, "{problem:?}");
                }
                assert!(!format!("{error} {error:?}").contains(SECRET), "{error}");
            }
        }
    });
}

/// Whether the settings may show the secret. In the wrong variable, or in a mutated URL, it can
/// become the name of a database or role.
fn may_show_secret(name: &str, value: &OsString) -> bool {
    let value = value.to_string_lossy();
    let is_a_password = name == "OUTBOX_DATABASE_PASSWORD" || CONNECTIONS.contains(&&*value);
    value.contains(SECRET) && !(is_secret(name) && is_a_password)
}

fn assert_names_a_variable(problem: &str, variables: &[(String, OsString)]) {
    let names = |name: &str| problem.starts_with(&format!("{}: ", name.trim().escape_debug()));
    let is_known = names("DATABASE_URL") || all().iter().any(|setting| names(setting.name));
    assert!(is_known || variables.iter().any(|(name, _)| names(name)), "{problem:?}");
}

/// Checks the ranges that `.env.example` documents, and the rules between settings.
fn assert_within_ranges(settings: &Settings, program: Program) {
    let (policy, purge) = (&settings.relay.policy, &settings.purge);
    let numbers = [
        ("OUTBOX_BATCH_SIZE", u128::from(policy.batch_size)),
        ("OUTBOX_CONCURRENCY", policy.concurrency as u128),
        ("OUTBOX_LEASE_SECONDS", policy.lease.as_secs().into()),
        ("OUTBOX_MAX_ATTEMPTS", policy.max_attempts.into()),
        ("OUTBOX_BACKOFF_BASE_MS", policy.backoff.base.as_millis()),
        ("OUTBOX_BACKOFF_MAX_MS", policy.backoff.max.as_millis()),
        ("OUTBOX_LINGER_SECONDS", policy.linger.as_secs().into()),
        ("OUTBOX_POLL_MS", policy.poll.as_millis()),
        ("OUTBOX_DEADLINE_MARGIN_MS", policy.deadline_margin.as_millis()),
        ("OUTBOX_RETENTION_HOURS", (purge.retention.unwrap_or_default().as_secs() / 3_600).into()),
        ("OUTBOX_PURGE_BATCH_SIZE", purge.batch_size.into()),
    ];
    for (name, number) in numbers {
        let setting = all().iter().find(|setting| setting.name == name).unwrap();
        let Allowed::Whole(range) = &setting.allowed else { panic!("{name} is not a number") };
        let range = u128::from(*range.start())..=u128::from(*range.end());
        assert!(range.contains(&number), "{name} is {number}");
    }
    assert!(policy.backoff.base <= policy.backoff.max);
    assert!(policy.deadline_margin < Duration::from_mins(2));
    assert!((4 << 20..=64 << 20).contains(&policy.claim_bytes));
    assert!((1..=63).contains(&settings.schema.len()), "{:?}", settings.schema);
    assert!(program != Program::Relay || settings.relay.destinations.iter().count() > 0);
}
