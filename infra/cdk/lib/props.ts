// Generated: edit infra/parameters.yaml, then run make docs.

import type { DestinationSettings, OutboxCode, Target } from './types';

export type { DestinationSettings, OutboxCode, Target, Zips } from './types';

/** The functions' code, tags, and the parameters of the SAM template in camel case. */
export interface OutboxRelayProps {
  /** The functions' code: `{ zips: FOLDER }`, `{ zips: { relay, purge, admin } }` or `{ source: CHECKOUT }`. */
  readonly code: OutboxCode;
  /** Tags for every resource that supports them. */
  readonly tags?: Record<string, string>;

  // --- Network -----------------------------------------------------------------------------------

  /** Subnets that reach the database and the AWS services you use. If empty, no VPC. */
  readonly subnetIds?: string[];
  /** Security groups for the functions. The database must admit them. If empty, one is created in `vpcId`. */
  readonly securityGroupIds?: string[];
  /** VPC for a new security group, which allows only outbound HTTPS and the database port. */
  readonly vpcId?: string;
  /**
   * Use IPv6 and dual-stack AWS endpoints, so an egress-only internet gateway can replace NAT. Needs dual-stack subnets.
   * @default false
   */
  readonly ipv6DualStack?: boolean;

  // --- Database ----------------------------------------------------------------------------------

  /** Host of the database or its proxy. */
  readonly databaseHost: string;
  /**
   * Port of the database or its proxy. Allowed: 1 to 65535.
   * @default 5432
   */
  readonly databasePort?: number;
  /** Database that holds the outbox. */
  readonly databaseName: string;
  /**
   * Schema of the outbox.
   * @default outbox
   */
  readonly schema?: string;
  /**
   * Authenticate with an IAM token or a Secrets Manager secret. For iam, turn on IAM database authentication, which RDS has
   * off by default.
   * @default iam
   */
  readonly databaseAuth?: 'iam' | 'secret';
  /**
   * For iam, the resource id (db-..., cluster-... or prx-...), not the name. Before a blue/green switch or after a restore,
   * add the new database's id. Separate up to four with commas.
   */
  readonly databaseResourceId?: string;
  /**
   * Required for iam. The relay's login. Give each stack on a server its own. It needs outbox_relay, rds_iam and USAGE on
   * the schema.
   */
  readonly relayDatabaseUser?: string;
  /**
   * Required for iam. The purge and admin login. Give each stack on a server its own. It needs outbox_admin, rds_iam and
   * USAGE on the schema.
   */
  readonly adminDatabaseUser?: string;
  /** For secret, the relay's secret. Its login needs outbox_relay, and USAGE on the schema. */
  readonly relaySecretArn?: string;
  /** For secret, the purge and admin secret. Its login needs outbox_admin, and USAGE on the schema. */
  readonly adminSecretArn?: string;
  /** Customer managed key of the secrets, if any. */
  readonly secretKmsKeyArn?: string;
  /**
   * TLS mode. verify-full checks the certificate and the host name. Use disable only with a local emulator.
   * @default verify-full
   */
  readonly databaseSslMode?: 'verify-full' | 'disable';
  /**
   * Trust Amazon's certificate authorities (rds), or also those that browsers trust (public).
   * @default rds
   */
  readonly databaseTrust?: 'rds' | 'public';
  /** Trust only these certificate authorities. Give the path of a PEM file in a layer, such as /opt/ca.pem. */
  readonly databaseCaFile?: string;
  /**
   * Time limit for connecting, including DNS, TLS and authentication. Allowed: 1 to 50.
   * @default 5
   */
  readonly databaseConnectTimeoutSeconds?: number;
  /**
   * Each connection through the pooler or gateway has its own session. Never use it with transaction mode.
   * @default false
   */
  readonly sessionPooler?: boolean;
  /**
   * Close idle connections. Changes the defaults to a daily purge, 48 hours for its alarm, and 40 seconds for connecting.
   * Needs `wakeUp` and a slow `schedule`.
   * @default false
   */
  readonly databasePauses?: boolean;

