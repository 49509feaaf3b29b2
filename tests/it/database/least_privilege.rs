//! Least privilege: each function's Postgres role and IAM policy allow its job and nothing else.
//!
//! The functions run against the local stack, with logins from secrets. Their AWS calls are
//! recorded and checked against the policies in `infra/template.yaml`.

use outbox::NewMessage;
use outbox_tests::{Bucket, Call, Database, Function, Queue, Recorder, Secret, Topic, program};
use outbox_tests::{Ended, Process};
use serde_json::{Value, json};
use tokio::process::Command;
use tokio_postgres::{Client, NoTls};
use url::Url;

use crate::database::roles::refused;
use crate::function::MINUTE;
use policy::{Role, Stack};

mod policy;

const KEY: &str = "arn:aws:kms:us-east-1:000000000000:key/destinations";
const OTHER_KEY: &str = "arn:aws:kms:us-east-1:000000000000:key/other";
const SECRET_KEY: &str = "arn:aws:kms:us-east-1:000000000000:key/secrets";
const ARCHIVE_KEY: &str = "arn:aws:kms:us-east-1:000000000000:key/archive";
const BODIES_KEY: &str = "arn:aws:kms:us-east-1:000000000000:key/bodies";
const OTHER_SECRET: &str = "arn:aws:secretsmanager:us-east-1:000000000000:secret:other-AbCdEf";
const OTHER_QUEUE: &str = "arn:aws:sqs:us-east-1:000000000000:other";
const OTHER_TOPIC: &str = "arn:aws:sns:us-east-1:000000000000:other";

/// Calls that no function may make.
const NEVER: [(&str, &str); 16] = [
    ("iam:PassRole", "arn:aws:iam::000000000000:role/admin"),
    ("iam:CreateAccessKey", "arn:aws:iam::000000000000:user/admin"),
    ("sts:AssumeRole", "arn:aws:iam::000000000000:role/admin"),
    ("rds:ModifyDBInstance", "arn:aws:rds:us-east-1:000000000000:db:shop"),
    ("rds:DeleteDBInstance", "arn:aws:rds:us-east-1:000000000000:db:shop"),
    ("lambda:InvokeFunction", "arn:aws:lambda:us-east-1:000000000000:function:outbox-admin"),
    ("lambda:InvokeFunction", "arn:aws:lambda:us-east-1:000000000000:function:outbox-relay"),
    ("lambda:UpdateFunctionCode", "arn:aws:lambda:us-east-1:000000000000:function:outbox-relay"),
    ("scheduler:UpdateSchedule", "arn:aws:scheduler:us-east-1:000000000000:schedule/default/x"),
    ("secretsmanager:GetSecretValue", OTHER_SECRET),
    ("secretsmanager:PutSecretValue", OTHER_SECRET),
    ("sqs:SendMessage", OTHER_QUEUE),
    ("sns:Publish", OTHER_TOPIC),
    ("kms:Decrypt", OTHER_KEY),
    ("s3:PutObject", "arn:aws:s3:::other/outbox/x"),
    ("rds-db:connect", "arn:aws:rds-db:us-east-1:000000000000:dbuser:db-ABC/postgres"),
];

fn cannot(role: &Role, calls: &[(&str, &str)]) {
    for (action, resource) in calls {
        // Also denied if a service calls on the role's behalf.
        for via in ["sqs", "sns", "s3", "secretsmanager"] {
            let context = [("kms:ViaService", &*format!("{via}.us-east-1.amazonaws.com"))];
            assert!(!role.allows(&Call::new(action, resource), &context), "{action} {resource}");
        }
    }
}

fn can(role: &Role, action: &str, resource: &str, via: &str) -> bool {
    let via = format!("{via}.us-east-1.amazonaws.com");
    role.allows(&Call::new(action, resource), &[("kms:ViaService", &via)])
}

