# Every deploy parameter, described once. From this file, `make docs` writes the parameters of template.yaml,
# cdk/lib/props.ts, terraform/variables.tf and docs/reference/parameters.md.
#
# An entry is a CloudFormation parameter, listed under its group. Without a Default it is required. It may also have:
#
#   Setting           Take the type, text, default and limits from this entry of the settings table.
#   Replace, Add      Reword phrases of that text, or append to it. `make docs` fails if a phrase is no longer there.
#   Cdk, Terraform    What differs there. Both take Replace, Add and Type. Terraform also takes:
#     Default           The default, in HCL. An empty default becomes null or [] by itself.
#     ArnOf             The service whose ARNs the variable accepts.
#     PatternInWords    AllowedPattern in words, for the error "NAME must be ...".
#     Validations       Checks to add to those that follow from the limits.
#     SkipLimits        Derive no check from the limits, because Validations has it.
#
# In a text, write a parameter's name in backticks, and each tool gets its own spelling. {default} is the template's default.

Groups:
  Network:
    SubnetIds:
      Type: CommaDelimitedList
      Description: Subnets that reach the database and the AWS services you use. If empty, no VPC.
      Default: ""
    SecurityGroupIds:
      # Not List<AWS::EC2::SecurityGroup::Id>, which cannot be left empty.
      Type: CommaDelimitedList
      Description: Security groups for the functions. The database must admit them. If empty, one is created in `VpcId`.
      Default: ""
      Terraform:
        Replace: { "one is created in `VpcId`": the module creates one that allows only outbound HTTPS and the database port }
        Validations:
          - Condition: length(var.security_group_ids) == 0 || length(var.subnet_ids) > 0
            Message: security_group_ids needs subnet_ids.
    VpcId:
      Type: String
      Description: VPC for a new security group, which allows only outbound HTTPS and the database port.
      Default: ""
      AllowedPattern: "^(vpc-[0-9a-z]+)?$"
      Terraform:
        Add: Defaults to the first subnet's. Set it if this module has depends_on, which delays that lookup and would replace the group.
        PatternInWords: a VPC id (vpc-...)
        Validations:
          - Condition: var.vpc_id == null || length(var.subnet_ids) > 0
            Message: vpc_id needs subnet_ids.
    Ipv6DualStack:
      Type: String
      Description: Use IPv6 and dual-stack AWS endpoints, so an egress-only internet gateway can replace NAT. Needs dual-stack subnets.
      Default: "off"
      AllowedValues: ["off", "on"]

  Database:
    DatabaseHost:
      Setting: OUTBOX_DATABASE_HOST
      Replace: { "Database host, if no URL is set.": Host of the database or its proxy. }
      MinLength: 1
      Terraform:
        SkipLimits: true
        Validations:
          - Condition: can(regex("^[^/@ ]+$", var.database_host)) && !can(regex("^[^:]+:[0-9]+$", var.database_host))
            Message: database_host must be a host without a port. For an aws_db_instance, use address instead of endpoint.
    DatabasePort:
      Setting: OUTBOX_DATABASE_PORT
      Replace: { "Database port, if no URL is set.": Port of the database or its proxy. }
    DatabaseName:
      Setting: OUTBOX_DATABASE_NAME
      Replace: { "name, if no URL is set": that holds the outbox }
      MinLength: 1
    Schema:
      Setting: OUTBOX_SCHEMA
      MinLength: 1
      MaxLength: 63
    DatabaseAuth:
      Setting: OUTBOX_DATABASE_AUTH
      Replace: { "a password, ": "" }
      Add: For iam, turn on IAM database authentication, which RDS has off by default.
      Default: iam
      AllowedValues: [iam, secret]
    DatabaseResourceId:
      Type: String
      Description: For iam, the resource id (db-..., cluster-... or prx-...), not the name. Before a blue/green switch or after a restore, add the new database's id. Separate up to four with commas.
      Default: ""
      AllowedPattern: "^((db|cluster|prx)-[A-Za-z0-9]+(,(db|cluster|prx)-[A-Za-z0-9]+){0,3})?$"
      Terraform:
        Add: The functions cannot authenticate without it.
        PatternInWords: one to four ids that start with db-, cluster- or prx-, separated by commas without spaces
    RelayDatabaseUser:
      Type: String
      Description: Required for iam. The relay's login. Give each stack on a server its own. It needs outbox_relay, rds_iam and USAGE on the schema.
      Default: ""
      Terraform:
        Validations:
          - Condition: var.database_auth != "iam" || try(length(var.relay_database_user) > 0, false)
            Message: With iam, set relay_database_user to a login that no other stack on the server has, such as shop_relay_login.
    AdminDatabaseUser:
      Type: String
      Description: Required for iam. The purge and admin login. Give each stack on a server its own. It needs outbox_admin, rds_iam and USAGE on the schema.
      Default: ""
      Terraform:
        Validations:
          - Condition: var.database_auth != "iam" || try(length(var.admin_database_user) > 0, false)
            Message: With iam, set admin_database_user to a login that no other stack on the server has, such as shop_admin_login.
    RelaySecretArn:
      Type: String
      Description: For secret, the relay's secret. Its login needs outbox_relay, and USAGE on the schema.
      Default: ""
      Terraform:
        ArnOf: secretsmanager
        Validations:
          - Condition: var.database_auth != "secret" || var.relay_secret_arn != null
            Message: database_auth "secret" needs relay_secret_arn.
    AdminSecretArn:
      Type: String
      Description: For secret, the purge and admin secret. Its login needs outbox_admin, and USAGE on the schema.
      Default: ""
      Terraform:
        ArnOf: secretsmanager
        Validations:
          - Condition: var.database_auth != "secret" || var.admin_secret_arn != null
            Message: database_auth "secret" needs admin_secret_arn.
    SecretKmsKeyArn:
      Type: String
      Description: Customer managed key of the secrets, if any.
      Default: ""
      Terraform: { ArnOf: kms }
    DatabaseSslMode:
      Setting: OUTBOX_DATABASE_SSLMODE
      Replace: { Both require and verify-full check: verify-full checks }
      Add: Use disable only with a local emulator.
      Default: verify-full
      AllowedValues: [verify-full, disable]
      Terraform:
        Validations:
          - Condition: var.database_ssl_mode != "disable" || var.database_ca_file == null
            Message: database_ca_file needs TLS, so remove it or database_ssl_mode.
          - Condition: var.database_ssl_mode != "disable" || var.database_auth != "iam" || can(regex("^(localhost|::1|127[.0-9]+)$", var.database_host))
            Message: database_auth "iam" needs TLS to protect its token, so remove database_ssl_mode.
    DatabaseTrust:
      Setting: OUTBOX_DATABASE_TRUST
    DatabaseCaFile:
      Setting: OUTBOX_DATABASE_CA_FILE
      Add: Give the path of a PEM file in a layer, such as /opt/ca.pem.
      Default: ""
    DatabaseConnectTimeoutSeconds:
      Setting: OUTBOX_DATABASE_CONNECT_TIMEOUT_SECONDS
      Replace: { " With OUTBOX_DATABASE_IDLE_SECONDS, the default is 40.": "" }
      Terraform:
        Add: Defaults to {default}, or 40 with `DatabasePauses`.
        Default: "null"
    SessionPooler:
      Setting: OUTBOX_SESSION_POOLER
    DatabasePauses:
      Type: String
      Description: Close idle connections. Changes the defaults to a daily purge, 48 hours for its alarm, and 40 seconds for connecting. Needs `WakeUp` and a slow `Schedule`.
      Default: "false"
      AllowedValues: ["true", "false"]
      Terraform:
        Validations:
          - Condition: '!var.database_pauses || (var.wake_up && var.schedule != "rate(1 minute)")'
            Message: database_pauses needs wake_up and a slow schedule, such as rate(1 hour).

  Migration:
    MigrateInDeploy:
      Type: String
      Description: Run migrate during the deploy, before the relay is updated. With secrets, it also creates their logins. Needs `MigrationSecretArn`, and the database must already admit the functions.
      Default: "false"
      AllowedValues: ["true", "false"]
      Cdk: { Add: The prop database takes care of both. }
      Terraform:
        Validations:
          - Condition: '!var.migrate_in_deploy || var.migration_secret_arn != null'
            Message: migrate_in_deploy needs migration_secret_arn.
    MigrationSecretArn:
      Setting: OUTBOX_MIGRATION_SECRET_ARN
      Replace: { Only migrate reads it.: It enables the admin function's migrate command. }
      Add: The subnets must reach Secrets Manager.
      Default: ""
      Terraform: { ArnOf: secretsmanager }
    MigrationDatabaseHost:
      Setting: OUTBOX_MIGRATION_HOST
      Replace: { the function's database host: "`DatabaseHost`" }
      Default: ""
    MigrationSessionPooler:
      Type: String
      Description: Let migrate run through a pooler in session mode, such as Supabase's. Never use it with transaction mode.
      Default: "false"
      AllowedValues: ["true", "false"]
    ProducerDatabaseUsers:
      Setting: OUTBOX_MIGRATION_PRODUCERS
      Type: CommaDelimitedList
      Default: ""
    ConsumerDatabaseUsers:
      Setting: OUTBOX_MIGRATION_CONSUMERS
      Type: CommaDelimitedList
      Default: ""

  Destinations:
    Destinations:
      Setting: OUTBOX_DESTINATIONS
      Replace: { The relay needs this or the file.: 'For example, {"orders": "arn:aws:sqs:eu-west-1:123456789012:orders"}.' }
      Add: Lambda limits the whole environment to 4 KB.
      Default: ""
      Cdk:
        Replace:
          'For example, {"orders": "arn:aws:sqs:eu-west-1:123456789012:orders"}.':
            Give a construct, an ARN, or an object with `target` and options.
        Type: Record<string, Target | DestinationSettings>
      Terraform:
        Replace:
          'For example, {"orders": "arn:aws:sqs:eu-west-1:123456789012:orders"}.':
            Each is an object with a target. The relay gets permission to send to every target. docs/guides/destinations.md describes the options.
        # The options and the other validations come from destinations.yaml.
        Type: any
        Default: "{}"
        Validations:
          - Condition: |-
              alltrue([
                for it in values(var.destinations) :
                can(regex("^arn:[a-z-]+:((sqs|sns):[a-z0-9-]+:[0-9]{12}:|events:[a-z0-9-]+:[0-9]{12}:event-bus(v2/[A-Za-z0-9_.-]+)?/)[A-Za-z0-9_.-]+$", replace(it.target, "{source}", "SOURCE")))
              ])
            Message: Each target must be the ARN of one queue, topic or event bus, such as aws_sqs_queue.orders.arn.
    DestinationsFile:
      Setting: OUTBOX_DESTINATIONS_FILE
      Replace: { "The same JSON in a file, if it is": "The destinations in a JSON file, if they are" }
      Add: Give a path in a layer, such as /opt/destinations.json, instead of `Destinations`.
      Default: ""
      Terraform:
        Validations:
          - Condition: (var.destinations_file == null) != (length(var.destinations) == 0)
            Message: Set exactly one of destinations and destinations_file.
    QueueArns:
      Type: CommaDelimitedList
      Description: Queues that the relay may send to. The deploy script adds those in `Destinations`.
      Default: ""
      Cdk:
        Replace: { The deploy script adds: The construct adds }
        Add: List a queue here if you give it by its URL.
      Terraform:
        Replace: { The deploy script adds: The module adds }
        Add: Use it with `DestinationsFile`.
        ArnOf: sqs
    TopicArns:
      Type: CommaDelimitedList
      Description: Topics that the relay may publish to. The deploy script adds those in `Destinations`.
      Default: ""
      Cdk:
        Replace: { The deploy script adds: The construct adds }
      Terraform:
        Replace: { The deploy script adds: The module adds }
        ArnOf: sns
    EventBusArns:
      Type: CommaDelimitedList
      Description: Buses that the relay may send to. The deploy script adds those in `Destinations`.
      Default: ""
      Cdk:
        Replace: { The deploy script adds: The construct adds }
      Terraform:
        Replace: { The deploy script adds: The module adds }
        ArnOf: events
    DestinationKmsKeyArns:
      Type: CommaDelimitedList
      Description: Customer managed keys of the destinations' queues, topics and event buses.
      Default: ""
      Cdk: { Add: The construct adds those of this app's queues and topics. List a bus's key yourself. }
      Terraform: { ArnOf: kms }
    CheckReceivers:
      Type: String
      Description: Let doctor, show and verify check who receives a message. The relay and admin functions may then read the topics' subscriptions and, if you send to a bus, this account's EventBridge rules and subscribers.
      # Off by default, because an existing stack may have no room left in a policy or in the admin function's environment.
      Default: "false"
      AllowedValues: ["true", "false"]
    ClaimCheckLocation:
      Type: String
      Description: Where the relay may upload large bodies, as s3://BUCKET[/PREFIX] without a trailing slash. Every claim_check must be inside it.
      Default: ""
      # Like claim_check, it allows no character that is a wildcard in the role's policy.
      AllowedPattern: "^(s3://[a-z0-9][a-z0-9.-]{1,61}[a-z0-9](/[A-Za-z0-9_.-]+)*)?$"
      Cdk:
        Replace: { claim_check: "`claimCheck`" }
        Add: Defaults to the destinations' `claimCheck`, if they all have the same. With `DestinationsFile`, set it yourself.
      Terraform:
        PatternInWords: s3://BUCKET or s3://BUCKET/PREFIX, without wildcards or a trailing slash
        Validations:
          - Condition: |-
              alltrue([
                for place in compact([for it in values(var.destinations) : try(tostring(it.claim_check), null)]) :
                var.claim_check_location == null ? false : startswith("${place}/", "${var.claim_check_location}/")
              ])
            Message: Set claim_check_location to a location that contains every destination's claim_check.
    ClaimCheckKmsKeyArn:
      Type: String
      Description: Customer managed key of the claim check bucket, if any.
      Default: ""
      Terraform: { ArnOf: kms }

  Sources:
    Sources:
      Setting: OUTBOX_SOURCES
      Replace: { A query runs on the database of the other settings.: "Give a JSON list of them, or a query that runs on `DatabaseName`." }
      Add: It must not contain relay_password, admin_password or owner_password, so use secrets. See docs/many-outboxes/sources.md.
      Default: ""
      # Anyone who may describe the stack or a function can read the value.
      AllowedPattern: '^(?![\s\S]*((relay|admin|owner)_password|(RELAY|ADMIN|OWNER)_PASSWORD))[\s\S]*$'
      Terraform:
        SkipLimits: true # Terraform's patterns have no lookahead.
        Validations:
          - Condition: 'var.sources == null || can(regex("^\\s*(?i:\\[|--|select|with|table)", var.sources))'
            Message: sources must be a list from jsonencode, or a query that starts with SELECT.
          - Condition: '!can(regex("(?i)(relay|admin|owner)_password", var.sources))'
            Message: sources must not contain passwords. Use relay_secret_arn, admin_secret_arn or owner_secret_arn in it.
          - Condition: var.sources != null || !strcontains(jsonencode(var.destinations), "{source}")
            Message: A destination contains {source}, which needs sources.
          - Condition: var.sources == null || (!var.linger && var.fanout_threshold == 0)
            Message: linger and fanout_threshold don't work with sources. Use wake_up instead.
          - Condition: var.sources == null || !var.wake_up || coalesce(var.reserved_concurrency, 1001) > var.source_concurrency
            Message: Set reserved_concurrency above source_concurrency, or leave it unset. The timer needs a relay too.
    SourceSecretPrefix:
      Type: String
      Description: For sources with their own secrets. The relay may read the secrets named PREFIX/relay/..., and the purge and admin functions PREFIX/admin/... With `MigrationSecretArn`, the admin function may also read PREFIX/owner/..., and PREFIX/relay/... if the deploy creates logins with passwords.
      Default: ""
      AllowedPattern: "^([A-Za-z0-9_+=.@-]+(/[A-Za-z0-9_+=.@-]+)*)?$"
      Terraform:
        PatternInWords: the start of a secret's name, without wildcards or a trailing slash
    SourceRelayUserArns:
      Type: CommaDelimitedList
      Description: For iam, the relay's logins on other servers or with other names, as arn:aws:rds-db:REGION:ACCOUNT:dbuser:RESOURCE_ID/USER. Wildcards work.
      Default: ""
      Terraform: { ArnOf: rds-db }
    SourceAdminUserArns:
      Type: CommaDelimitedList
      Description: The same for the purge and admin functions.
      Default: ""
      Terraform: { ArnOf: rds-db }
    SourceConcurrency:
      Type: Number
      Description: With `Sources`, the most relays that wakes run at once. `ReservedConcurrency` must be higher, if you set it.
      Default: 10
      MinValue: 2
      MaxValue: 1000
    SourceConnections:
      Setting: OUTBOX_SOURCE_CONNECTIONS
      Replace: { With sources: With `Sources`, one process: one function instance }

  Runs:
    WakeUp:
      Type: String
      Description: Create a queue that wakes the relay.
      Default: "false"
      AllowedValues: ["true", "false"]
      Cdk: { Add: Call `grantWake` for each producer. }
    Schedule:
      Type: String
      Description: When the relay runs.
      Default: rate(1 minute)
      Terraform:
        Validations:
          - Condition: can(regex("^(rate|cron|at)[(].+[)]$", var.schedule))
            Message: schedule must be a schedule expression, such as rate(1 hour).
    ScheduleState:
      Type: String
      Description: DISABLED stops the relay and purge schedules. Wakes still start runs.
      Default: ENABLED
      AllowedValues: [ENABLED, DISABLED]
    Linger:
      Type: String
      Description: Keep polling until the next run, for latency below a second. You pay for that time. Needs `Schedule` rate(1 minute).
      Default: "off"
      AllowedValues: ["off", "on"]
    PollMs:
      Setting: OUTBOX_POLL_MS
    Doorbell:
      Setting: OUTBOX_DOORBELL
    FanoutThreshold:
      Setting: OUTBOX_FANOUT_THRESHOLD
      Add: The subnets must reach the Lambda API.
    MaxHelpers:
      Setting: OUTBOX_MAX_HELPERS
      Add: Each uses two connections.
    RelayEnabled:
      Setting: OUTBOX_ENABLED
      Add: Purge and admin still work.
    BatchSize:
      Setting: OUTBOX_BATCH_SIZE
    Concurrency:
      Setting: OUTBOX_CONCURRENCY
      # Not a Number, which cannot be left empty.
      Type: String
      Add: From 1 to 256. The default is 64.
      Default: ""
      AllowedPattern: "^(0*([1-9][0-9]?|1[0-9][0-9]|2[0-4][0-9]|25[0-6]))?$"
      Cdk: { Type: number }
      Terraform:
        Type: number
        SkipLimits: true
        Validations:
          - Condition: 'var.concurrency == null ? true : var.concurrency >= 1 && var.concurrency <= 256 && var.concurrency % 1 == 0'
            Message: concurrency must be a whole number from 1 to 256.
    MaxAttempts:
      Setting: OUTBOX_MAX_ATTEMPTS
    BackoffBaseMs:
      Setting: OUTBOX_BACKOFF_BASE_MS
    BackoffMaxMs:
      Setting: OUTBOX_BACKOFF_MAX_MS
      Replace: { the base: "`BackoffBaseMs`" }
      Terraform:
        Validations:
          - Condition: var.backoff_max_ms >= var.backoff_base_ms
            Message: backoff_max_ms must be at least backoff_base_ms.
    PurgeSchedule:
      Type: String
      Description: When the purge runs.
      Default: rate(1 hour)
      Terraform:
        Add: Defaults to {default}, or rate(1 day) with `DatabasePauses`.
        Default: "null"
        Validations:
          - Condition: var.purge_schedule == null || can(regex("^(rate|cron|at)[(].+[)]$", var.purge_schedule))
            Message: purge_schedule must be a schedule expression, such as rate(1 hour).
    RetentionHours:
      Setting: OUTBOX_RETENTION_HOURS
      # Not a Number, which cannot be left empty.
      Type: String
      Add: From 0 to 87600. If empty, 168, or the outbox's recorded retention if that is longer.
      Default: ""
      AllowedPattern: "^(0*([0-9]{1,4}|[1-7][0-9]{4}|8[0-6][0-9]{3}|87[0-5][0-9]{2}|87600))?$"
      Cdk: { Type: number }
      Terraform:
        Type: number
        SkipLimits: true
        Validations:
          - Condition: 'var.retention_hours == null ? true : var.retention_hours >= 0 && var.retention_hours <= 87600 && var.retention_hours % 1 == 0'
            Message: retention_hours must be a whole number from 0 to 87600.
    PurgeBatchSize:
      Setting: OUTBOX_PURGE_BATCH_SIZE
    ArchiveLocation:
      Setting: OUTBOX_ARCHIVE
      Add: Give s3://BUCKET[/PREFIX] without a trailing slash. If empty, nothing is archived, and the purge fails if the outbox has an archive on record.
      Default: ""
      # The setting also allows an asterisk, which would be a wildcard in the role's policy.
      AllowedPattern: "^(off|s3://[a-z0-9][a-z0-9.-]{1,61}[a-z0-9](/[A-Za-z0-9!_.=-]+)*)?$"
      Terraform:
        PatternInWords: off, s3://BUCKET or s3://BUCKET/PREFIX, without wildcards or a trailing slash
    ArchiveKmsKeyArn:
      Type: String
      Description: Customer managed key of the archive bucket, if any.
      Default: ""
      Terraform: { ArnOf: kms }

  Functions:
    Architecture:
      Type: String
      Description: Processor type, which must match the build. arm64 costs a fifth less.
      Default: arm64
      AllowedValues: [arm64, x86_64]
      Terraform:
        Replace: { the build: the zips }
        Add: Defaults to x86_64 if the relay zip's name, or the folder of relay.zip, says so, otherwise {default}.
        Default: "null"
    MemorySize:
      Type: Number
      Description: Relay memory in MB, which also buys CPU. Messages over 1 MiB need at least 256.
      Default: 256
      MinValue: 128
      MaxValue: 10240
    PurgeMemorySize:
      # Not a Number, whose range can have no gap. Live stacks keep 0 or 128, so both must stay valid.
      Type: String
      Description: Purge memory in MB, from 128 to 10240, which also buys CPU. 0 means 1769 with an `ArchiveLocation`, and 128 without.
      Default: "0"
      AllowedPattern: "^(0|0*(12[89]|1[3-9][0-9]|[2-9][0-9]{2}|[1-9][0-9]{3}|10[01][0-9]{2}|102[0-3][0-9]|10240))$"
      Cdk: { Type: number }
      Terraform:
        Type: number
        Default: "0"
        SkipLimits: true
        Validations:
          - Condition: var.purge_memory_size == 0 || (var.purge_memory_size >= 128 && var.purge_memory_size <= 10240 && var.purge_memory_size % 1 == 0)
            Message: purge_memory_size must be 0, or a whole number from 128 to 10240.
    ReservedConcurrency:
      Type: String
      Description: Maximum parallel relays. With `Linger`, use at least 2, or nothing is sent for five seconds of every minute. Reserving fails if the account's quota is small.
      Default: ""
      AllowedPattern: "^([1-9][0-9]*)?$"
      Cdk: { Type: number }
      Terraform:
        Type: number
        SkipLimits: true
        Validations:
          - Condition: 'var.reserved_concurrency == null ? true : var.reserved_concurrency >= 1 && var.reserved_concurrency % 1 == 0'
            Message: reserved_concurrency must be a whole number, at least 1.
          - Condition: '!var.wake_up || coalesce(var.reserved_concurrency, 3) >= 3'
            Message: wake_up runs two relays besides the timer's. Set reserved_concurrency to 3 or more, or leave it unset.
    Layers:
      Type: CommaDelimitedList
      Description: Up to five layer version ARNs for all functions.
      Default: ""
      Terraform:
        Validations:
          - Condition: length(var.layers) <= 5
            Message: Lambda allows at most five layers.
    TracingMode:
      Type: String
      Description: Active sends traces of sampled runs to X-Ray.
      Default: PassThrough
      AllowedValues: [PassThrough, Active]
    LogLevel:
      Setting: OUTBOX_LOG_LEVEL
      Add: Metrics are unaffected.
    LogRetentionDays:
      Type: Number
      Description: How long logs are kept.
      Default: 30
      AllowedValues: [1, 3, 5, 7, 14, 30, 60, 90, 120, 150, 180, 365, 400, 545, 731, 1827, 3653]
    LogKmsKeyArn:
      Type: String
      Description: Customer managed key for the logs, if any. Its policy must allow logs.REGION.amazonaws.com.
      Default: ""
      Terraform: { ArnOf: kms }

  Metrics and alarms:
    Metrics:
      Setting: OUTBOX_METRICS
      Add: With lean, there is no dashboard.
    MetricsNamespace:
      Setting: OUTBOX_METRICS_NAMESPACE
      Replace: { ", or off to disable them": "" } # The alarms need them.
      AllowedPattern: "^(?!off$)(?!AWS/)[A-Za-z0-9._/#-][A-Za-z0-9._/#:-]{0,254}$"
      Terraform:
        SkipLimits: true # Terraform's patterns have no lookahead.
        Validations:
          - Condition: can(regex("^[A-Za-z0-9._/#-][A-Za-z0-9._/#:-]{0,254}$", var.metrics_namespace)) && !can(regex("^(off$|AWS/)", var.metrics_namespace))
            Message: metrics_namespace must be a CloudWatch namespace other than off and AWS/..., such as Shop/Outbox.
    Dashboard:
      Type: String
      Description: Create a CloudWatch dashboard, unless `Metrics` is lean. An account's first three are free.
      Default: "on"
      AllowedValues: ["on", "off"]
    AlarmTopicArn:
      Type: String
      Description: SNS topic for alarms. With the word none instead, they notify nobody and only show in CloudWatch.
      AllowedPattern: "^(none|arn:[a-z-]+:sns:.+|[{][{]resolve:.+)$"
      Terraform:
        PatternInWords: a topic's ARN (arn:aws:sns:...), or none
    OldestDueLimitSeconds:
      Type: Number
      Description: Alarm when a due message has waited longer than this.
      Default: 300
      MinValue: 1
    AlarmPeriodSeconds:
      Type: Number
      Description: Alarm after this long without a relay run, or three times as long with a custom `Schedule`. At least two `Schedule` intervals.
      Default: 180
      AllowedValues: [60, 120, 180, 300, 600, 900, 1800, 3600, 7200, 21600, 86400]
      Terraform:
        Add: Defaults to {default}, or 3600 with `WakeUp` and rate(1 hour).
        Default: "null"
        Validations:
          - Condition: '!var.wake_up || var.alarm_period_seconds != null || contains(["rate(1 minute)", "rate(1 hour)"], var.schedule)'
            Message: With wake_up and this schedule, set alarm_period_seconds to at least two of its intervals.
          - Condition: '!var.database_pauses || var.alarm_period_seconds != 300 || var.schedule == "rate(1 hour)"'
            Message: With database_pauses and this schedule, set alarm_period_seconds to at least two of its intervals.
    DeadMessagesLimit:
      Type: Number
      Description: Alarm when more messages than this die within five minutes.
      Default: 0
      MinValue: 0
    HeldGroupsLimit:
      Type: Number
      Description: Alarm when dead messages hold more groups than this.
      Default: 0
      MinValue: 0
    PurgeAlarmHours:
      Type: Number
      Description: Alarm after this long without a purge. At least two `PurgeSchedule` intervals.
      Default: 6
      MinValue: 2
      MaxValue: 168
      Terraform:
        Add: Defaults to {default}, or 48 for rate(1 day) and with `DatabasePauses`.
        Default: "null"

  Governance:
    NamePrefix:
      Type: String
      Description: Prefix of resource names, except roles. If empty, the stack name, which must then have at most 57 characters. Changing it replaces the resources.
      Default: ""
      AllowedPattern: "^([A-Za-z0-9][A-Za-z0-9_-]{0,49})?$"
      Cdk: { Add: "A nested stack needs it. If a stack has two of these constructs, give each its own." }
      Terraform:
        Replace: { "except roles. If empty, the stack name, which must then have at most 57 characters": unique in the account and region }
        Default: '"outbox"'
        PatternInWords: 1 to 50 letters, digits, hyphens or underscores, starting with a letter or digit
    RolePath:
      Type: String
      Description: IAM path of the roles and their policy.
      Default: /
      AllowedPattern: "^/([A-Za-z0-9+=,.@_-]+/)*$"
      Terraform:
        PatternInWords: a path that starts and ends with a slash, such as /apps/
    PermissionsBoundaryArn:
      Type: String
      Description: Permissions boundary for all roles. With `MigrateInDeploy`, it must allow cloudformation:DescribeStacks and lambda:InvokeFunction.
      Default: ""
      Terraform:
        Replace: { " With `MigrateInDeploy`, it must allow cloudformation:DescribeStacks and lambda:InvokeFunction.": "" }
        ArnOf: iam
    CodeSigningConfigArn:
      Type: String
      Description: Code signing configuration. Sign with sam deploy --signing-profiles.
      Default: ""
      Cdk:
        Replace: { Sign with sam deploy --signing-profiles.: The zips must be signed. }
      Terraform:
        Replace: { Sign with sam deploy --signing-profiles.: The zips must be signed S3 objects. }
        ArnOf: lambda
    ReadOnlyAccess:
      Type: String
      Description: Create the admin function's alias read-only, for operators who may read but not change anything.
      Default: "false"
      AllowedValues: ["true", "false"]
      Cdk: { Add: Call `grantRead` for each of them. }

# The props and variables that are not parameters of the template. They are copied as they are.
CdkOnly: |
  /** The functions' code: `{ zips: FOLDER }`, `{ zips: { relay, purge, admin } }` or `{ source: CHECKOUT }`. */
  readonly code: OutboxCode;
  /** Tags for every resource that supports them. */
  readonly tags?: Record<string, string>;

TerraformOnly: |
  variable "zips" {
    description = "The code of relay, purge and admin, each as a local path or an S3 object. To deploy new code from S3, change the key or version."
    type = map(object({
      path              = optional(string)
      s3_bucket         = optional(string)
      s3_key            = optional(string)
      s3_object_version = optional(string)
    }))
    nullable = false

    validation {
      condition     = toset(keys(var.zips)) == toset(["relay", "purge", "admin"])
      error_message = "zips must have the keys relay, purge and admin."
    }

    validation {
      condition = alltrue([
        for zip in var.zips : zip.path == null
        ? zip.s3_bucket != null && zip.s3_key != null
        : zip.s3_bucket == null && zip.s3_key == null && zip.s3_object_version == null
      ])
      error_message = "Give each zip either a path, or s3_bucket and s3_key."
    }
  }

  variable "tags" {
    description = "Tags for every resource that supports them."
    type        = map(string)
    default     = {}
    nullable    = false
  }
