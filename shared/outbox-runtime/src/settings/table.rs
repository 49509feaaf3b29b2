//! Every setting, once: its name, unit, default, range, example and meaning.
//!
//! `make docs` writes `.env.example` and `docs/reference/settings.md` from this table.

use std::sync::LazyLock;

use crate::settings::setting::Setting;

pub(super) const DATABASE_URL: Setting = Setting::text(
    "OUTBOX_DATABASE_URL",
    "postgres://USER:PASSWORD@HOST:PORT/NAME, an @ inside as %40",
)
.about("Connection URL. Set either this or host, port, name and user.")
.default_is("DATABASE_URL, if the four are unset too and the authentication is not secret")
.example("postgres://shop_relay:PASSWORD@db.example.com:5432/shop")
.secret();

/// Other tools read this variable too, so it is not listed among ours.
pub(super) const PLAIN_DATABASE_URL: Setting = Setting { name: "DATABASE_URL", ..DATABASE_URL };

pub(super) const DATABASE_HOST: Setting = Setting::text(
    "OUTBOX_DATABASE_HOST",
    "a host name, an IP address or the directory of a socket",
)
.about("Database host, if no URL is set.")
.example("db.example.com");

pub(super) const DATABASE_PORT: Setting = Setting::whole("OUTBOX_DATABASE_PORT", 1..=65_535)
    .about("Database port, if no URL is set.")
    .default("5432");

pub(super) const DATABASE_NAME: Setting =
    Setting::text("OUTBOX_DATABASE_NAME", "the name of a database")
        .about("Database name, if no URL is set.")
        .example("shop");

pub(super) const DATABASE_USER: Setting =
    Setting::text("OUTBOX_DATABASE_USER", "the name of a role")
        .about("Database login, if no URL is set.")
        .example("shop_relay_login");

pub(super) const DATABASE_AUTH: Setting =
    Setting::one_of("OUTBOX_DATABASE_AUTH", &["password", "iam", "secret"])
        .about("Authenticate with a password, an IAM token or a Secrets Manager secret.")
        .default("password");

pub(super) const DATABASE_SECRET_ARN: Setting = Setting::text(
    "OUTBOX_DATABASE_SECRET_ARN",
    "the ARN of a secret of Secrets Manager",
)
.about("Secret with username and password. Its host, port and dbname fill in for missing settings. DATABASE_URL is then ignored.")
.example("arn:aws:secretsmanager:eu-west-1:123456789012:secret:outbox-relay-AbCdEf");

pub(super) const DATABASE_PASSWORD: Setting =
    Setting::text("OUTBOX_DATABASE_PASSWORD", "the password as it is, nothing escaped")
        .about("The login's password, unless the URL has one.")
        .example("PASSWORD")
        .secret();

pub(super) const DATABASE_SSLMODE: Setting = Setting::one_of(
    "OUTBOX_DATABASE_SSLMODE",
    &["disable", "require", "verify-full"],
)
.about("TLS mode. Both require and verify-full check the certificate and the host name.")
.default_is(
    "verify-full; disable on loopback and sockets, unless iam, a CA file or the URL demands TLS",
)
.example("verify-full");

pub(super) const DATABASE_TRUST: Setting = Setting::one_of(
    "OUTBOX_DATABASE_TRUST",
    &["rds", "public"],
)
.about("Trust Amazon's certificate authorities (rds), or also those that browsers trust (public).")
.default("rds");

pub(super) const DATABASE_CA_FILE: Setting =
    Setting::text("OUTBOX_DATABASE_CA_FILE", "the path of a PEM file")
        .about("Trust only these certificate authorities.")
        .default_is("those chosen by OUTBOX_DATABASE_TRUST")
        .example("/opt/rds/global-bundle.pem");

pub(super) const CONNECT_TIMEOUT: Setting =
    Setting::whole("OUTBOX_DATABASE_CONNECT_TIMEOUT_SECONDS", 1..=50)
        .about("Time limit for connecting, including DNS, TLS and authentication. With OUTBOX_DATABASE_IDLE_SECONDS, the default is 40.")
        .unit("seconds")
        .default("5");