/// A program that takes its login from `secret`, and calls AWS through the recorder.
fn set_up(name: &str, url: &str, secret: &Secret, recorder: &Recorder) -> Command {
    let url = Url::parse(url).unwrap();
    let mut command = program(name);
    command
        .env("OUTBOX_DATABASE_HOST", url.host_str().unwrap())
        .env("OUTBOX_DATABASE_PORT", url.port().unwrap_or(5432).to_string())
        .env("OUTBOX_DATABASE_NAME", url.path().trim_start_matches('/'))
        .env("OUTBOX_DATABASE_AUTH", "secret")
        .env("OUTBOX_DATABASE_SECRET_ARN", secret.arn())
        .env("AWS_ENDPOINT_URL", recorder.url());
    command
}

async fn secret(url: &str) -> Secret {
    let user = Url::parse(url).unwrap().username().to_owned();
    Secret::holding(&json!({ "username": user, "password": "secret" }).to_string()).await
}

async fn connect(url: &str) -> Client {
    let (client, connection) = tokio_postgres::connect(url, NoTls).await.unwrap();
    tokio::spawn(connection);
    client
}

/// Statements that neither the relay's nor the admin's login may run.
const NEVER_IN_SQL: [&str; 15] = [
    "SELECT outbox.enqueue('d', 't', 'p')",
    "INSERT INTO outbox.message (destination, message_type, payload) VALUES ('d', 't', 'p')",
    "UPDATE outbox.message SET payload = 'other'",
    "UPDATE outbox.message SET headers = '{}'",
    "UPDATE outbox.message SET destination = 'other'",
    "UPDATE outbox.message SET message_type = 'other'",
    "UPDATE outbox.message SET message_group = 'other'",
    "TRUNCATE outbox.message",
    "ALTER TABLE outbox.message ADD COLUMN x int",
    "DROP TABLE outbox.audit",
    "CREATE TABLE outbox.mine (x int)",
    "CREATE FUNCTION outbox.mine() RETURNS int LANGUAGE sql AS 'SELECT 1'",
    "ALTER FUNCTION outbox.schema_version() OWNER TO CURRENT_USER",
    "COPY outbox.message TO PROGRAM 'true'",
    "SELECT pg_read_file('/etc/passwd')",
];