  // --- Migration ---------------------------------------------------------------------------------

  /**
   * Run migrate during the deploy, before the relay is updated. With secrets, it also creates their logins. Needs
   * `migrationSecretArn`, and the database must already admit the functions. The prop database takes care of both.
   * @default false
   */
  readonly migrateInDeploy?: boolean;
  /**
   * Secret with the schema owner's username and password. It enables the admin function's migrate command. The subnets must
   * reach Secrets Manager.
   */
  readonly migrationSecretArn?: string;
  /** Host for migrate, if `databaseHost` is a proxy or pooler. */
  readonly migrationDatabaseHost?: string;
  /**
   * Let migrate run through a pooler in session mode, such as Supabase's. Never use it with transaction mode.
   * @default false
   */
  readonly migrationSessionPooler?: boolean;
  /** Existing logins of your applications. migrate grants them outbox_producer, and USAGE on the schema. */
  readonly producerDatabaseUsers?: string[];
  /** Existing logins of your consumers. migrate grants them outbox_consumer, and USAGE on the schema. */
  readonly consumerDatabaseUsers?: string[];

  // --- Destinations ------------------------------------------------------------------------------

  /**
   * The queue, topic or event bus of each destination. Give a construct, an ARN, or an object with `target` and options.
   * Lambda limits the whole environment to 4 KB.
   */
  readonly destinations?: Record<string, Target | DestinationSettings>;
  /**
   * The destinations in a JSON file, if they are too large for the environment. Give a path in a layer, such as
   * /opt/destinations.json, instead of `destinations`.
   */
  readonly destinationsFile?: string;
  /**
   * Queues that the relay may send to. The construct adds those in `destinations`. List a queue here if you give it by its
   * URL.
   */
  readonly queueArns?: string[];
  /** Topics that the relay may publish to. The construct adds those in `destinations`. */
  readonly topicArns?: string[];
  /** Buses that the relay may send to. The construct adds those in `destinations`. */
  readonly eventBusArns?: string[];
  /**
   * Customer managed keys of the destinations' queues, topics and event buses. The construct adds those of this app's queues
   * and topics. List a bus's key yourself.
   */
  readonly destinationKmsKeyArns?: string[];
  /**
   * Let doctor, show and verify check who receives a message. The relay and admin functions may then read the topics'
   * subscriptions and, if you send to a bus, this account's EventBridge rules and subscribers.
   * @default false
   */
  readonly checkReceivers?: boolean;
  /**
   * Where the relay may upload large bodies, as s3://BUCKET[/PREFIX] without a trailing slash. Every `claimCheck` must be
   * inside it. Defaults to the destinations' `claimCheck`, if they all have the same. With `destinationsFile`, set it
   * yourself.
   */
  readonly claimCheckLocation?: string;
  /** Customer managed key of the claim check bucket, if any. */
  readonly claimCheckKmsKeyArn?: string;

  // --- Sources -----------------------------------------------------------------------------------

  /**
   * Serve many outboxes. Give a JSON list of them, or a query that runs on `databaseName`. It must not contain
   * relay_password, admin_password or owner_password, so use secrets. See docs/many-outboxes/sources.md.
   */
  readonly sources?: string;
  /**
   * For sources with their own secrets. The relay may read the secrets named PREFIX/relay/..., and the purge and admin
   * functions PREFIX/admin/... With `migrationSecretArn`, the admin function may also read PREFIX/owner/..., and
   * PREFIX/relay/... if the deploy creates logins with passwords.
   */
  readonly sourceSecretPrefix?: string;
  /**
   * For iam, the relay's logins on other servers or with other names, as
   * arn:aws:rds-db:REGION:ACCOUNT:dbuser:RESOURCE_ID/USER. Wildcards work.
   */
  readonly sourceRelayUserArns?: string[];
  /** The same for the purge and admin functions. */
  readonly sourceAdminUserArns?: string[];
  /**
   * With `sources`, the most relays that wakes run at once. `reservedConcurrency` must be higher, if you set it. Allowed: 2
   * to 1000.
   * @default 10
   */
  readonly sourceConcurrency?: number;
  /**
   * With `sources`, the most connections of one function instance to one server. It visits half as many sources there at a
   * time. Allowed: 2 to 64.
   * @default 8
   */
  readonly sourceConnections?: number;