pub(super) const DATABASE_IDLE: Setting = Setting::whole("OUTBOX_DATABASE_IDLE_SECONDS", 2..=3_600)
    .about("For a database that pauses. Idle connections close after this time, and new ones wait for it to resume.")
    .unit("seconds")
    .example("60");

pub(super) const SESSION_POOLER: Setting = Setting::one_of("OUTBOX_SESSION_POOLER", &["true", "false"])
    .about("Each connection through the pooler or gateway has its own session. Never use it with transaction mode.")
    .default("false");

pub(super) const SCHEMA: Setting = Setting::text("OUTBOX_SCHEMA", "1 to 63 bytes")
    .about("Schema of the outbox.")
    .default("outbox");

pub(super) const DESTINATIONS: Setting = Setting::text(
    "OUTBOX_DESTINATIONS",
    "a JSON object of names and SQS queue URLs or ARNs, SNS topic ARNs or event bus ARNs",
)
.about("The queue, topic or event bus of each destination. The relay needs this or the file.")
.example(r#"{"orders": "arn:aws:sqs:eu-west-1:123456789012:orders"}"#);

pub(super) const DESTINATIONS_FILE: Setting =
    Setting::text("OUTBOX_DESTINATIONS_FILE", "the path of a JSON file")
        .about("The same JSON in a file, if it is too large for the environment.")
        .example("/opt/outbox/destinations.json");

pub(super) const BATCH_SIZE: Setting = Setting::whole("OUTBOX_BATCH_SIZE", 1..=10_000)
    .about("Maximum messages per claim.")
    .unit("messages")
    .default("500");

pub(super) const CONCURRENCY: Setting = Setting::whole("OUTBOX_CONCURRENCY", 1..=256)
    .about("Maximum parallel requests of a process. The relay uses at most 16 for large messages, and for a destination that throttles.")
    .unit("requests")
    .default_is("64")
    .example("16");

pub(super) const LEASE: Setting = Setting::whole("OUTBOX_LEASE_SECONDS", 10..=3_600)
    .about(
        "How long a claim hides its messages from other relays. At least the function's timeout.",
    )
    .unit("seconds")
    .default("120");

pub(super) const MAX_ATTEMPTS: Setting = Setting::whole("OUTBOX_MAX_ATTEMPTS", 1..=1_000)
    .about("A message is dead after this many failed attempts.")
    .unit("attempts")
    .default("10");

pub(super) const BACKOFF_BASE: Setting = Setting::whole("OUTBOX_BACKOFF_BASE_MS", 1..=3_600_000)
    .about("Maximum wait before the first retry. It doubles with each failure.")
    .unit("milliseconds")
    .default("1000");

pub(super) const BACKOFF_MAX: Setting = Setting::whole("OUTBOX_BACKOFF_MAX_MS", 1..=86_400_000)
    .about("Maximum wait before any retry. At least the base.")
    .unit("milliseconds")
    .default("300000");

pub(super) const LINGER: Setting = Setting::whole("OUTBOX_LINGER_SECONDS", 0..=850)
    .about("How long a run keeps polling for new messages. With 0 it ends when nothing is due.")
    .unit("seconds")
    .default("0");

pub(super) const POLL: Setting = Setting::whole("OUTBOX_POLL_MS", 10..=60_000)
    .about("Pause between polls of outbox relay, or of a function that lingers.")
    .unit("milliseconds")
    .default("200");

pub(super) const DOORBELL: Setting = Setting::one_of("OUTBOX_DOORBELL", &["true", "false"])
    .about("The service, or a function that lingers, learns of commits by LISTEN/NOTIFY, on a third connection. With false it only polls.")
    .default("true");

pub(super) const DEADLINE_MARGIN: Setting =
    Setting::whole("OUTBOX_DEADLINE_MARGIN_MS", 500..=60_000)
        .about("A run stops sending this long before its deadline, to record its results.")
        .unit("milliseconds")
        .default("3000");

pub(super) const ENABLED: Setting = Setting::one_of("OUTBOX_ENABLED", &["true", "false"])
    .about("If false, every relay run ends at once. Producers can still enqueue.")
    .default("true");

pub(super) const FANOUT_THRESHOLD: Setting = Setting::whole("OUTBOX_FANOUT_THRESHOLD", 0..=50_000)
    .about("Start one extra relay function per this many due messages. 0 disables it.")
    .unit("messages")
    .default("0");

pub(super) const MAX_HELPERS: Setting = Setting::whole("OUTBOX_MAX_HELPERS", 1..=10)
    .about("Maximum extra relays that one run starts.")
    .unit("relays")
    .default("4");

pub(super) const FUNCTION_TIMEOUT: Setting =
    Setting::whole("OUTBOX_FUNCTION_TIMEOUT_SECONDS", 1..=900)
        .about("The relay function's timeout. The relay refuses to start with a shorter lease.")
        .unit("seconds")
        .example("60");

pub(super) const WAKE_QUEUE: Setting =
    Setting::text("OUTBOX_WAKE_QUEUE_URL", "the URL of a standard SQS queue")
        .about("The queue that wakes the relay function. With sources, outbox relay reads it too.")
        .example("https://sqs.eu-west-1.amazonaws.com/123456789012/outbox-wake");

pub(super) const SOURCES: Setting =
    Setting::text("OUTBOX_SOURCES", "a JSON array of sources, or a SELECT that returns them")
        .about("Serve many outboxes. A query runs on the database of the other settings.")
        .default_is("one outbox")
        .example("SELECT slug AS name, slug AS schema FROM tenant")
        .secret();

pub(super) const SOURCES_FILE: Setting = Setting::text("OUTBOX_SOURCES_FILE", "the path of a file")
    .about("The list or query in a file, which is read again for every sweep.")
    .example("/etc/outbox/sources.json");

pub(super) const SOURCE_CONNECTIONS: Setting = Setting::whole("OUTBOX_SOURCE_CONNECTIONS", 2..=64)
    .about("With sources, the most connections of one process to one server. It visits half as many sources there at a time.")
    .unit("connections")
    .default("8");

pub(super) const SWEEP: Setting = Setting::whole("OUTBOX_SWEEP_SECONDS", 1..=3_600)
    .about("With sources, how often outbox relay visits all of them.")
    .unit("seconds")
    .default("10");

pub(super) const SOURCE: Setting =
    Setting::text("OUTBOX_SOURCE", "1 to 63 letters, digits, - and _")
        .about("The source that commands work on, like --source.")
        .example("acme");

pub(super) const PROBE_QUEUE: Setting =
    Setting::text("OUTBOX_PROBE_QUEUE_URL", "the URL of a standard SQS queue")
        .about("The stack's own queue, to which the relay sends the probes of `outbox verify`.")
        .example("https://sqs.eu-west-1.amazonaws.com/123456789012/outbox-probe");

pub(super) const RUN_INTERVAL: Setting = Setting::whole("OUTBOX_RUN_INTERVAL_SECONDS", 1..=604_800)
    .about("Longest expected gap between relay runs. The relay records it for outbox status.")
    .unit("seconds")
    .example("3600");

pub(super) const STACK_CREATED_AT: Setting =
    Setting::text("OUTBOX_STACK_CREATED_AT", "a time in UTC")
        .about(
            "For two hours after this time, the relay and purge functions raise no alarm while \
             they wait for the first migration.",
        )
        .example("2026-12-01T09:30:00Z");

pub(super) const RETENTION: Setting = Setting::whole("OUTBOX_RETENTION_HOURS", 0..=87_600)
    .about("How long sent messages are kept.")
    .unit("hours")
    .default_is("168, or the outbox's recorded retention if that is longer")
    .example("168");

pub(super) const PURGE_BATCH_SIZE: Setting = Setting::whole("OUTBOX_PURGE_BATCH_SIZE", 1..=100_000)
    .about("Maximum messages deleted per statement.")
    .unit("messages")
    .default("2000");

pub(super) const ARCHIVE: Setting =
    Setting::text("OUTBOX_ARCHIVE", "s3://BUCKET or s3://BUCKET/PREFIX, or off")
        .about("Archive messages here before deleting them. To stop archiving, set it to off.")
        .example("s3://my-archive/outbox");

pub(super) const PURGE_DATABASE_URL: Setting = Setting::text(
    "OUTBOX_PURGE_DATABASE_URL",
    "postgres://USER:PASSWORD@HOST:PORT/NAME, without the password for iam",
)
.about("Makes outbox relay purge every hour with this login, which needs the role outbox_admin and USAGE on the schema.")
.example("postgres://outbox_purge:PASSWORD@db.example.com:5432/shop")
.secret();

pub(super) const PURGE_SECRET_ARN: Setting =
    Setting::text("OUTBOX_PURGE_SECRET_ARN", "the ARN of a secret of Secrets Manager")
        .about("The same with the username and password in this secret, on the relay's database.")
        .example("arn:aws:secretsmanager:eu-west-1:123456789012:secret:outbox-purge-AbCdEf");

pub(super) const MIGRATION_SECRET_ARN: Setting =
    Setting::text("OUTBOX_MIGRATION_SECRET_ARN", "the ARN of a secret of Secrets Manager")
        .about("Secret with the schema owner's username and password. Only migrate reads it.")
        .example("arn:aws:secretsmanager:eu-west-1:123456789012:secret:shop-owner-AbCdEf");

pub(super) const MIGRATION_HOST: Setting =
    Setting::text("OUTBOX_MIGRATION_HOST", "a host name or an IP address")
        .about("Host for migrate, if the function's database host is a proxy or pooler.")
        .example("db.example.com");

pub(super) const MIGRATION_SESSION_POOLER: Setting =
    Setting::one_of("OUTBOX_MIGRATION_SESSION_POOLER", &["true", "false"])
        .about("Lets migrate go through a pooler in session mode. The command line reads it too.")
        .default("false");

pub(super) const MIGRATION_RELAY_SECRET_ARN: Setting =
    Setting::text("OUTBOX_MIGRATION_RELAY_SECRET_ARN", "the ARN of a secret of Secrets Manager")
        .about("The relay's secret. With it, migrate creates the logins in the functions' secrets.")
        .example("arn:aws:secretsmanager:eu-west-1:123456789012:secret:shop-relay-AbCdEf");

pub(super) const MIGRATION_RELAY_USER: Setting =
    Setting::text("OUTBOX_MIGRATION_RELAY_USER", "1 to 63 bytes")
        .about("For iam, the relay's login. migrate creates it and the function's own login.")
        .example("outbox_relay_login");

pub(super) const MIGRATION_PRODUCERS: Setting =
    Setting::text("OUTBOX_MIGRATION_PRODUCERS", "names of 1 to 63 bytes, separated by commas")
        .about("Existing logins of your applications. migrate grants them outbox_producer, and USAGE on the schema.")
        .example("shop,billing");

pub(super) const MIGRATION_CONSUMERS: Setting =
    Setting::text("OUTBOX_MIGRATION_CONSUMERS", "names of 1 to 63 bytes, separated by commas")
        .about("Existing logins of your consumers. migrate grants them outbox_consumer, and USAGE on the schema.")
        .example("warehouse,mailer");

pub(super) const VIA: Setting =
    Setting::text("OUTBOX_VIA", "the name or ARN of the admin function")
        .about("Run commands through this function, like --via. Leave the database settings unset.")
        .example("outbox-admin");

pub(super) const LOG_LEVEL: Setting =
    Setting::one_of("OUTBOX_LOG_LEVEL", &["error", "warn", "info", "debug", "trace"])
        .about("Lowest level logged. Libraries stay at warn, so they cannot log secrets.")
        .default("info");

pub(super) const LOG_FORMAT: Setting = Setting::one_of("OUTBOX_LOG_FORMAT", &["json", "text"])
    .about("Log format. On a terminal, the CLI defaults to text.")
    .default("json");

pub(super) const METRICS: Setting = Setting::one_of("OUTBOX_METRICS", &["all", "lean"])
    .about("Write all CloudWatch metrics, or only those that the alarms need (lean).")
    .default("all");

pub(super) const METRICS_NAMESPACE: Setting = Setting::text(
    "OUTBOX_METRICS_NAMESPACE",
    "off, or 1 to 255 letters, digits and . - _ / # : that begin with neither : nor AWS/",
)
.about("CloudWatch namespace of the metrics, or off to disable them.")
.default("Outbox");

/// The settings that name a host, a database, a schema, logins or a file.
pub(super) const NAMES: [&Setting; 9] = [
    &DATABASE_CA_FILE,
    &DATABASE_HOST,
    &DATABASE_NAME,
    &DATABASE_USER,
    &SCHEMA,
    &MIGRATION_HOST,
    &MIGRATION_RELAY_USER,
    &MIGRATION_PRODUCERS,
    &MIGRATION_CONSUMERS,
];

/// All settings, under their headings in `.env.example` and `docs/reference/settings.md`.
pub const SECTIONS: &[(&str, &[&Setting])] = &[
    (
        "Database",
        &[
            &DATABASE_URL,
            &DATABASE_HOST,
            &DATABASE_PORT,
            &DATABASE_NAME,
            &DATABASE_USER,
            &DATABASE_AUTH,
            &DATABASE_SECRET_ARN,
            &DATABASE_PASSWORD,
            &DATABASE_SSLMODE,
            &DATABASE_TRUST,
            &DATABASE_CA_FILE,
            &CONNECT_TIMEOUT,
            &DATABASE_IDLE,
            &SESSION_POOLER,
            &SCHEMA,
        ],
    ),
    ("Destinations", &[&DESTINATIONS, &DESTINATIONS_FILE]),
    ("Sources", &[&SOURCES, &SOURCES_FILE, &SOURCE_CONNECTIONS, &SWEEP]),
    (
        "Relay",
        &[
            &BATCH_SIZE,
            &CONCURRENCY,
            &LEASE,
            &MAX_ATTEMPTS,
            &BACKOFF_BASE,
            &BACKOFF_MAX,
            &LINGER,
            &POLL,
            &DOORBELL,
            &DEADLINE_MARGIN,
            &ENABLED,
            &FANOUT_THRESHOLD,
            &MAX_HELPERS,
            &FUNCTION_TIMEOUT,
            &WAKE_QUEUE,
            &PROBE_QUEUE,
            &RUN_INTERVAL,
            &STACK_CREATED_AT,
        ],
    ),
    ("Purge", &[&RETENTION, &PURGE_BATCH_SIZE, &ARCHIVE]),
    ("Service", &[&PURGE_DATABASE_URL, &PURGE_SECRET_ARN]),
    (
        "Admin function",
        &[
            &MIGRATION_SECRET_ARN,
            &MIGRATION_HOST,
            &MIGRATION_SESSION_POOLER,
            &MIGRATION_RELAY_USER,
            &MIGRATION_RELAY_SECRET_ARN,
            &MIGRATION_PRODUCERS,
            &MIGRATION_CONSUMERS,
        ],
    ),
    ("Command line", &[&VIA, &SOURCE]),
    ("Logs", &[&LOG_LEVEL, &LOG_FORMAT]),
    ("Metrics", &[&METRICS, &METRICS_NAMESPACE]),
];

pub(super) static ALL: LazyLock<Vec<&Setting>> =
    LazyLock::new(|| SECTIONS.iter().flat_map(|(_, settings)| *settings).copied().collect());