#[tokio::test]
async fn the_relay_sends_and_marks_and_can_do_nothing_else() {
    let db = Database::fresh().await;
    let (queue, topic) = (Queue::standard().await, Topic::standard().await);
    let bucket = Bucket::create().await;
    let recorder = Recorder::before(&Queue::endpoint_url()).await;
    let url = db.url_as("outbox_relay").await;
    let secret = secret(&url).await;
    let mut command = set_up("relay", &url, &secret, &recorder);
    let orders = json!({
        "target": queue.url(), "claim_check": bucket.archive_url(), "claim_check_above": 0,
    });
    let destinations = json!({ "orders": orders, "events": topic.arn() });
    command.env("OUTBOX_DESTINATIONS", destinations.to_string());
    let relay = Function::start(command).await;
    db.insert(5, "CASE WHEN i <= 3 THEN 'orders' ELSE 'events' END", "NULL").await;
    db.insert_raw([NewMessage::new("events", "t", "")]).await;
    let report = relay.invoke(&json!({}), MINUTE).await.unwrap();
    assert_eq!((&report["dispatched"], &report["dead"]), (&json!(5), &json!(1)), "{report}");

    let queue_arn = queue.url().rsplit('/').next().unwrap();
    let queue_arn = format!("arn:aws:sqs:us-east-1:000000000000:{queue_arn}");
    let expected = [
        Call::new("secretsmanager:GetSecretValue", secret.arn()),
        Call::new("sns:Publish", topic.arn()),
        Call::new("sqs:SendMessage", &queue_arn),
    ];
    let place = bucket.archive_url().replace("s3://", "arn:aws:s3:::");
    let (stored, others): (Vec<_>, Vec<_>) =
        recorder.calls().into_iter().partition(|call| call.action == "s3:PutObject");
    assert_eq!(others, expected);
    assert_eq!(stored.len(), 3, "{stored:?}");
    let parameters = json!({
        "DatabaseAuth": "secret", "RelaySecretArn": secret.arn(), "AdminSecretArn": OTHER_SECRET,
        "SecretKmsKeyArn": SECRET_KEY, "QueueArns": [queue_arn], "TopicArns": [topic.arn()],
        "DestinationKmsKeyArns": [KEY], "ArchiveLocation": "s3://archive/outbox",
        "ClaimCheckLocation": bucket.archive_url(), "ClaimCheckKmsKeyArn": BODIES_KEY,
    });
    let role = Stack::with(&parameters).role_of("RelayFunction");
    for call in recorder.calls() {
        assert!(role.allows(&call, &[]), "{call:?}");
    }
    for (key, via) in [(KEY, "sqs"), (KEY, "sns"), (SECRET_KEY, "secretsmanager")] {
        assert!(can(&role, "kms:Decrypt", key, via), "{key} {via}");
    }
    assert!(!role.allows(&Call::new("kms:Decrypt", KEY), &[]), "the key can't be used directly");
    assert!(can(&role, "kms:GenerateDataKey", BODIES_KEY, "s3"));
    assert!(can(&role, "kms:Decrypt", BODIES_KEY, "s3"), "an S3 Bucket Key needs it");
    assert!(!role.allows(&Call::new("kms:Decrypt", BODIES_KEY), &[]), "only through S3");
    assert!(!can(&role, "kms:Decrypt", KEY, "s3") && !can(&role, "kms:Decrypt", SECRET_KEY, "sqs"));
    cannot(&role, &NEVER);
    cannot(
        &role,
        &[
            ("sqs:ReceiveMessage", &queue_arn),
            ("sqs:DeleteMessage", &queue_arn),
            ("sqs:PurgeQueue", &queue_arn),
            ("sns:Subscribe", topic.arn()),
            ("s3:PutObject", "arn:aws:s3:::archive/outbox/x"),
            ("s3:PutObject", &format!("{place}-2/x")),
            ("s3:GetObject", &format!("{place}/x")),
            ("s3:DeleteObject", &format!("{place}/x")),
            ("s3:ListBucket", place.strip_suffix("/outbox").unwrap()),
            ("secretsmanager:PutSecretValue", secret.arn()),
        ],
    );

    let client = connect(&url).await;
    for sql in NEVER_IN_SQL.into_iter().chain([
        "UPDATE outbox.message SET message_id = gen_random_uuid()",
        "UPDATE outbox.message SET dead_at = NULL, dead_reason = NULL WHERE dead_at IS NOT NULL",
        "UPDATE outbox.message SET dispatched_at = NULL WHERE dispatched_at IS NOT NULL",
        "DELETE FROM outbox.message",
        "UPDATE outbox.destination SET paused_at = NULL, paused_by = NULL",
        "INSERT INTO outbox.destination (name, paused_at, paused_by) VALUES ('d', now(), 'relay')",
        "DELETE FROM outbox.destination",
        "SELECT * FROM outbox.audit",
        "INSERT INTO outbox.audit (actor, action, n_messages, reason) VALUES ('a', 'redrive', 1, 'r')",
        "SELECT * FROM outbox.inbox",
        "SELECT outbox.receive('c', gen_random_uuid())",
        "SELECT * FROM outbox.dead_letter",
        "SET ROLE outbox_admin",
        "SET ROLE outbox_producer",
    ]) {
        refused(&client, sql).await;
    }
    assert_eq!(db.count("dead").await, 1);
    for verb in [
        &["redrive", "--all", "--yes", "--reason", "r"][..],
        &["discard", "--all", "--yes", "--reason", "r"],
        &["pause", "orders", "--reason", "r"],
        &["resume", "--reason", "r"],
    ] {
        assert_refused(&url, verb).await;
    }
    assert_eq!(db.count("dead").await, 1, "it was neither redriven nor discarded");
}

/// Asserts that this CLI command fails because the login lacks privileges.
async fn assert_refused(url: &str, verb: &[&str]) {
    let mut command = program("outbox");
    command.args(verb).env("OUTBOX_DATABASE_URL", url);
    let Ended { code, output, .. } = Process::start(command).ended().await;
    assert_ne!(code, Some(0), "{verb:?}: {output}");
    assert!(output.contains("42501"), "{verb:?}: {output}");
}