  // --- Runs --------------------------------------------------------------------------------------

  /**
   * Create a queue that wakes the relay. Call `grantWake` for each producer.
   * @default false
   */
  readonly wakeUp?: boolean;
  /**
   * When the relay runs.
   * @default rate(1 minute)
   */
  readonly schedule?: string;
  /**
   * DISABLED stops the relay and purge schedules. Wakes still start runs.
   * @default ENABLED
   */
  readonly scheduleState?: 'ENABLED' | 'DISABLED';
  /**
   * Keep polling until the next run, for latency below a second. You pay for that time. Needs `schedule` rate(1 minute).
   * @default false
   */
  readonly linger?: boolean;
  /**
   * Pause between polls of outbox relay, or of a function that lingers. Allowed: 10 to 60000.
   * @default 200
   */
  readonly pollMs?: number;
  /**
   * The service, or a function that lingers, learns of commits by LISTEN/NOTIFY, on a third connection. With false it only
   * polls.
   * @default true
   */
  readonly doorbell?: boolean;
  /**
   * Start one extra relay function per this many due messages. 0 disables it. The subnets must reach the Lambda API.
   * Allowed: 0 to 50000.
   * @default 0
   */
  readonly fanoutThreshold?: number;
  /**
   * Maximum extra relays that one run starts. Each uses two connections. Allowed: 1 to 10.
   * @default 4
   */
  readonly maxHelpers?: number;
  /**
   * If false, every relay run ends at once. Producers can still enqueue. Purge and admin still work.
   * @default true
   */
  readonly relayEnabled?: boolean;
  /**
   * Maximum messages per claim. Allowed: 1 to 10000.
   * @default 500
   */
  readonly batchSize?: number;
  /**
   * Maximum parallel requests of a process. The relay uses at most 16 for large messages, and for a destination that
   * throttles. From 1 to 256. The default is 64.
   */
  readonly concurrency?: number;
  /**
   * A message is dead after this many failed attempts. Allowed: 1 to 1000.
   * @default 10
   */
  readonly maxAttempts?: number;
  /**
   * Maximum wait before the first retry. It doubles with each failure. Allowed: 1 to 3600000.
   * @default 1000
   */
  readonly backoffBaseMs?: number;
  /**
   * Maximum wait before any retry. At least `backoffBaseMs`. Allowed: 1 to 86400000.
   * @default 300000
   */
  readonly backoffMaxMs?: number;
  /**
   * When the purge runs.
   * @default rate(1 hour)
   */
  readonly purgeSchedule?: string;
  /** How long sent messages are kept. From 0 to 87600. If unset, 168, or the outbox's recorded retention if that is longer. */
  readonly retentionHours?: number;
  /**
   * Maximum messages deleted per statement. Allowed: 1 to 100000.
   * @default 2000
   */
  readonly purgeBatchSize?: number;
  /**
   * Archive messages here before deleting them. To stop archiving, set it to off. Give s3://BUCKET[/PREFIX] without a
   * trailing slash. If unset, nothing is archived, and the purge fails if the outbox has an archive on record.
   */
  readonly archiveLocation?: string;
  /** Customer managed key of the archive bucket, if any. */
  readonly archiveKmsKeyArn?: string;

  // --- Functions ---------------------------------------------------------------------------------