/// Checks the statements that the login of the purge and admin functions may not run.
async fn assert_admin_is_restricted(url: &str) {
    let client = connect(url).await;
    for sql in NEVER_IN_SQL.into_iter().chain([
        "UPDATE outbox.message SET dispatched_at = now()",
        "UPDATE outbox.message SET dispatched_at = NULL",
        "UPDATE outbox.message SET created_at = now()",
        "DELETE FROM outbox.message WHERE dispatched_at IS NULL AND dead_at IS NULL",
        "UPDATE outbox.message SET dead_at = now(), dead_reason = 'refused' WHERE dispatched_at IS NULL AND dead_at IS NULL",
        "UPDATE outbox.audit SET reason = 'other'",
        "DELETE FROM outbox.audit",
        "TRUNCATE outbox.audit",
        "INSERT INTO outbox.inbox (consumer, message_id) VALUES ('c', gen_random_uuid())",
        "SELECT outbox.receive('c', gen_random_uuid())",
        "SET ROLE outbox_relay",
        "SET ROLE outbox_producer",
    ]) {
        refused(&client, sql).await;
    }
}

/// Template parameters for the tests of the purge and admin functions.
fn parameters(secret: &Secret, queue: &str, archive: &str) -> Value {
    json!({
        "DatabaseAuth": "secret", "RelaySecretArn": OTHER_SECRET, "AdminSecretArn": secret.arn(),
        "SecretKmsKeyArn": SECRET_KEY, "QueueArns": [queue], "TopicArns": [OTHER_TOPIC],
        "DestinationKmsKeyArns": [KEY], "ArchiveLocation": archive, "ArchiveKmsKeyArn": ARCHIVE_KEY,
    })
}

const QUEUE: &str = "arn:aws:sqs:us-east-1:000000000000:orders";

#[tokio::test]
async fn the_purge_archives_and_deletes_and_can_do_nothing_else() {
    let db = Database::fresh().await;
    let bucket = Bucket::create().await;
    let recorder = Recorder::before(&Queue::endpoint_url()).await;
    let url = db.url_as("outbox_admin").await;
    let secret = secret(&url).await;
    let mut command = set_up("purge", &url, &secret, &recorder);
    command.env("OUTBOX_ARCHIVE", bucket.archive_url());
    let purge = Function::start(command).await;
    let kept = crate::operations::purge::one_to_purge_and_four_to_keep(&db).await;
    let report = purge.invoke(&json!({}), MINUTE).await.unwrap();
    assert_eq!((&report["purged"], &report["archived"]), (&json!(1), &json!(1)), "{report}");
    assert_eq!(crate::operations::purge::left(&db).await, kept);

    let calls = recorder.calls();
    let actions: Vec<_> = calls.iter().map(|call| call.action.as_str()).collect();
    assert_eq!(actions, ["s3:PutObject", "secretsmanager:GetSecretValue"], "{calls:?}");
    let stack = Stack::with(&parameters(&secret, QUEUE, &bucket.archive_url()));
    let role = stack.role_of("PurgeFunction");
    for call in calls {
        assert!(role.allows(&call, &[]), "{call:?}");
    }
    assert!(can(&role, "kms:GenerateDataKey", ARCHIVE_KEY, "s3"));
    assert!(can(&role, "kms:Decrypt", ARCHIVE_KEY, "s3"), "an S3 Bucket Key needs it");
    assert!(!role.allows(&Call::new("kms:Decrypt", ARCHIVE_KEY), &[]), "only through S3");
    let place = bucket.archive_url().replace("s3://", "arn:aws:s3:::");
    cannot(&role, &NEVER);
    cannot(
        &role,
        &[
            ("sqs:SendMessage", QUEUE),
            ("sns:Publish", "arn:aws:sns:us-east-1:000000000000:events"),
            ("s3:GetObject", &format!("{place}/x")),
            ("s3:DeleteObject", &format!("{place}/x")),
            ("s3:PutObject", &format!("{place}-other/x")),
            ("s3:PutBucketPolicy", place.split('/').next().unwrap()),
            ("kms:Decrypt", KEY),
            ("kms:GenerateDataKey", KEY),
        ],
    );
    assert_admin_is_restricted(&url).await;
}

#[tokio::test]
async fn the_admin_function_runs_operator_commands_and_can_do_nothing_else() {
    let db = Database::fresh().await;
    let recorder = Recorder::before(&Queue::endpoint_url()).await;
    let url = db.url_as("outbox_admin").await;
    let secret = secret(&url).await;
    let admin = Function::start(set_up("admin", &url, &secret, &recorder)).await;
    db.pending(2).await;
    db.run("UPDATE outbox.message SET dead_at = now(), dead_reason = 'refused'").await;
    for (command, field, value) in [
        (json!({ "command": "status" }), "dead", json!(2)),
        (json!({ "command": "redrive", "ids": [1], "reason": "r" }), "redriven", json!(1)),
        (json!({ "command": "discard", "ids": [2], "reason": "r" }), "discarded", json!(1)),
    ] {
        let answer = admin.invoke(&command, MINUTE).await.unwrap();
        assert_eq!(answer[field], value, "{answer}");
    }
    for command in ["pause", "resume"] {
        let command = json!({ "command": command, "destination": "orders", "reason": "r", "operator": "ada" });
        admin.invoke(&command, MINUTE).await.unwrap();
    }
    assert_eq!(db.value::<i64>("SELECT count(*) FROM outbox.audit").await, 4);

    let expected = [Call::new("secretsmanager:GetSecretValue", secret.arn())];
    assert_eq!(recorder.calls(), expected);
    let stack = Stack::with(&parameters(&secret, QUEUE, "s3://archive/outbox"));
    let role = stack.role_of("AdminFunction");
    assert!(role.allows(&expected[0], &[]));
    cannot(&role, &NEVER);
    cannot(
        &role,
        &[
            ("sqs:SendMessage", QUEUE),
            ("sns:Publish", "arn:aws:sns:us-east-1:000000000000:events"),
            ("s3:PutObject", "arn:aws:s3:::archive/outbox/x"),
            ("kms:GenerateDataKey", KEY),
            ("kms:Decrypt", ARCHIVE_KEY),
        ],
    );
    assert_admin_is_restricted(&url).await;
}

#[test]
fn the_functions_that_list_the_rules_of_a_bus_may_decrypt_them() {
    for checks in [true, false] {
        let stack = Stack::with(&json!({
            "EventBusArns": ["arn:aws:events:us-east-1:000000000000:event-bus/shop"],
            "DestinationKmsKeyArns": [KEY], "CheckReceivers": checks.to_string(),
        }));
        assert!(can(&stack.role_of("RelayFunction"), "kms:Decrypt", KEY, "events"));
        assert!(!can(&stack.role_of("PurgeFunction"), "kms:Decrypt", KEY, "events"));
        let admin = stack.role_of("AdminFunction");
        assert_eq!(can(&admin, "kms:Decrypt", KEY, "events"), checks);
        cannot(&admin, &[("kms:Decrypt", KEY)]);
    }
}

/// With IAM authentication, no function may read a secret either.
#[test]
fn each_function_signs_in_as_its_own_user_and_as_no_other() {
    let parameters = json!({
        "DatabaseAuth": "iam", "DatabaseResourceId": "db-ABC", "RelaySecretArn": OTHER_SECRET,
        "AdminSecretArn": OTHER_SECRET, "QueueArns": [QUEUE],
        "RelayDatabaseUser": "shop_relay_login", "AdminDatabaseUser": "shop_admin_login",
    });
    let stack = Stack::with(&parameters);
    let users = ["shop_relay_login", "shop_admin_login"];
    for (function, own) in
        [("RelayFunction", users[0]), ("PurgeFunction", users[1]), ("AdminFunction", users[1])]
    {
        let role = stack.role_of(function);
        for user in users {
            let place = format!("arn:aws:rds-db:us-east-1:000000000000:dbuser:db-ABC/{user}");
            assert_eq!(role.allows(&Call::new("rds-db:connect", &place), &[]), user == own);
            let elsewhere = place.replace("db-ABC", "db-OTHER");
            assert!(!role.allows(&Call::new("rds-db:connect", &elsewhere), &[]), "{function}");
        }
        cannot(&role, &NEVER);
    }
}