  /**
   * Processor type, which must match the build. arm64 costs a fifth less.
   * @default arm64
   */
  readonly architecture?: 'arm64' | 'x86_64';
  /**
   * Relay memory in MB, which also buys CPU. Messages over 1 MiB need at least 256. Allowed: 128 to 10240.
   * @default 256
   */
  readonly memorySize?: number;
  /**
   * Purge memory in MB, from 128 to 10240, which also buys CPU. 0 means 1769 with an `archiveLocation`, and 128 without.
   * @default 0
   */
  readonly purgeMemorySize?: number;
  /**
   * Maximum parallel relays. With `linger`, use at least 2, or nothing is sent for five seconds of every minute. Reserving
   * fails if the account's quota is small.
   */
  readonly reservedConcurrency?: number;
  /** Up to five layer version ARNs for all functions. */
  readonly layers?: string[];
  /**
   * Active sends traces of sampled runs to X-Ray.
   * @default PassThrough
   */
  readonly tracingMode?: 'PassThrough' | 'Active';
  /**
   * Lowest level logged. Libraries stay at warn, so they cannot log secrets. Metrics are unaffected.
   * @default info
   */
  readonly logLevel?: 'error' | 'warn' | 'info' | 'debug' | 'trace';
  /**
   * How long logs are kept. Allowed: 1, 3, 5, 7, 14, 30, 60, 90, 120, 150, 180, 365, 400, 545, 731, 1827 or 3653.
   * @default 30
   */
  readonly logRetentionDays?: number;
  /** Customer managed key for the logs, if any. Its policy must allow logs.REGION.amazonaws.com. */
  readonly logKmsKeyArn?: string;

  // --- Metrics and alarms ------------------------------------------------------------------------

  /**
   * Write all CloudWatch metrics, or only those that the alarms need (lean). With lean, there is no dashboard.
   * @default all
   */
  readonly metrics?: 'all' | 'lean';
  /**
   * CloudWatch namespace of the metrics.
   * @default Outbox
   */
  readonly metricsNamespace?: string;
  /**
   * Create a CloudWatch dashboard, unless `metrics` is lean. An account's first three are free.
   * @default true
   */
  readonly dashboard?: boolean;
  /** SNS topic for alarms. With the word none instead, they notify nobody and only show in CloudWatch. */
  readonly alarmTopicArn: string;
  /**
   * Alarm when a due message has waited longer than this. Allowed: 1 or more.
   * @default 300
   */
  readonly oldestDueLimitSeconds?: number;
  /**
   * Alarm after this long without a relay run, or three times as long with a custom `schedule`. At least two `schedule`
   * intervals. Allowed: 60, 120, 180, 300, 600, 900, 1800, 3600, 7200, 21600 or 86400.
   * @default 180
   */
  readonly alarmPeriodSeconds?: number;
  /**
   * Alarm when more messages than this die within five minutes. Allowed: 0 or more.
   * @default 0
   */
  readonly deadMessagesLimit?: number;
  /**
   * Alarm when dead messages hold more groups than this. Allowed: 0 or more.
   * @default 0
   */
  readonly heldGroupsLimit?: number;
  /**
   * Alarm after this long without a purge. At least two `purgeSchedule` intervals. Allowed: 2 to 168.
   * @default 6
   */
  readonly purgeAlarmHours?: number;

  // --- Governance --------------------------------------------------------------------------------

  /**
   * Prefix of resource names, except roles. If unset, the stack name, which must then have at most 57 characters. Changing
   * it replaces the resources. A nested stack needs it. If a stack has two of these constructs, give each its own.
   */
  readonly namePrefix?: string;
  /**
   * IAM path of the roles and their policy.
   * @default /
   */
  readonly rolePath?: string;
  /**
   * Permissions boundary for all roles. With `migrateInDeploy`, it must allow cloudformation:DescribeStacks and
   * lambda:InvokeFunction.
   */
  readonly permissionsBoundaryArn?: string;
  /** Code signing configuration. The zips must be signed. */
  readonly codeSigningConfigArn?: string;
  /**
   * Create the admin function's alias read-only, for operators who may read but not change anything. Call `grantRead` for
   * each of them.
   * @default false
   */
  readonly readOnlyAccess?: boolean;
}