#[test]
fn the_relay_may_read_what_doctor_checks_only_of_its_own_topics_and_bucket() {
    let topic = "arn:aws:sns:us-east-1:000000000000:events";
    for place in ["s3://bodies", "s3://bodies/large/shop"] {
        let stack = Stack::with(&json!({ "TopicArns": [topic], "ClaimCheckLocation": place }));
        let role = stack.role_of("RelayFunction");
        for (action, own, other) in [
            ("sns:GetTopicAttributes", topic, OTHER_TOPIC),
            ("s3:GetLifecycleConfiguration", "arn:aws:s3:::bodies", "arn:aws:s3:::bodies-2"),
        ] {
            assert!(role.allows(&Call::new(action, own), &[]), "{action} with {place}");
            cannot(&role, &[(action, other)]);
        }
    }
}

/// A blue/green switch or a restore gives the database a new resource id.
#[test]
fn each_function_signs_in_to_every_listed_database_and_to_no_other() {
    let ids = ["db-BLUE", "db-GREEN", "cluster-RESTORED", "prx-0123"];
    for n_listed in 1..=ids.len() {
        let stack = Stack::with(&json!({
            "DatabaseResourceId": ids[..n_listed].join(","),
            "RelayDatabaseUser": "shop_relay_login", "AdminDatabaseUser": "shop_admin_login",
        }));
        for (function, own) in [("Relay", "relay"), ("Purge", "admin"), ("Admin", "admin")] {
            let role = stack.role_of(&format!("{function}Function"));
            for (index, id) in ids.iter().enumerate() {
                for user in ["relay", "admin"] {
                    let start = "arn:aws:rds-db:us-east-1:000000000000:dbuser";
                    let login = format!("{start}:{id}/shop_{user}_login");
                    let is_allowed = role.allows(&Call::new("rds-db:connect", &login), &[]);
                    assert_eq!(is_allowed, index < n_listed && user == own, "{function}: {login}");
                }
            }
        }
    }
}

#[test]
fn the_admin_function_may_read_the_relays_secrets_only_to_create_their_logins() {
    let secret = |name| format!("arn:aws:secretsmanager:us-east-1:000000000000:secret:{name}");
    for (auth, in_deploy, may_read) in
        [("secret", "true", true), ("secret", "false", false), ("iam", "true", false)]
    {
        let stack = Stack::with(&json!({
            "DatabaseAuth": auth, "MigrateInDeploy": in_deploy,
            "MigrationSecretArn": secret("owner"), "RelaySecretArn": secret("relay"),
            "Sources": "TABLE tenant", "SourceSecretPrefix": "tenants",
        }));
        for arn in [secret("relay"), secret("tenants/relay/acme")] {
            let read = Call::new("secretsmanager:GetSecretValue", &arn);
            assert_eq!(stack.role_of("AdminFunction").allows(&read, &[]), may_read, "{arn}");
            assert!(!stack.role_of("PurgeFunction").allows(&read, &[]), "{arn}");
        }
    }
}

#[test]
fn only_the_admin_function_may_read_the_migration_secret() {
    let secret = "arn:aws:secretsmanager:us-east-1:000000000000:secret:rds!db-owner-AbCdEf";
    for given in [secret, ""] {
        let stack =
            Stack::with(&json!({ "MigrationSecretArn": given, "SecretKmsKeyArn": SECRET_KEY }));
        for function in ["RelayFunction", "PurgeFunction", "AdminFunction"] {
            let role = stack.role_of(function);
            let migrates = function == "AdminFunction" && given == secret;
            let read = Call::new("secretsmanager:GetSecretValue", secret);
            assert_eq!(role.allows(&read, &[]), migrates, "{function}");
            assert_eq!(can(&role, "kms:Decrypt", SECRET_KEY, "secretsmanager"), migrates);
            assert!(!can(&role, "kms:Decrypt", SECRET_KEY, "s3"), "{function}");
            cannot(&role, &NEVER);
        }
    }
}

/// *Receivers* are a topic's subscriptions, and a bus's rules and subscribers. With the template
/// parameter `CheckReceivers`, the relay and admin functions may read them: in SNS if the stack has
/// topics, and in `EventBridge` if it has buses. The purge function never may.
#[test]
fn iam_allows_reading_receivers_only_with_check_receivers_and_for_target_types_in_use() {
    let topic = "arn:aws:sns:us-east-1:000000000000:events";
    let bus = "arn:aws:events:eu-west-1:000000000000:event-bus/shop";
    let reads = [
        ("sns:ListSubscriptionsByTopic", topic),
        ("sns:GetSubscriptionAttributes", topic),
        ("events:ListRules", "*"),
        ("events:ListSubscribers", "*"),
        ("events:TestEventPattern", "*"),
        ("events:ListTargetsByRule", "arn:aws:events:eu-west-1:000000000000:rule/shop/billing"),
        ("events:DescribeSubscriber", "arn:aws:events:eu-west-1:000000000000:subscriber/mail/a1"),
    ];
    for (parameters, service) in [
        (json!({ "TopicArns": [topic], "EventBusArns": [bus] }), None),
        (json!({ "CheckReceivers": "true", "TopicArns": [topic] }), Some("sns")),
        (json!({ "CheckReceivers": "true", "EventBusArns": [bus] }), Some("events")),
    ] {
        let stack = Stack::with(&parameters);
        for role in ["RelayFunction", "AdminFunction"].map(|function| stack.role_of(function)) {
            for (action, resource) in reads {
                let is_allowed = role.allows(&Call::new(action, resource), &[]);
                let is_needed = action.split(':').next() == service;
                assert_eq!(is_allowed, is_needed, "{action} with {parameters}");
            }
            cannot(&role, &[("sns:GetSubscriptionAttributes", OTHER_TOPIC)]);
        }
        let sends = [("sns:Publish", topic), ("events:PutEvents", bus)];
        cannot(&stack.role_of("AdminFunction"), &sends);
        cannot(&stack.role_of("PurgeFunction"), &reads);
    }
}

/// Lambda acts as the role too: it writes the logs, attaches to the subnets and reports failed
/// runs.
#[test]
fn each_role_lets_lambda_write_its_own_logs_and_report_failed_runs() {
    let stack = Stack::with(&json!({ "QueueArns": [QUEUE], "SubnetIds": ["subnet-1"] }));
    let logs = |name: &str| {
        format!(
            "arn:aws:logs:us-east-1:000000000000:log-group:/aws/lambda/outbox-{name}:log-stream:x"
        )
    };
    let failures = "arn:aws:sqs:us-east-1:000000000000:outbox-failures";
    for (function, own, other) in [
        ("RelayFunction", "relay", "admin"),
        ("PurgeFunction", "purge", "relay"),
        ("AdminFunction", "admin", "purge"),
    ] {
        let role = stack.role_of(function);
        for action in ["logs:CreateLogStream", "logs:PutLogEvents"] {
            assert!(role.allows(&Call::new(action, &logs(own)), &[]), "{function} {action}");
            assert!(!role.allows(&Call::new(action, &logs(other)), &[]), "{function} {action}");
        }
        assert!(role.allows(&Call::new("sqs:SendMessage", failures), &[]), "{function}");
        assert!(role.allows(&Call::new("ec2:CreateNetworkInterface", "*"), &[]), "{function}");
        cannot(&role, &[("logs:DeleteLogGroup", &logs(own)), ("sqs:ReceiveMessage", failures)]);
    }
}
