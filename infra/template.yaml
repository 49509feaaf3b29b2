# Deploys the relay, purge and admin functions to your AWS account. See docs/deploying/deploy.md.
#
# Relay runs may overlap, because each claim has a lease and a fencing token. So no concurrency is reserved by default. The mapping
# `Run` below makes each lease outlast its function.
#
# The stack's tags (sam deploy --tags team=shop) go to every resource that supports tags. Schedules don't, but their group does. A
# new parameter's default must leave existing stacks unchanged.
AWSTemplateFormatVersion: "2010-09-09"
Transform: AWS::Serverless-2016-10-31
Description: Transactional outbox relay - publishes rows of a Postgres table to SQS, SNS and EventBridge.

# BEGIN generated: edit infra/parameters.yaml, then run make docs.
Metadata:
  AWS::CloudFormation::Interface:
    ParameterGroups:
      - Label: { default: Network }
        Parameters:
          - SubnetIds
          - SecurityGroupIds
          - VpcId
          - Ipv6DualStack
      - Label: { default: Database }
        Parameters:
          - DatabaseHost
          - DatabasePort
          - DatabaseName
          - Schema
          - DatabaseAuth
          - DatabaseResourceId
          - RelayDatabaseUser
          - AdminDatabaseUser
          - RelaySecretArn
          - AdminSecretArn
          - SecretKmsKeyArn
          - DatabaseSslMode
          - DatabaseTrust
          - DatabaseCaFile
          - DatabaseConnectTimeoutSeconds
          - SessionPooler
          - DatabasePauses
      - Label: { default: Migration }
        Parameters:
          - MigrateInDeploy
          - MigrationSecretArn
          - MigrationDatabaseHost
          - MigrationSessionPooler
          - ProducerDatabaseUsers
          - ConsumerDatabaseUsers
      - Label: { default: Destinations }
        Parameters:
          - Destinations
          - DestinationsFile
          - QueueArns
          - TopicArns
          - EventBusArns
          - DestinationKmsKeyArns
          - CheckReceivers
          - ClaimCheckLocation
          - ClaimCheckKmsKeyArn
      - Label: { default: Sources }
        Parameters:
          - Sources
          - SourceSecretPrefix
          - SourceRelayUserArns
          - SourceAdminUserArns
          - SourceConcurrency
          - SourceConnections
      - Label: { default: Runs }
        Parameters:
          - WakeUp
          - Schedule
          - ScheduleState
          - Linger
          - PollMs
          - Doorbell
          - FanoutThreshold
          - MaxHelpers
          - RelayEnabled
          - BatchSize
          - Concurrency
          - MaxAttempts
          - BackoffBaseMs
          - BackoffMaxMs
          - PurgeSchedule
          - RetentionHours
          - PurgeBatchSize
          - ArchiveLocation
          - ArchiveKmsKeyArn
      - Label: { default: Functions }
        Parameters:
          - Architecture
          - MemorySize
          - PurgeMemorySize
          - ReservedConcurrency
          - Layers
          - TracingMode
          - LogLevel
          - LogRetentionDays
          - LogKmsKeyArn
      - Label: { default: Metrics and alarms }
        Parameters:
          - Metrics
          - MetricsNamespace
          - Dashboard
          - AlarmTopicArn
          - OldestDueLimitSeconds
          - AlarmPeriodSeconds
          - DeadMessagesLimit
          - HeldGroupsLimit
          - PurgeAlarmHours
      - Label: { default: Governance }
        Parameters:
          - NamePrefix
          - RolePath
          - PermissionsBoundaryArn
          - CodeSigningConfigArn
          - ReadOnlyAccess

Parameters:
  SubnetIds:
    Type: CommaDelimitedList
    Description: Subnets that reach the database and the AWS services you use. If empty, no VPC.
    Default: ""
  SecurityGroupIds:
    Type: CommaDelimitedList
    Description: Security groups for the functions. The database must admit them. If empty, one is created in VpcId.
    Default: ""
  VpcId:
    Type: String
    Description: VPC for a new security group, which allows only outbound HTTPS and the database port.
    Default: ""
    AllowedPattern: "^(vpc-[0-9a-z]+)?$"
  Ipv6DualStack:
    Type: String
    Description: Use IPv6 and dual-stack AWS endpoints, so an egress-only internet gateway can replace NAT. Needs dual-stack subnets.
    Default: "off"
    AllowedValues: ["off", "on"]

  DatabaseHost:
    Type: String
    Description: Host of the database or its proxy.
    MinLength: 1
  DatabasePort:
    Type: Number
    Description: Port of the database or its proxy.
    Default: 5432
    MinValue: 1
    MaxValue: 65535
  DatabaseName:
    Type: String
    Description: Database that holds the outbox.
    MinLength: 1
  Schema:
    Type: String
    Description: Schema of the outbox.
    Default: outbox
    MinLength: 1
    MaxLength: 63
  DatabaseAuth:
    Type: String
    Description: Authenticate with an IAM token or a Secrets Manager secret. For iam, turn on IAM database authentication, which RDS has off by default.
    Default: iam
    AllowedValues: [iam, secret]
  DatabaseResourceId:
    Type: String
    Description: For iam, the resource id (db-..., cluster-... or prx-...), not the name. Before a blue/green switch or after a restore, add the new database's id. Separate up to four with commas.
    Default: ""
    AllowedPattern: "^((db|cluster|prx)-[A-Za-z0-9]+(,(db|cluster|prx)-[A-Za-z0-9]+){0,3})?$"
  RelayDatabaseUser:
    Type: String
    Description: Required for iam. The relay's login. Give each stack on a server its own. It needs outbox_relay, rds_iam and USAGE on the schema.
    Default: ""
  AdminDatabaseUser:
    Type: String
    Description: Required for iam. The purge and admin login. Give each stack on a server its own. It needs outbox_admin, rds_iam and USAGE on the schema.
    Default: ""
  RelaySecretArn:
    Type: String
    Description: For secret, the relay's secret. Its login needs outbox_relay, and USAGE on the schema.
    Default: ""
  AdminSecretArn:
    Type: String
    Description: For secret, the purge and admin secret. Its login needs outbox_admin, and USAGE on the schema.
    Default: ""
  SecretKmsKeyArn:
    Type: String
    Description: Customer managed key of the secrets, if any.
    Default: ""
  DatabaseSslMode:
    Type: String
    Description: TLS mode. verify-full checks the certificate and the host name. Use disable only with a local emulator.
    Default: verify-full
    AllowedValues: [verify-full, disable]
  DatabaseTrust:
    Type: String
    Description: Trust Amazon's certificate authorities (rds), or also those that browsers trust (public).
    Default: rds
    AllowedValues: [rds, public]
  DatabaseCaFile:
    Type: String
    Description: Trust only these certificate authorities. Give the path of a PEM file in a layer, such as /opt/ca.pem.
    Default: ""
  DatabaseConnectTimeoutSeconds:
    Type: Number
    Description: Time limit for connecting, including DNS, TLS and authentication.
    Default: 5
    MinValue: 1
    MaxValue: 50
  SessionPooler:
    Type: String
    Description: Each connection through the pooler or gateway has its own session. Never use it with transaction mode.
    Default: "false"
    AllowedValues: ["true", "false"]
  DatabasePauses:
    Type: String
    Description: Close idle connections. Changes the defaults to a daily purge, 48 hours for its alarm, and 40 seconds for connecting. Needs WakeUp and a slow Schedule.
    Default: "false"
    AllowedValues: ["true", "false"]

  MigrateInDeploy:
    Type: String
    Description: Run migrate during the deploy, before the relay is updated. With secrets, it also creates their logins. Needs MigrationSecretArn, and the database must already admit the functions.
    Default: "false"
    AllowedValues: ["true", "false"]
  MigrationSecretArn:
    Type: String
    Description: Secret with the schema owner's username and password. It enables the admin function's migrate command. The subnets must reach Secrets Manager.
    Default: ""
  MigrationDatabaseHost:
    Type: String
    Description: Host for migrate, if DatabaseHost is a proxy or pooler.
    Default: ""
  MigrationSessionPooler:
    Type: String
    Description: Let migrate run through a pooler in session mode, such as Supabase's. Never use it with transaction mode.
    Default: "false"
    AllowedValues: ["true", "false"]
  ProducerDatabaseUsers:
    Type: CommaDelimitedList
    Description: Existing logins of your applications. migrate grants them outbox_producer, and USAGE on the schema.
    Default: ""
  ConsumerDatabaseUsers:
    Type: CommaDelimitedList
    Description: Existing logins of your consumers. migrate grants them outbox_consumer, and USAGE on the schema.
    Default: ""

  Destinations:
    Type: String
    Description: 'The queue, topic or event bus of each destination. For example, {"orders": "arn:aws:sqs:eu-west-1:123456789012:orders"}. Lambda limits the whole environment to 4 KB.'
    Default: ""
  DestinationsFile:
    Type: String
    Description: The destinations in a JSON file, if they are too large for the environment. Give a path in a layer, such as /opt/destinations.json, instead of Destinations.
    Default: ""
  QueueArns:
    Type: CommaDelimitedList
    Description: Queues that the relay may send to. The deploy script adds those in Destinations.
    Default: ""
  TopicArns:
    Type: CommaDelimitedList
    Description: Topics that the relay may publish to. The deploy script adds those in Destinations.
    Default: ""
  EventBusArns:
    Type: CommaDelimitedList
    Description: Buses that the relay may send to. The deploy script adds those in Destinations.
    Default: ""
  DestinationKmsKeyArns:
    Type: CommaDelimitedList
    Description: Customer managed keys of the destinations' queues, topics and event buses.
    Default: ""
  CheckReceivers:
    Type: String
    Description: Let doctor, show and verify check who receives a message. The relay and admin functions may then read the topics' subscriptions and, if you send to a bus, this account's EventBridge rules and subscribers.
    Default: "false"
    AllowedValues: ["true", "false"]
  ClaimCheckLocation:
    Type: String
    Description: Where the relay may upload large bodies, as s3://BUCKET[/PREFIX] without a trailing slash. Every claim_check must be inside it.
    Default: ""
    AllowedPattern: "^(s3://[a-z0-9][a-z0-9.-]{1,61}[a-z0-9](/[A-Za-z0-9_.-]+)*)?$"
  ClaimCheckKmsKeyArn:
    Type: String
    Description: Customer managed key of the claim check bucket, if any.
    Default: ""

  Sources:
    Type: String
    Description: Serve many outboxes. Give a JSON list of them, or a query that runs on DatabaseName. It must not contain relay_password, admin_password or owner_password, so use secrets. See docs/many-outboxes/sources.md.
    Default: ""
    AllowedPattern: '^(?![\s\S]*((relay|admin|owner)_password|(RELAY|ADMIN|OWNER)_PASSWORD))[\s\S]*$'
  SourceSecretPrefix:
    Type: String
    Description: For sources with their own secrets. The relay may read the secrets named PREFIX/relay/..., and the purge and admin functions PREFIX/admin/... With MigrationSecretArn, the admin function may also read PREFIX/owner/..., and PREFIX/relay/... if the deploy creates logins with passwords.
    Default: ""
    AllowedPattern: "^([A-Za-z0-9_+=.@-]+(/[A-Za-z0-9_+=.@-]+)*)?$"
  SourceRelayUserArns:
    Type: CommaDelimitedList
    Description: For iam, the relay's logins on other servers or with other names, as arn:aws:rds-db:REGION:ACCOUNT:dbuser:RESOURCE_ID/USER. Wildcards work.
    Default: ""
  SourceAdminUserArns:
    Type: CommaDelimitedList
    Description: The same for the purge and admin functions.
    Default: ""
  SourceConcurrency:
    Type: Number
    Description: With Sources, the most relays that wakes run at once. ReservedConcurrency must be higher, if you set it.
    Default: 10
    MinValue: 2
    MaxValue: 1000
  SourceConnections:
    Type: Number
    Description: With Sources, the most connections of one function instance to one server. It visits half as many sources there at a time.
    Default: 8
    MinValue: 2
    MaxValue: 64

  WakeUp:
    Type: String
    Description: Create a queue that wakes the relay.
    Default: "false"
    AllowedValues: ["true", "false"]
  Schedule:
    Type: String
    Description: When the relay runs.
    Default: rate(1 minute)
  ScheduleState:
    Type: String
    Description: DISABLED stops the relay and purge schedules. Wakes still start runs.
    Default: ENABLED
    AllowedValues: [ENABLED, DISABLED]
  Linger:
    Type: String
    Description: Keep polling until the next run, for latency below a second. You pay for that time. Needs Schedule rate(1 minute).
    Default: "off"
    AllowedValues: ["off", "on"]
  PollMs:
    Type: Number
    Description: Pause between polls of outbox relay, or of a function that lingers.
    Default: 200
    MinValue: 10
    MaxValue: 60000
  Doorbell:
    Type: String
    Description: The service, or a function that lingers, learns of commits by LISTEN/NOTIFY, on a third connection. With false it only polls.
    Default: "true"
    AllowedValues: ["true", "false"]
  FanoutThreshold:
    Type: Number
    Description: Start one extra relay function per this many due messages. 0 disables it. The subnets must reach the Lambda API.
    Default: 0
    MinValue: 0
    MaxValue: 50000
  MaxHelpers:
    Type: Number
    Description: Maximum extra relays that one run starts. Each uses two connections.
    Default: 4
    MinValue: 1
    MaxValue: 10
  RelayEnabled:
    Type: String
    Description: If false, every relay run ends at once. Producers can still enqueue. Purge and admin still work.
    Default: "true"
    AllowedValues: ["true", "false"]
  BatchSize:
    Type: Number
    Description: Maximum messages per claim.
    Default: 500
    MinValue: 1
    MaxValue: 10000
  Concurrency:
    Type: String
    Description: Maximum parallel requests of a process. The relay uses at most 16 for large messages, and for a destination that throttles. From 1 to 256. The default is 64.
    Default: ""
    AllowedPattern: "^(0*([1-9][0-9]?|1[0-9][0-9]|2[0-4][0-9]|25[0-6]))?$"
  MaxAttempts:
    Type: Number
    Description: A message is dead after this many failed attempts.
    Default: 10
    MinValue: 1
    MaxValue: 1000
  BackoffBaseMs:
    Type: Number
    Description: Maximum wait before the first retry. It doubles with each failure.
    Default: 1000
    MinValue: 1
    MaxValue: 3600000
  BackoffMaxMs:
    Type: Number
    Description: Maximum wait before any retry. At least BackoffBaseMs.
    Default: 300000
    MinValue: 1
    MaxValue: 86400000
  PurgeSchedule:
    Type: String
    Description: When the purge runs.
    Default: rate(1 hour)
  RetentionHours:
    Type: String
    Description: How long sent messages are kept. From 0 to 87600. If empty, 168, or the outbox's recorded retention if that is longer.
    Default: ""
    AllowedPattern: "^(0*([0-9]{1,4}|[1-7][0-9]{4}|8[0-6][0-9]{3}|87[0-5][0-9]{2}|87600))?$"
  PurgeBatchSize:
    Type: Number
    Description: Maximum messages deleted per statement.
    Default: 2000
    MinValue: 1
    MaxValue: 100000
  ArchiveLocation:
    Type: String
    Description: Archive messages here before deleting them. To stop archiving, set it to off. Give s3://BUCKET[/PREFIX] without a trailing slash. If empty, nothing is archived, and the purge fails if the outbox has an archive on record.
    Default: ""
    AllowedPattern: "^(off|s3://[a-z0-9][a-z0-9.-]{1,61}[a-z0-9](/[A-Za-z0-9!_.=-]+)*)?$"
  ArchiveKmsKeyArn:
    Type: String
    Description: Customer managed key of the archive bucket, if any.
    Default: ""

  Architecture:
    Type: String
    Description: Processor type, which must match the build. arm64 costs a fifth less.
    Default: arm64
    AllowedValues: [arm64, x86_64]
  MemorySize:
    Type: Number
    Description: Relay memory in MB, which also buys CPU. Messages over 1 MiB need at least 256.
    Default: 256
    MinValue: 128
    MaxValue: 10240
  PurgeMemorySize:
    Type: String
    Description: Purge memory in MB, from 128 to 10240, which also buys CPU. 0 means 1769 with an ArchiveLocation, and 128 without.
    Default: "0"
    AllowedPattern: "^(0|0*(12[89]|1[3-9][0-9]|[2-9][0-9]{2}|[1-9][0-9]{3}|10[01][0-9]{2}|102[0-3][0-9]|10240))$"
  ReservedConcurrency:
    Type: String
    Description: Maximum parallel relays. With Linger, use at least 2, or nothing is sent for five seconds of every minute. Reserving fails if the account's quota is small.
    Default: ""
    AllowedPattern: "^([1-9][0-9]*)?$"
  Layers:
    Type: CommaDelimitedList
    Description: Up to five layer version ARNs for all functions.
    Default: ""
  TracingMode:
    Type: String
    Description: Active sends traces of sampled runs to X-Ray.
    Default: PassThrough
    AllowedValues: [PassThrough, Active]
  LogLevel:
    Type: String
    Description: Lowest level logged. Libraries stay at warn, so they cannot log secrets. Metrics are unaffected.
    Default: info
    AllowedValues: [error, warn, info, debug, trace]
  LogRetentionDays:
    Type: Number
    Description: How long logs are kept.
    Default: 30
    AllowedValues: [1, 3, 5, 7, 14, 30, 60, 90, 120, 150, 180, 365, 400, 545, 731, 1827, 3653]
  LogKmsKeyArn:
    Type: String
    Description: Customer managed key for the logs, if any. Its policy must allow logs.REGION.amazonaws.com.
    Default: ""

  Metrics:
    Type: String
    Description: Write all CloudWatch metrics, or only those that the alarms need (lean). With lean, there is no dashboard.
    Default: all
    AllowedValues: [all, lean]
  MetricsNamespace:
    Type: String
    Description: CloudWatch namespace of the metrics.
    Default: Outbox
    AllowedPattern: "^(?!off$)(?!AWS/)[A-Za-z0-9._/#-][A-Za-z0-9._/#:-]{0,254}$"
  Dashboard:
    Type: String
    Description: Create a CloudWatch dashboard, unless Metrics is lean. An account's first three are free.
    Default: "on"
    AllowedValues: ["on", "off"]
  AlarmTopicArn:
    Type: String
    Description: SNS topic for alarms. With the word none instead, they notify nobody and only show in CloudWatch.
    AllowedPattern: "^(none|arn:[a-z-]+:sns:.+|[{][{]resolve:.+)$"
  OldestDueLimitSeconds:
    Type: Number
    Description: Alarm when a due message has waited longer than this.
    Default: 300
    MinValue: 1
  AlarmPeriodSeconds:
    Type: Number
    Description: Alarm after this long without a relay run, or three times as long with a custom Schedule. At least two Schedule intervals.
    Default: 180
    AllowedValues: [60, 120, 180, 300, 600, 900, 1800, 3600, 7200, 21600, 86400]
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
    Description: Alarm after this long without a purge. At least two PurgeSchedule intervals.
    Default: 6
    MinValue: 2
    MaxValue: 168

  NamePrefix:
    Type: String
    Description: Prefix of resource names, except roles. If empty, the stack name, which must then have at most 57 characters. Changing it replaces the resources.
    Default: ""
    AllowedPattern: "^([A-Za-z0-9][A-Za-z0-9_-]{0,49})?$"
  RolePath:
    Type: String
    Description: IAM path of the roles and their policy.
    Default: /
    AllowedPattern: "^/([A-Za-z0-9+=,.@_-]+/)*$"
  PermissionsBoundaryArn:
    Type: String
    Description: Permissions boundary for all roles. With MigrateInDeploy, it must allow cloudformation:DescribeStacks and lambda:InvokeFunction.
    Default: ""
  CodeSigningConfigArn:
    Type: String
    Description: Code signing configuration. Sign with sam deploy --signing-profiles.
    Default: ""
  ReadOnlyAccess:
    Type: String
    Description: Create the admin function's alias read-only, for operators who may read but not change anything.
    Default: "false"
    AllowedValues: ["true", "false"]
# END generated

Rules:
  FunctionsNeedASecurityGroup:
    RuleCondition: !Not ["Fn::EachMemberEquals": [!Ref SubnetIds, ""]]
    Assertions:
      - Assert: !Or [!Not [!Equals [!Ref VpcId, ""]], !Not ["Fn::EachMemberEquals": [!Ref SecurityGroupIds, ""]]]
        AssertDescription: Set SecurityGroupIds, or set VpcId to create a security group.
  AVpcNeedsSubnets:
    RuleCondition: { "Fn::EachMemberEquals": [!Ref SubnetIds, ""] }
    Assertions:
      - Assert: !And [!Equals [!Ref VpcId, ""], "Fn::EachMemberEquals": [!Ref SecurityGroupIds, ""]]
        AssertDescription: Set SubnetIds, or leave VpcId and SecurityGroupIds empty to run without a VPC.
  DestinationsComeFromOnePlace:
    Assertions:
      - Assert: !Or [!Not [!Equals [!Ref Destinations, ""]], !Not [!Equals [!Ref DestinationsFile, ""]]]
        AssertDescription: Set Destinations or DestinationsFile.
      - Assert: !Or [!Equals [!Ref Destinations, ""], !Equals [!Ref DestinationsFile, ""]]
        AssertDescription: Set only one of Destinations and DestinationsFile.
  IamNeedsTheResourceId:
    RuleCondition: !Equals [!Ref DatabaseAuth, iam]
    Assertions:
      - Assert: !Not [!Equals [!Ref DatabaseResourceId, ""]]
        AssertDescription: DatabaseAuth iam needs DatabaseResourceId.
  IamNeedsTheLogins:
    # With a default, two stacks on one server would share their logins, and could use each other's outboxes.
    RuleCondition: !Equals [!Ref DatabaseAuth, iam]
    Assertions:
      - Assert: !And [!Not [!Equals [!Ref RelayDatabaseUser, ""]], !Not [!Equals [!Ref AdminDatabaseUser, ""]]]
        AssertDescription: DatabaseAuth iam needs RelayDatabaseUser and AdminDatabaseUser. Choose logins that no other stack on the server has.
  SecretNeedsTheSecrets:
    RuleCondition: !Equals [!Ref DatabaseAuth, secret]
    Assertions:
      - Assert: !Not [!Equals [!Ref RelaySecretArn, ""]]
        AssertDescription: DatabaseAuth secret needs RelaySecretArn.
      - Assert: !Not [!Equals [!Ref AdminSecretArn, ""]]
        AssertDescription: DatabaseAuth secret needs AdminSecretArn.
  MigratingNeedsTheOwner:
    RuleCondition: !Equals [!Ref MigrateInDeploy, "true"]
    Assertions:
      - Assert: !Not [!Equals [!Ref MigrationSecretArn, ""]]
        AssertDescription: MigrateInDeploy needs MigrationSecretArn.
  WakesLeaveRoomForTheTimer:
    RuleCondition: !Equals [!Ref WakeUp, "true"]
    Assertions:
      - Assert: !Not [!Or [!Equals [!Ref ReservedConcurrency, "1"], !Equals [!Ref ReservedConcurrency, "2"]]]
        AssertDescription: WakeUp runs two relays besides the timer's. Set ReservedConcurrency to 3 or more, or leave it empty.
  SourcesNeitherLingerNorFanOut:
    RuleCondition: !Not [!Equals [!Ref Sources, ""]]
    Assertions:
      - Assert: !And [!Equals [!Ref Linger, "off"], !Equals [!Ref FanoutThreshold, "0"]]
        AssertDescription: Linger and FanoutThreshold don't work with Sources. Use WakeUp instead.
  SourcesLeaveRoomForTheTimer:
    # A rule can't compare numbers, so this covers the default. The deploy script checks the other values.
    RuleCondition: !And [!Not [!Equals [!Ref Sources, ""]], !Equals [!Ref WakeUp, "true"], !Equals [!Ref SourceConcurrency, "10"]]
    Assertions:
      - Assert: !Not ["Fn::Contains": [["3", "4", "5", "6", "7", "8", "9", "10"], !Ref ReservedConcurrency]]
        AssertDescription: Set ReservedConcurrency above SourceConcurrency, or leave it empty. The timer needs a relay too.
  AlarmsKnowTheSchedule:
    # Live stacks may have kept 300 as their default. That fits a fast schedule, but none that lets the database pause.
    RuleCondition: !Or
      - !And [!Equals [!Ref WakeUp, "true"], !Equals [!Ref AlarmPeriodSeconds, "180"]]
      - !And [!Equals [!Ref DatabasePauses, "true"], !Equals [!Ref AlarmPeriodSeconds, "300"]]
    Assertions:
      - Assert: !Or [!Equals [!Ref Schedule, rate(1 minute)], !Equals [!Ref Schedule, rate(1 hour)]]
        AssertDescription: With WakeUp, use the Schedule rate(1 minute) or rate(1 hour), or set AlarmPeriodSeconds to two of its intervals.
  APauseNeedsAnIdleRelay:
    RuleCondition: !Equals [!Ref DatabasePauses, "true"]
    Assertions:
      - Assert: !And [!Equals [!Ref WakeUp, "true"], !Not [!Equals [!Ref Schedule, rate(1 minute)]]]
        AssertDescription: DatabasePauses needs WakeUp and a slow Schedule, such as rate(1 hour).

Mappings:
  # A run's time limits, with Linger off and on. The lease must outlast the run, or messages could be sent twice.
  # A lingering run lasts two seconds longer than a minute, which covers the next one's cold start. The timer may fire anywhere in its
  # minute, so a later one still leaves a gap. With a reserved concurrency of 1, the overlap would throttle the next run, so it ends
  # earlier (LingerAloneSeconds).
  Run:
    "off":
      TimeoutSeconds: 60
      LeaseSeconds: 120
      LingerSeconds: 0
      LingerAloneSeconds: 0
      AlarmSeconds: 58
    "on":
      TimeoutSeconds: 90
      LeaseSeconds: 120
      LingerSeconds: 62
      LingerAloneSeconds: 55
      AlarmSeconds: 88

Conditions:
  UsesIam: !Equals [!Ref DatabaseAuth, iam]
  UsesSecret: !Equals [!Ref DatabaseAuth, secret]
  # CloudFormation has no loop, and Join takes only a fixed separator. So each id in DatabaseResourceId is selected by its index.
  HasSecondId: !Not [!Equals [!Select [1, !Split [",", !Join ["", [!Ref DatabaseResourceId, ",,,"]]]], ""]]
  HasThirdId: !Not [!Equals [!Select [2, !Split [",", !Join ["", [!Ref DatabaseResourceId, ",,,"]]]], ""]]
  HasFourthId: !Not [!Equals [!Select [3, !Split [",", !Join ["", [!Ref DatabaseResourceId, ",,,"]]]], ""]]
  HasRelaySecret: !And [!Condition UsesSecret, !Not [!Equals [!Ref RelaySecretArn, ""]]]
  HasAdminSecret: !And [!Condition UsesSecret, !Not [!Equals [!Ref AdminSecretArn, ""]]]
  HasSources: !Not [!Equals [!Ref Sources, ""]]
  HasSourceSecrets: !And [!Condition HasSources, !Not [!Equals [!Ref SourceSecretPrefix, ""]]]
  HasSourceRelayUsers: !And [!Condition HasSources, !Condition UsesIam, !Not [!Equals [!Join ["", !Ref SourceRelayUserArns], ""]]]
  HasSourceAdminUsers: !And [!Condition HasSources, !Condition UsesIam, !Not [!Equals [!Join ["", !Ref SourceAdminUserArns], ""]]]
  HasSecretKey: !And [!Or [!Condition UsesSecret, !Condition HasSourceSecrets], !Not [!Equals [!Ref SecretKmsKeyArn, ""]]]
  Migrates: !Not [!Equals [!Ref MigrationSecretArn, ""]]
  MigratesWithIam: !And [!Condition Migrates, !Condition UsesIam]
  MigratesWithSourceSecrets: !And [!Condition Migrates, !Condition HasSourceSecrets]
  MigratesThroughPooler: !And [!Condition Migrates, !Equals [!Ref MigrationSessionPooler, "true"]]
  GrantsConsumers: !And [!Condition Migrates, !Not [!Equals [!Join ["", !Ref ConsumerDatabaseUsers], ""]]]
  MigratesInDeploy: !Equals [!Ref MigrateInDeploy, "true"]
  CreatesPasswordLogins: !And [!Condition MigratesInDeploy, !Condition HasRelaySecret]
  CreatesSourceLogins: !And [!Condition CreatesPasswordLogins, !Condition HasSourceSecrets]
  # With DatabaseAuth secret, FunctionPolicy already grants the key.
  NeedsMigrationKey: !And [!Condition MigratesWithIam, !Not [!Equals [!Ref SecretKmsKeyArn, ""]]]
  HasQueues: !Not [!Equals [!Join ["", !Ref QueueArns], ""]]
  HasTopics: !Not [!Equals [!Join ["", !Ref TopicArns], ""]]
  HasBuses: !Not [!Equals [!Join ["", !Ref EventBusArns], ""]]
  ChecksReceivers: !Equals [!Ref CheckReceivers, "true"]
  AdminReadsDestinationsFile: !Or [!Condition ChecksReceivers, !Condition MigratesInDeploy]
  ChecksTopics: !And [!Condition ChecksReceivers, !Condition HasTopics]
  ChecksBuses: !And [!Condition ChecksReceivers, !Condition HasBuses]
  HasDestinationKeys: !Not [!Equals [!Join ["", !Ref DestinationKmsKeyArns], ""]]
  ChecksBusesWithKeys: !And [!Condition ChecksBuses, !Condition HasDestinationKeys]
  HasClaimCheck: !Not [!Equals [!Ref ClaimCheckLocation, ""]]
  HasClaimCheckKey: !And [!Condition HasClaimCheck, !Not [!Equals [!Ref ClaimCheckKmsKeyArn, ""]]]
  HasArchive: !Not [!Or [!Equals [!Ref ArchiveLocation, ""], !Equals [!Ref ArchiveLocation, "off"]]]
  HasArchiveKey: !And [!Condition HasArchive, !Not [!Equals [!Ref ArchiveKmsKeyArn, ""]]]
  FansOut: !Not [!Equals [!Ref FanoutThreshold, 0]]
  HasReservedConcurrency: !Not [!Equals [!Ref ReservedConcurrency, ""]]
  RunsAlone: !Equals [!Ref ReservedConcurrency, "1"]
  HasBoundary: !Not [!Equals [!Ref PermissionsBoundaryArn, ""]]
  HasAlarmTopic: !Not [!Equals [!Ref AlarmTopicArn, none]]
  RunsEveryMinute: !Equals [!Ref Schedule, rate(1 minute)]
  NotifiesOfMissingData: !And [!Condition HasAlarmTopic, !Condition RunsEveryMinute]
  DoorbellIsOff: !Equals [!Ref Doorbell, "false"]
  HasReaders: !Equals [!Ref ReadOnlyAccess, "true"]
  WakesUp: !Equals [!Ref WakeUp, "true"]
  ReliesOnWakes: !And [!Condition WakesUp, !Not [!Condition RunsEveryMinute]]
  ReliesOnTimer: !Not [!Condition ReliesOnWakes]
  LetsDatabasePause: !Equals [!Ref DatabasePauses, "true"]
  # Each of these five replaces a parameter's default. Any other value is used as given.
  AlarmsHourly: !And
    - !Condition WakesUp
    - !Equals [!Ref Schedule, rate(1 hour)]
    # Live stacks may have kept 300 as their default, and would alarm falsely.
    - !Or [!Equals [!Ref AlarmPeriodSeconds, 180], !Equals [!Ref AlarmPeriodSeconds, 300]]
  WaitsForResume: !And [!Condition LetsDatabasePause, !Equals [!Ref DatabaseConnectTimeoutSeconds, 5]]
  PurgesDaily: !And [!Condition LetsDatabasePause, !Equals [!Ref PurgeSchedule, rate(1 hour)]]
  ExpectsRarePurges: !And [!Condition LetsDatabasePause, !Equals [!Ref PurgeAlarmHours, 6]]
  SizesPurge: !Equals [!Ref PurgeMemorySize, "0"]
  HasSessionPooler: !Equals [!Ref SessionPooler, "true"]
  TrustsRds: !Equals [!Ref DatabaseTrust, rds]
  HasSubnets: !Not [!Equals [!Join ["", !Ref SubnetIds], ""]]
  HasSecurityGroups: !Not [!Equals [!Join ["", !Ref SecurityGroupIds], ""]]
  MakesSecurityGroup: !And [!Condition HasSubnets, !Not [!Condition HasSecurityGroups]]
  UsesIpv6: !Equals [!Ref Ipv6DualStack, "on"]
  HasLayers: !Not [!Equals [!Join ["", !Ref Layers], ""]]
  IsTraced: !Equals [!Ref TracingMode, Active]
  HasLogKey: !Not [!Equals [!Ref LogKmsKeyArn, ""]]
  HasLeanMetrics: !Equals [!Ref Metrics, lean]
  HasDashboard: !And [!Equals [!Ref Dashboard, "on"], !Equals [!Ref Metrics, all]]
  HasNamePrefix: !Not [!Equals [!Ref NamePrefix, ""]]
  LogsDetails: !Or [!Equals [!Ref LogLevel, debug], !Equals [!Ref LogLevel, trace]]
  HasRolePath: !Not [!Equals [!Ref RolePath, /]]
  HasCodeSigning: !Not [!Equals [!Ref CodeSigningConfigArn, ""]]

Globals:
  Function:
    Runtime: provided.al2023
    Handler: bootstrap
    Architectures: [!Ref Architecture]
    VpcConfig: !If
      - HasSubnets
      - SubnetIds: !Ref SubnetIds
        SecurityGroupIds: !If [MakesSecurityGroup, [!GetAtt SecurityGroup.GroupId], !Ref SecurityGroupIds]
        Ipv6AllowedForDualStack: !If [UsesIpv6, true, false]
      - !Ref AWS::NoValue
    Layers: !If [HasLayers, !Ref Layers, !Ref AWS::NoValue]
    Tracing: !Ref TracingMode
    LoggingConfig:
      LogFormat: JSON
      # At WARN, Lambda would drop the metric lines, which have no level. To log less, set LogLevel.
      ApplicationLogLevel: !If [LogsDetails, TRACE, INFO]
    # No retries: the next scheduled run does the work of a failed one.
    EventInvokeConfig:
      MaximumRetryAttempts: 0
      MaximumEventAgeInSeconds: 60
      DestinationConfig:
        OnFailure:
          Type: SQS
          Destination: !GetAtt FailureQueue.Arn
    Environment:
      Variables:
        OUTBOX_DATABASE_HOST: !Ref DatabaseHost
        OUTBOX_DATABASE_PORT: !Ref DatabasePort
        OUTBOX_DATABASE_NAME: !Ref DatabaseName
        OUTBOX_DATABASE_AUTH: !Ref DatabaseAuth
        OUTBOX_DATABASE_SSLMODE: !Ref DatabaseSslMode
        OUTBOX_DATABASE_TRUST: !If [TrustsRds, !Ref AWS::NoValue, !Ref DatabaseTrust]
        OUTBOX_DATABASE_CA_FILE: !Ref DatabaseCaFile
        OUTBOX_DATABASE_CONNECT_TIMEOUT_SECONDS: !If [WaitsForResume, "40", !Ref DatabaseConnectTimeoutSeconds]
        OUTBOX_DATABASE_IDLE_SECONDS: !If [LetsDatabasePause, "60", !Ref AWS::NoValue]
        OUTBOX_SCHEMA: !Ref Schema
        # Lambda updates settings before code, and code refuses an unknown setting, even an empty one. So unused ones are left out.
        OUTBOX_SESSION_POOLER: !If [HasSessionPooler, "true", !Ref AWS::NoValue]
        OUTBOX_SOURCES: !If [HasSources, !Ref Sources, !Ref AWS::NoValue]
        OUTBOX_SOURCE_CONNECTIONS: !If [HasSources, !Ref SourceConnections, !Ref AWS::NoValue]
        OUTBOX_LOG_LEVEL: !Ref LogLevel
        OUTBOX_METRICS: !If [HasLeanMetrics, lean, !Ref AWS::NoValue]
        OUTBOX_METRICS_NAMESPACE: !Ref MetricsNamespace
        # A setting of the AWS SDK. The default endpoints have no IPv6 address.
        AWS_USE_DUALSTACK_ENDPOINT: !If [UsesIpv6, "true", "false"]

Resources:
  # --- Relay ----------------------------------------------------------------------------------------

  RelayFunction:
    Type: AWS::Serverless::Function
    # The functions share their network interfaces, and Lambda deletes those with the role of the function that created them. So the
    # admin function must be that one: it is deleted last, and its role after it.
    DependsOn: AdminFunction
    # checkov:skip=CKV_AWS_116: Failed runs go to the failure queue.
    # checkov:skip=CKV_AWS_173: Nothing in the environment is a secret.
    Metadata:
      BuildMethod: rust-cargolambda
    Properties:
      FunctionName: !Sub ["${Prefix}-relay", { Prefix: !If [HasNamePrefix, !Ref NamePrefix, !Ref AWS::StackName] }]
      # The reference makes the function wait for the migration. DependsOn can't have a condition.
      Description: !If
        - MigratesInDeploy
        - !Sub Publishes due outbox messages to SQS and SNS. Updated after the ${Migration}.
        - Publishes due outbox messages to SQS and SNS.
      CodeUri: ../functions/relay
      Role: !GetAtt RelayRole.Arn
      CodeSigningConfigArn: !If [HasCodeSigning, !Ref CodeSigningConfigArn, !Ref AWS::NoValue]
      MemorySize: !Ref MemorySize
      Timeout: !FindInMap [Run, !Ref Linger, TimeoutSeconds]
      ReservedConcurrentExecutions: !If [HasReservedConcurrency, !Ref ReservedConcurrency, !Ref AWS::NoValue]
      LoggingConfig:
        LogGroup: !Ref RelayLogGroup
      Environment:
        Variables:
          OUTBOX_DATABASE_USER: !If [UsesIam, !Ref RelayDatabaseUser, ""]
          OUTBOX_DATABASE_SECRET_ARN: !If [UsesSecret, !Ref RelaySecretArn, ""]
          OUTBOX_DESTINATIONS: !Ref Destinations
          OUTBOX_DESTINATIONS_FILE: !Ref DestinationsFile
          OUTBOX_BATCH_SIZE: !Ref BatchSize
          OUTBOX_CONCURRENCY: !Ref Concurrency
          OUTBOX_MAX_ATTEMPTS: !Ref MaxAttempts
          OUTBOX_BACKOFF_BASE_MS: !Ref BackoffBaseMs
          OUTBOX_BACKOFF_MAX_MS: !Ref BackoffMaxMs
          OUTBOX_POLL_MS: !Ref PollMs
          OUTBOX_DOORBELL: !Ref Doorbell
          OUTBOX_FANOUT_THRESHOLD: !Ref FanoutThreshold
          OUTBOX_MAX_HELPERS: !Ref MaxHelpers
          OUTBOX_ENABLED: !Ref RelayEnabled
          OUTBOX_WAKE_QUEUE_URL: !If [WakesUp, !Ref WakeQueue, !Ref AWS::NoValue]
          OUTBOX_PROBE_QUEUE_URL: !Ref ProbeQueue
          OUTBOX_RUN_INTERVAL_SECONDS: !If [AlarmsHourly, "3600", !If [ReliesOnWakes, !Ref AlarmPeriodSeconds, !Ref AWS::NoValue]]
          # The group is as old as the stack. Only a new NamePrefix replaces it.
          OUTBOX_STACK_CREATED_AT: !GetAtt ScheduleGroup.CreationDate
          OUTBOX_LINGER_SECONDS: !If
            - RunsAlone
            - !FindInMap [Run, !Ref Linger, LingerAloneSeconds]
            - !FindInMap [Run, !Ref Linger, LingerSeconds]
          OUTBOX_LEASE_SECONDS: !FindInMap [Run, !Ref Linger, LeaseSeconds]
          OUTBOX_FUNCTION_TIMEOUT_SECONDS: !FindInMap [Run, !Ref Linger, TimeoutSeconds]
      Events:
        Timer:
          Type: ScheduleV2
          Properties:
            Name: !Sub ["${Prefix}-relay", { Prefix: !If [HasNamePrefix, !Ref NamePrefix, !Ref AWS::StackName] }]
            GroupName: !Ref ScheduleGroup
            Description: Starts a run of the relay.
            ScheduleExpression: !Ref Schedule
            State: !Ref ScheduleState
            RoleArn: !GetAtt SchedulerRole.Arn
            FlexibleTimeWindow: { Mode: "OFF" }
            RetryPolicy:
              MaximumRetryAttempts: 1
              MaximumEventAgeInSeconds: 60
            DeadLetterConfig:
              Arn: !GetAtt FailureQueue.Arn

  RelayLogGroup:
    Type: AWS::Logs::LogGroup
    DeletionPolicy: Delete
    UpdateReplacePolicy: Delete
    Properties:
      LogGroupName: !Sub ["/aws/lambda/${Prefix}-relay", { Prefix: !If [HasNamePrefix, !Ref NamePrefix, !Ref AWS::StackName] }]
      RetentionInDays: !Ref LogRetentionDays
      KmsKeyId: !If [HasLogKey, !Ref LogKmsKeyArn, !Ref AWS::NoValue]

  RelayRole:
    Type: AWS::IAM::Role
    Properties:
      # The old relay keeps its permissions while the migration runs.
      Description: !If [MigratesInDeploy, !Sub "Updated after the ${Migration}.", !Ref AWS::NoValue]
      AssumeRolePolicyDocument:
        Version: "2012-10-17"
        Statement:
          - Effect: Allow
            Principal: { Service: lambda.amazonaws.com }
            Action: sts:AssumeRole
      Path: !If [HasRolePath, !Ref RolePath, !Ref AWS::NoValue]
      PermissionsBoundary: !If [HasBoundary, !Ref PermissionsBoundaryArn, !Ref AWS::NoValue]
      ManagedPolicyArns: [!Ref FunctionPolicy]
      Policies:
        - PolicyName: relay
          PolicyDocument:
            Version: "2012-10-17"
            Statement:
              - Sid: WriteOwnLogs
                Effect: Allow
                Action: [logs:CreateLogStream, logs:PutLogEvents]
                Resource: !GetAtt RelayLogGroup.Arn
              - !If
                - UsesIam
                - Sid: SignIn
                  Effect: Allow
                  Action: rds-db:connect
                  Resource:
                    - !Sub
                      - "arn:${AWS::Partition}:rds-db:${AWS::Region}:${AWS::AccountId}:dbuser:${Id}/${RelayDatabaseUser}"
                      - Id: !Select [0, !Split [",", !Join ["", [!Ref DatabaseResourceId, ",,,"]]]]
                    - !If
                      - HasSecondId
                      - !Sub
                        - "arn:${AWS::Partition}:rds-db:${AWS::Region}:${AWS::AccountId}:dbuser:${Id}/${RelayDatabaseUser}"
                        - Id: !Select [1, !Split [",", !Join ["", [!Ref DatabaseResourceId, ",,,"]]]]
                      - !Ref AWS::NoValue
                    - !If
                      - HasThirdId
                      - !Sub
                        - "arn:${AWS::Partition}:rds-db:${AWS::Region}:${AWS::AccountId}:dbuser:${Id}/${RelayDatabaseUser}"
                        - Id: !Select [2, !Split [",", !Join ["", [!Ref DatabaseResourceId, ",,,"]]]]
                      - !Ref AWS::NoValue
                    - !If
                      - HasFourthId
                      - !Sub
                        - "arn:${AWS::Partition}:rds-db:${AWS::Region}:${AWS::AccountId}:dbuser:${Id}/${RelayDatabaseUser}"
                        - Id: !Select [3, !Split [",", !Join ["", [!Ref DatabaseResourceId, ",,,"]]]]
                      - !Ref AWS::NoValue
                - !Ref AWS::NoValue
              - !If
                - HasRelaySecret
                - Sid: ReadSecret
                  Effect: Allow
                  Action: secretsmanager:GetSecretValue
                  Resource: !Ref RelaySecretArn
                - !Ref AWS::NoValue
              - !If
                - HasSourceRelayUsers
                - Sid: SignInToSources
                  Effect: Allow
                  Action: rds-db:connect
                  Resource: !Ref SourceRelayUserArns
                - !Ref AWS::NoValue
              - !If
                - HasSourceSecrets
                - Sid: ReadSourceSecrets
                  Effect: Allow
                  Action: secretsmanager:GetSecretValue
                  Resource: !Sub "arn:${AWS::Partition}:secretsmanager:${AWS::Region}:${AWS::AccountId}:secret:${SourceSecretPrefix}/relay/*"
                - !Ref AWS::NoValue
              # SendMessage and Publish also allow their batch calls.
              - !If
                - HasQueues
                - Sid: SendToQueues
                  Effect: Allow
                  # doctor compares a queue's size limit with its destination's max_bytes.
                  Action: [sqs:GetQueueAttributes, sqs:SendMessage]
                  Resource: !Ref QueueArns
                - !Ref AWS::NoValue
              - !If
                - HasTopics
                - Sid: PublishToTopics
                  Effect: Allow
                  # doctor compares a topic's settings with its destination's.
                  Action: [sns:GetTopicAttributes, sns:Publish]
                  Resource: !Ref TopicArns
                - !Ref AWS::NoValue
              - !If
                - HasBuses
                - Sid: SendToBuses
                  Effect: Allow
                  # PutEvents reports success for a bus that doesn't exist, so the relay looks the bus up.
                  # Classic and Custom Event Buses share these actions.
                  Action: [events:DescribeEventBus, events:PutEvents]
                  Resource: !Ref EventBusArns
                - !Ref AWS::NoValue
              # SNS checks the permission for a subscription against its topic.
              - !If
                - ChecksTopics
                - Sid: ReadSubscriptions
                  Effect: Allow
                  Action: [sns:GetSubscriptionAttributes, sns:ListSubscriptionsByTopic]
                  Resource: !Ref TopicArns
                - !Ref AWS::NoValue
              # These actions don't support resource-level permissions.
              - !If
                - ChecksBuses
                - Sid: FindBusReceivers
                  Effect: Allow
                  Action: [events:ListRules, events:ListSubscribers, events:TestEventPattern]
                  Resource: "*"
                - !Ref AWS::NoValue
              # A subscriber's ARN doesn't name its bus, and neither does the ARN of a rule on the default bus.
              - !If
                - ChecksBuses
                - Sid: ReadBusReceivers
                  Effect: Allow
                  Action: [events:DescribeSubscriber, events:ListTargetsByRule]
                  Resource:
                    - !Sub "arn:${AWS::Partition}:events:*:${AWS::AccountId}:rule/*"
                    - !Sub "arn:${AWS::Partition}:events:*:${AWS::AccountId}:subscriber/*"
                - !Ref AWS::NoValue
              # Lambda polls with this role. The relay sends wakes for messages that are due later.
              - !If
                - WakesUp
                - Sid: UseWakeQueue
                  Effect: Allow
                  Action: [sqs:DeleteMessage, sqs:GetQueueAttributes, sqs:ReceiveMessage, sqs:SendMessage]
                  Resource: !GetAtt WakeQueue.Arn
                - !Ref AWS::NoValue
              - Sid: SendProbes
                Effect: Allow
                Action: [sqs:GetQueueAttributes, sqs:SendMessage]
                Resource: !GetAtt ProbeQueue.Arn
              - !If
                - HasDestinationKeys
                - Sid: EncryptForDestinations
                  Effect: Allow
                  Action: [kms:GenerateDataKey, kms:Decrypt]
                  Resource: !Ref DestinationKmsKeyArns
                  Condition:
                    # The region is a wildcard, because a destination may be in another one. KMS documents the suffix amazonaws.com
                    # for every partition. The partition's own suffix is a precaution.
                    StringLike:
                      kms:ViaService:
                        - sqs.*.amazonaws.com
                        - sns.*.amazonaws.com
                        - events.*.amazonaws.com
                        - !Sub "sqs.*.${AWS::URLSuffix}"
                        - !Sub "sns.*.${AWS::URLSuffix}"
                        - !Sub "events.*.${AWS::URLSuffix}"
                - !Ref AWS::NoValue
              - !If
                - HasClaimCheck
                - Sid: StoreLargeBodies
                  Effect: Allow
                  Action: s3:PutObject
                  # Removing s3:// leaves the bucket and prefix.
                  Resource: !Sub
                    - "arn:${AWS::Partition}:s3:::${Place}/*"
                    - Place: !Join ["", !Split ["s3://", !Ref ClaimCheckLocation]]
                - !Ref AWS::NoValue
              # doctor checks that the bucket keeps large bodies long enough.
              - !If
                - HasClaimCheck
                - Sid: ReadLifecycleRules
                  Effect: Allow
                  Action: s3:GetLifecycleConfiguration
                  Resource: !Sub
                    - "arn:${AWS::Partition}:s3:::${Bucket}"
                    # The slashes give an empty location a third part too.
                    - Bucket: !Select [2, !Split ["/", !Join ["", [!Ref ClaimCheckLocation, "//"]]]]
                - !Ref AWS::NoValue
              - !If
                - HasClaimCheckKey
                - Sid: EncryptLargeBodies
                  Effect: Allow
                  # With an S3 Bucket Key, a write needs Decrypt too. The role still can't read an object.
                  Action: [kms:GenerateDataKey, kms:Decrypt]
                  Resource: !Ref ClaimCheckKmsKeyArn
                  Condition:
                    StringEquals:
                      kms:ViaService: [!Sub "s3.${AWS::Region}.amazonaws.com", !Sub "s3.${AWS::Region}.${AWS::URLSuffix}"]
                - !Ref AWS::NoValue
              - !If
                - FansOut
                - Sid: InvokeHelpers
                  Effect: Allow
                  Action: lambda:InvokeFunction
                  # Built from the name, because !GetAtt would be a circular dependency.
                  Resource: !Sub
                    - "arn:${AWS::Partition}:lambda:${AWS::Region}:${AWS::AccountId}:function:${Prefix}-relay"
                    - Prefix: !If [HasNamePrefix, !Ref NamePrefix, !Ref AWS::StackName]
                - !Ref AWS::NoValue

  # `outbox verify` makes the relay send its probes here, so your destinations get none.
  ProbeQueue:
    Type: AWS::SQS::Queue
    # checkov:skip=CKV_AWS_27: It is encrypted with the key of SQS (SqsManagedSseEnabled).
    DeletionPolicy: Delete
    UpdateReplacePolicy: Delete
    Properties:
      QueueName: !Sub ["${Prefix}-probe", { Prefix: !If [HasNamePrefix, !Ref NamePrefix, !Ref AWS::StackName] }]
      MessageRetentionPeriod: 300
      SqsManagedSseEnabled: true

  ProbeQueuePolicy:
    Type: AWS::SQS::QueuePolicy
    Properties:
      Queues: [!Ref ProbeQueue]
      PolicyDocument:
        Version: "2012-10-17"
        Statement:
          - Sid: RefuseWithoutTls
            Effect: Deny
            Principal: "*"
            Action: sqs:*
            Resource: !GetAtt ProbeQueue.Arn
            Condition:
              Bool:
                aws:SecureTransport: "false"

  # --- Wake-up --------------------------------------------------------------------------------------

  WakeQueue:
    Type: AWS::SQS::Queue
    # checkov:skip=CKV_AWS_27: It is encrypted with the key of SQS (SqsManagedSseEnabled).
    Condition: WakesUp
    DeletionPolicy: Delete
    UpdateReplacePolicy: Delete
    Properties:
      QueueName: !Sub ["${Prefix}-wake", { Prefix: !If [HasNamePrefix, !Ref NamePrefix, !Ref AWS::StackName] }]
      # The shortest that Lambda accepts, because a failed run is retried after this time. A duplicate wake is harmless.
      VisibilityTimeout: !FindInMap [Run, !Ref Linger, TimeoutSeconds]
      # Over an hour, so that WakeWaitingAlarm stays on between the runs of an hourly timer.
      MessageRetentionPeriod: 14400
      RedrivePolicy:
        deadLetterTargetArn: !GetAtt FailureQueue.Arn
        # Retries for at least 15 minutes, which outlasts a database restart. RelayFailuresAlarm fires earlier.
        maxReceiveCount: 15
      SqsManagedSseEnabled: true

  WakeQueuePolicy:
    Type: AWS::SQS::QueuePolicy
    Condition: WakesUp
    Properties:
      Queues: [!Ref WakeQueue]
      PolicyDocument:
        Version: "2012-10-17"
        Statement:
          - Sid: RefuseWithoutTls
            Effect: Deny
            Principal: "*"
            Action: sqs:*
            Resource: !GetAtt WakeQueue.Arn
            Condition:
              Bool:
                aws:SecureTransport: "false"

  # A separate resource, because an entry in the function's Events can't have a condition.
  WakeEventSource:
    Type: AWS::Lambda::EventSourceMapping
    Condition: WakesUp
    Properties:
      EventSourceArn: !GetAtt WakeQueue.Arn
      FunctionName: !Ref RelayFunction
      # A larger batch needs a window of at least a second.
      BatchSize: 10
      MaximumBatchingWindowInSeconds: 0
      ScalingConfig:
        MaximumConcurrency: !If [HasSources, !Ref SourceConcurrency, 2]

  # --- Purge ----------------------------------------------------------------------------------------

  PurgeFunction:
    Type: AWS::Serverless::Function
    DependsOn: AdminFunction # For the network interfaces, as in the relay.
    # checkov:skip=CKV_AWS_116: Failed runs go to the failure queue.
    # checkov:skip=CKV_AWS_173: Nothing in the environment is a secret.
    # checkov:skip=CKV_AWS_115: Only the timer starts it, and reserved concurrency would take from the account's other functions.
    Metadata:
      BuildMethod: rust-cargolambda
    Properties:
      FunctionName: !Sub ["${Prefix}-purge", { Prefix: !If [HasNamePrefix, !Ref NamePrefix, !Ref AWS::StackName] }]
      # It waits for the migration, as the relay does.
      Description: !If
        - MigratesInDeploy
        - !Sub Deletes dispatched messages past their retention. Updated after the ${Migration}.
        - Deletes dispatched messages past their retention.
      CodeUri: ../functions/purge
      Role: !GetAtt PurgeRole.Arn
      CodeSigningConfigArn: !If [HasCodeSigning, !Ref CodeSigningConfigArn, !Ref AWS::NoValue]
      # Compressing the archive needs a whole CPU.
      MemorySize: !If [SizesPurge, !If [HasArchive, 1769, 128], !Ref PurgeMemorySize]
      Timeout: 900
      LoggingConfig:
        LogGroup: !Ref PurgeLogGroup
      Environment:
        Variables:
          OUTBOX_DATABASE_USER: !If [UsesIam, !Ref AdminDatabaseUser, ""]
          OUTBOX_DATABASE_SECRET_ARN: !If [UsesSecret, !Ref AdminSecretArn, ""]
          OUTBOX_RETENTION_HOURS: !Ref RetentionHours
          OUTBOX_PURGE_BATCH_SIZE: !Ref PurgeBatchSize
          OUTBOX_ARCHIVE: !Ref ArchiveLocation
          OUTBOX_STACK_CREATED_AT: !GetAtt ScheduleGroup.CreationDate
      Events:
        Timer:
          Type: ScheduleV2
          Properties:
            Name: !Sub ["${Prefix}-purge", { Prefix: !If [HasNamePrefix, !Ref NamePrefix, !Ref AWS::StackName] }]
            GroupName: !Ref ScheduleGroup
            Description: Starts a purge.
            ScheduleExpression: !If [PurgesDaily, rate(1 day), !Ref PurgeSchedule]
            State: !Ref ScheduleState
            RoleArn: !GetAtt SchedulerRole.Arn
            FlexibleTimeWindow: { Mode: FLEXIBLE, MaximumWindowInMinutes: 15 }
            RetryPolicy:
              MaximumRetryAttempts: 2
              MaximumEventAgeInSeconds: 900
            DeadLetterConfig:
              Arn: !GetAtt FailureQueue.Arn

  PurgeLogGroup:
    Type: AWS::Logs::LogGroup
    DeletionPolicy: Delete
    UpdateReplacePolicy: Delete
    Properties:
      LogGroupName: !Sub ["/aws/lambda/${Prefix}-purge", { Prefix: !If [HasNamePrefix, !Ref NamePrefix, !Ref AWS::StackName] }]
      RetentionInDays: !Ref LogRetentionDays
      KmsKeyId: !If [HasLogKey, !Ref LogKmsKeyArn, !Ref AWS::NoValue]

  PurgeRole:
    Type: AWS::IAM::Role
    Properties:
      Description: !If [MigratesInDeploy, !Sub "Updated after the ${Migration}.", !Ref AWS::NoValue]
      AssumeRolePolicyDocument:
        Version: "2012-10-17"
        Statement:
          - Effect: Allow
            Principal: { Service: lambda.amazonaws.com }
            Action: sts:AssumeRole
      Path: !If [HasRolePath, !Ref RolePath, !Ref AWS::NoValue]
      PermissionsBoundary: !If [HasBoundary, !Ref PermissionsBoundaryArn, !Ref AWS::NoValue]
      ManagedPolicyArns: [!Ref FunctionPolicy]
      Policies:
        - PolicyName: purge
          PolicyDocument:
            Version: "2012-10-17"
            Statement:
              - Sid: WriteOwnLogs
                Effect: Allow
                Action: [logs:CreateLogStream, logs:PutLogEvents]
                Resource: !GetAtt PurgeLogGroup.Arn
              - !If
                - UsesIam
                - Sid: SignIn
                  Effect: Allow
                  Action: rds-db:connect
                  Resource:
                    - !Sub
                      - "arn:${AWS::Partition}:rds-db:${AWS::Region}:${AWS::AccountId}:dbuser:${Id}/${AdminDatabaseUser}"
                      - Id: !Select [0, !Split [",", !Join ["", [!Ref DatabaseResourceId, ",,,"]]]]
                    - !If
                      - HasSecondId
                      - !Sub
                        - "arn:${AWS::Partition}:rds-db:${AWS::Region}:${AWS::AccountId}:dbuser:${Id}/${AdminDatabaseUser}"
                        - Id: !Select [1, !Split [",", !Join ["", [!Ref DatabaseResourceId, ",,,"]]]]
                      - !Ref AWS::NoValue
                    - !If
                      - HasThirdId
                      - !Sub
                        - "arn:${AWS::Partition}:rds-db:${AWS::Region}:${AWS::AccountId}:dbuser:${Id}/${AdminDatabaseUser}"
                        - Id: !Select [2, !Split [",", !Join ["", [!Ref DatabaseResourceId, ",,,"]]]]
                      - !Ref AWS::NoValue
                    - !If
                      - HasFourthId
                      - !Sub
                        - "arn:${AWS::Partition}:rds-db:${AWS::Region}:${AWS::AccountId}:dbuser:${Id}/${AdminDatabaseUser}"
                        - Id: !Select [3, !Split [",", !Join ["", [!Ref DatabaseResourceId, ",,,"]]]]
                      - !Ref AWS::NoValue
                - !Ref AWS::NoValue
              - !If
                - HasAdminSecret
                - Sid: ReadSecret
                  Effect: Allow
                  Action: secretsmanager:GetSecretValue
                  Resource: !Ref AdminSecretArn
                - !Ref AWS::NoValue
              - !If
                - HasSourceAdminUsers
                - Sid: SignInToSources
                  Effect: Allow
                  Action: rds-db:connect
                  Resource: !Ref SourceAdminUserArns
                - !Ref AWS::NoValue
              - !If
                - HasSourceSecrets
                - Sid: ReadSourceSecrets
                  Effect: Allow
                  Action: secretsmanager:GetSecretValue
                  Resource: !Sub "arn:${AWS::Partition}:secretsmanager:${AWS::Region}:${AWS::AccountId}:secret:${SourceSecretPrefix}/admin/*"
                - !Ref AWS::NoValue
              - !If
                - HasArchive
                - Sid: WriteArchive
                  Effect: Allow
                  Action: s3:PutObject
                  # Removing s3:// leaves the bucket and prefix.
                  Resource: !Sub
                    - "arn:${AWS::Partition}:s3:::${Place}/*"
                    - Place: !Join ["", !Split ["s3://", !Ref ArchiveLocation]]
                - !Ref AWS::NoValue
              - !If
                - HasArchiveKey
                - Sid: EncryptForArchive
                  Effect: Allow
                  # With an S3 Bucket Key, a write needs Decrypt too. The role still can't read an object.
                  Action: [kms:GenerateDataKey, kms:Decrypt]
                  Resource: !Ref ArchiveKmsKeyArn
                  Condition:
                    StringEquals:
                      kms:ViaService: [!Sub "s3.${AWS::Region}.amazonaws.com", !Sub "s3.${AWS::Region}.${AWS::URLSuffix}"]
                - !Ref AWS::NoValue

  # --- Admin ----------------------------------------------------------------------------------------

  # Anyone who may invoke this function can run every operator command. In the stack, only the migration invokes it.
  AdminFunction:
    Type: AWS::Serverless::Function
    # checkov:skip=CKV_AWS_116: Failed runs go to the failure queue.
    # checkov:skip=CKV_AWS_173: Nothing in the environment is a secret.
    # checkov:skip=CKV_AWS_115: Only an operator invokes it, and reserved concurrency would take from the account's other functions.
    Metadata:
      BuildMethod: rust-cargolambda
    Properties:
      FunctionName: !Sub ["${Prefix}-admin", { Prefix: !If [HasNamePrefix, !Ref NamePrefix, !Ref AWS::StackName] }]
      Description: Runs operator commands, such as status, redrive and pause.
      CodeUri: ../functions/admin
      Role: !GetAtt AdminRole.Arn
      CodeSigningConfigArn: !If [HasCodeSigning, !Ref CodeSigningConfigArn, !Ref AWS::NoValue]
      MemorySize: 128
      # A migration may build an index.
      Timeout: !If [Migrates, 900, 60]
      LoggingConfig:
        LogGroup: !Ref AdminLogGroup
      Environment:
        Variables:
          OUTBOX_DATABASE_USER: !If [UsesIam, !Ref AdminDatabaseUser, ""]
          OUTBOX_DATABASE_SECRET_ARN: !If [UsesSecret, !Ref AdminSecretArn, ""]
          OUTBOX_WAKE_QUEUE_URL: !If [WakesUp, !Ref WakeQueue, !Ref AWS::NoValue]
          OUTBOX_DOORBELL: !If [DoorbellIsOff, "false", !Ref AWS::NoValue] # For doctor.
          OUTBOX_DESTINATIONS: !If [ChecksReceivers, !Ref Destinations, !Ref AWS::NoValue]
          OUTBOX_DESTINATIONS_FILE: !If [AdminReadsDestinationsFile, !Ref DestinationsFile, !Ref AWS::NoValue]
          OUTBOX_MIGRATION_SECRET_ARN: !If [Migrates, !Ref MigrationSecretArn, !Ref AWS::NoValue]
          OUTBOX_MIGRATION_HOST: !If [Migrates, !Ref MigrationDatabaseHost, !Ref AWS::NoValue]
          OUTBOX_MIGRATION_PRODUCERS: !If [Migrates, !Join [",", !Ref ProducerDatabaseUsers], !Ref AWS::NoValue]
          OUTBOX_MIGRATION_RELAY_USER: !If [MigratesWithIam, !Ref RelayDatabaseUser, !Ref AWS::NoValue]
          OUTBOX_MIGRATION_RELAY_SECRET_ARN: !If [CreatesPasswordLogins, !Ref RelaySecretArn, !Ref AWS::NoValue]
          OUTBOX_MIGRATION_CONSUMERS: !If [GrantsConsumers, !Join [",", !Ref ConsumerDatabaseUsers], !Ref AWS::NoValue]
          OUTBOX_MIGRATION_SESSION_POOLER: !If [MigratesThroughPooler, "true", !Ref AWS::NoValue]

  # IAM grants an alias separately from its function. Invoked by this name, the function refuses every change.
  AdminReadOnlyAlias:
    Type: AWS::Lambda::Alias
    Condition: HasReaders
    Properties:
      Name: read-only
      Description: Runs only the commands that read.
      FunctionName: !Ref AdminFunction
      FunctionVersion: $LATEST

  AdminLogGroup:
    Type: AWS::Logs::LogGroup
    DeletionPolicy: Delete
    UpdateReplacePolicy: Delete
    Properties:
      LogGroupName: !Sub ["/aws/lambda/${Prefix}-admin", { Prefix: !If [HasNamePrefix, !Ref NamePrefix, !Ref AWS::StackName] }]
      RetentionInDays: !Ref LogRetentionDays
      KmsKeyId: !If [HasLogKey, !Ref LogKmsKeyArn, !Ref AWS::NoValue]

  AdminRole:
    Type: AWS::IAM::Role
    Properties:
      AssumeRolePolicyDocument:
        Version: "2012-10-17"
        Statement:
          - Effect: Allow
            Principal: { Service: lambda.amazonaws.com }
            Action: sts:AssumeRole
      Path: !If [HasRolePath, !Ref RolePath, !Ref AWS::NoValue]
      PermissionsBoundary: !If [HasBoundary, !Ref PermissionsBoundaryArn, !Ref AWS::NoValue]
      ManagedPolicyArns: [!Ref FunctionPolicy]
      Policies:
        - PolicyName: admin
          PolicyDocument:
            Version: "2012-10-17"
            Statement:
              - Sid: WriteOwnLogs
                Effect: Allow
                Action: [logs:CreateLogStream, logs:PutLogEvents]
                Resource: !GetAtt AdminLogGroup.Arn
              - !If
                - UsesIam
                - Sid: SignIn
                  Effect: Allow
                  Action: rds-db:connect
                  Resource:
                    - !Sub
                      - "arn:${AWS::Partition}:rds-db:${AWS::Region}:${AWS::AccountId}:dbuser:${Id}/${AdminDatabaseUser}"
                      - Id: !Select [0, !Split [",", !Join ["", [!Ref DatabaseResourceId, ",,,"]]]]
                    - !If
                      - HasSecondId
                      - !Sub
                        - "arn:${AWS::Partition}:rds-db:${AWS::Region}:${AWS::AccountId}:dbuser:${Id}/${AdminDatabaseUser}"
                        - Id: !Select [1, !Split [",", !Join ["", [!Ref DatabaseResourceId, ",,,"]]]]
                      - !Ref AWS::NoValue
                    - !If
                      - HasThirdId
                      - !Sub
                        - "arn:${AWS::Partition}:rds-db:${AWS::Region}:${AWS::AccountId}:dbuser:${Id}/${AdminDatabaseUser}"
                        - Id: !Select [2, !Split [",", !Join ["", [!Ref DatabaseResourceId, ",,,"]]]]
                      - !Ref AWS::NoValue
                    - !If
                      - HasFourthId
                      - !Sub
                        - "arn:${AWS::Partition}:rds-db:${AWS::Region}:${AWS::AccountId}:dbuser:${Id}/${AdminDatabaseUser}"
                        - Id: !Select [3, !Split [",", !Join ["", [!Ref DatabaseResourceId, ",,,"]]]]
                      - !Ref AWS::NoValue
                - !Ref AWS::NoValue
              - !If
                - HasAdminSecret
                - Sid: ReadSecret
                  Effect: Allow
                  Action: secretsmanager:GetSecretValue
                  Resource: !Ref AdminSecretArn
                - !Ref AWS::NoValue
              - !If
                - HasSourceAdminUsers
                - Sid: SignInToSources
                  Effect: Allow
                  Action: rds-db:connect
                  Resource: !Ref SourceAdminUserArns
                - !Ref AWS::NoValue
              - !If
                - HasSourceSecrets
                - Sid: ReadSourceSecrets
                  Effect: Allow
                  Action: secretsmanager:GetSecretValue
                  Resource: !Sub "arn:${AWS::Partition}:secretsmanager:${AWS::Region}:${AWS::AccountId}:secret:${SourceSecretPrefix}/admin/*"
                - !Ref AWS::NoValue
              - !If
                - WakesUp
                - Sid: WakeRelay
                  Effect: Allow
                  Action: sqs:SendMessage
                  Resource: !GetAtt WakeQueue.Arn
                - !Ref AWS::NoValue
              # The same three statements as in RelayRole.
              - !If
                - ChecksTopics
                - Sid: ReadSubscriptions
                  Effect: Allow
                  Action: [sns:GetSubscriptionAttributes, sns:ListSubscriptionsByTopic]
                  Resource: !Ref TopicArns
                - !Ref AWS::NoValue
              - !If
                - ChecksBuses
                - Sid: FindBusReceivers
                  Effect: Allow
                  Action: [events:ListRules, events:ListSubscribers, events:TestEventPattern]
                  Resource: "*"
                - !Ref AWS::NoValue
              - !If
                - ChecksBuses
                - Sid: ReadBusReceivers
                  Effect: Allow
                  Action: [events:DescribeSubscriber, events:ListTargetsByRule]
                  Resource:
                    - !Sub "arn:${AWS::Partition}:events:*:${AWS::AccountId}:rule/*"
                    - !Sub "arn:${AWS::Partition}:events:*:${AWS::AccountId}:subscriber/*"
                - !Ref AWS::NoValue
              # A bus's key also encrypts its rules.
              - !If
                - ChecksBusesWithKeys
                - Sid: DecryptBusReceivers
                  Effect: Allow
                  Action: kms:Decrypt
                  Resource: !Ref DestinationKmsKeyArns
                  Condition:
                    StringLike:
                      kms:ViaService: [events.*.amazonaws.com, !Sub "events.*.${AWS::URLSuffix}"]
                - !Ref AWS::NoValue
              - !If
                - Migrates
                - Sid: ReadMigrationSecret
                  Effect: Allow
                  Action: secretsmanager:GetSecretValue
                  Resource: !Ref MigrationSecretArn
                - !Ref AWS::NoValue
              - !If
                - MigratesWithSourceSecrets
                - Sid: ReadOwnerSecrets
                  Effect: Allow
                  Action: secretsmanager:GetSecretValue
                  Resource: !Sub "arn:${AWS::Partition}:secretsmanager:${AWS::Region}:${AWS::AccountId}:secret:${SourceSecretPrefix}/owner/*"
                - !Ref AWS::NoValue
              - !If
                - CreatesPasswordLogins
                - Sid: ReadRelaySecret
                  Effect: Allow
                  Action: secretsmanager:GetSecretValue
                  Resource: !Ref RelaySecretArn
                - !Ref AWS::NoValue
              - !If
                - CreatesSourceLogins
                - Sid: ReadSourceRelaySecrets
                  Effect: Allow
                  Action: secretsmanager:GetSecretValue
                  Resource: !Sub "arn:${AWS::Partition}:secretsmanager:${AWS::Region}:${AWS::AccountId}:secret:${SourceSecretPrefix}/relay/*"
                - !Ref AWS::NoValue
              - !If
                - NeedsMigrationKey
                - Sid: DecryptMigrationSecret
                  Effect: Allow
                  Action: kms:Decrypt
                  Resource: !Ref SecretKmsKeyArn
                  Condition:
                    StringLike:
                      kms:ViaService: [secretsmanager.*.amazonaws.com, !Sub "secretsmanager.*.${AWS::URLSuffix}"]
                - !Ref AWS::NoValue

  # --- Migration in the deploy ----------------------------------------------------------------------

  # Runs after the admin function's update and before the relay's, whenever one of these properties changes.
  Migration:
    Type: Custom::OutboxMigration
    Condition: MigratesInDeploy
    Properties:
      ServiceToken: !GetAtt MigrationFunction.Arn
      ServiceTimeout: 1000
      AdminFunction: !Ref AdminFunction
      # A template can't read the hash of a function's code. A test keeps these two lines current.
      Code: release 0.13.0, schema 26
      SchemaVersion: 26
      Settings:
        - !Ref DatabaseHost
        - !Ref DatabasePort
        - !Ref DatabaseName
        - !Ref Schema
        - !Ref DatabaseAuth
        - !Ref RelayDatabaseUser
        - !Ref AdminDatabaseUser
        - !Ref RelaySecretArn
        - !Ref AdminSecretArn
        - !Ref MigrationSecretArn
        - !Ref MigrationDatabaseHost
        - !Join [",", !Ref ProducerDatabaseUsers]
        - !Join [",", !Ref ConsumerDatabaseUsers]
        - !Ref Sources
        # The admin function tries these first, so the relay never gets values that would stop it.
        - !Ref DatabaseSslMode
        - !Ref DatabaseTrust
        - !Ref DatabaseCaFile
        - !Ref DestinationsFile
        - !Join [",", !Ref Layers]

  # The admin function can't answer CloudFormation itself. The answer goes to S3, which its subnets may not reach, and a
  # rollback may bring back code that doesn't know the protocol. This function has no name, because a ServiceToken must
  # never change. tests/template/test_migration.py tests the code.
  MigrationFunction:
    Type: AWS::Lambda::Function
    # checkov:skip=CKV_AWS_115: Only a deploy invokes it, and reserved concurrency would take from the account's other functions.
    # checkov:skip=CKV_AWS_116: Failed runs go to the failure queue.
    # checkov:skip=CKV_AWS_117: It calls only AWS, and never the database.
    Condition: MigratesInDeploy
    Properties:
      Description: Invokes the admin function to migrate the outbox during a deploy.
      Role: !GetAtt MigrationRole.Arn
      Runtime: python3.15
      Handler: index.handler
      MemorySize: 256
      Timeout: 900
      LoggingConfig:
        LogFormat: JSON
        ApplicationLogLevel: INFO
        LogGroup: !Ref AdminLogGroup
      Code:
        ZipFile: |
          import json
          import time
          import urllib.request
          from collections.abc import Callable, Iterable, Iterator
          from typing import Any

          import boto3
          from botocore.config import Config
          from botocore.exceptions import ClientError, ConnectionError, ReadTimeoutError

          ANSWER_SECONDS = 60
          PAUSE_SECONDS = 5
          OUT_OF_TIME = "it ran out of time. Finished steps are kept, and the running one continues in the database. Deploy again"


          class OtherRelease(Exception):
              """The admin function still runs its previous code."""


          def handler(event: dict[str, Any], context: Any) -> None:
              try:
                  # CloudFormation doesn't always wait until a function is updated, or a new role's permissions work.
                  retry(lambda: run(event, context), until_deadline(context), ClientError, ConnectionError, OtherRelease)
                  status, reason = "SUCCESS", "Done"
              except Exception as error:
                  status, reason = "FAILED", f"The outbox's migration failed: {error}"
              retry(lambda: answer(event, status, reason), (1, 3, 6, 12), OSError)


          def run(event: dict[str, Any], context: Any) -> None:
              if event["RequestType"] == "Delete":
                  return
              # A rollback arrives as an ordinary Update. It must succeed even if the database is down.
              cloudformation = boto3.client("cloudformation", config=Config(connect_timeout=5, read_timeout=10))
              stack = cloudformation.describe_stacks(StackName=event["StackId"])["Stacks"][0]
              if not stack["StackStatus"].endswith("ROLLBACK_IN_PROGRESS"):
                  properties = event["ResourceProperties"]
                  migrate(properties["AdminFunction"], properties.get("SchemaVersion"), context)


          def migrate(function: str, version: str | None, context: Any) -> None:
              # On the way back to release 0.12.0, this code can get its properties, which have no version.
              expected = {"schema_version": int(version)} if version else {}
              request = json.dumps({"command": "migrate", "deploy": True, **expected})
              while (seconds := seconds_left(context)) > 0:
                  config = Config(connect_timeout=5, read_timeout=seconds, tcp_keepalive=True, retries={"total_max_attempts": 1})
                  try:
                      response = boto3.client("lambda", config=config).invoke(FunctionName=function, Payload=request)
                  except ReadTimeoutError:
                      break
                  reply = json.load(response["Payload"])
                  if reply.get("ready") is True:
                      return
                  # Release 0.12.0 can't read the request.
                  if reply.get("errorType") == "other_release" or reply.get("errorMessage", "").startswith("not a command"):
                      raise OtherRelease(f"{function} doesn't have the code for schema {version}. Deploy the zips of the template's release")
                  if reply.get("errorType") != "out_of_time":
                      raise RuntimeError(reply.get("errorMessage", f"{function} did not report that the outbox is ready"))
              raise RuntimeError(OUT_OF_TIME)


          def answer(event: dict[str, Any], status: str, reason: str) -> None:
              body = {name: event[name] for name in ("StackId", "RequestId", "LogicalResourceId")}
              # The whole answer may have 4,096 bytes, and JSON's escapes make a text longer.
              reason = reason[:3000]
              while len(json.dumps(reason)) > 3000:
                  reason = reason[:-100]
              body.update(Status=status, Reason=reason, PhysicalResourceId="migration")
              # The URL is signed for an empty content type.
              request = urllib.request.Request(event["ResponseURL"], json.dumps(body).encode(), {"Content-Type": ""}, method="PUT")
              urllib.request.urlopen(request, timeout=5).close()


          def seconds_left(context: Any) -> float:
              return context.get_remaining_time_in_millis() / 1000 - ANSWER_SECONDS


          def until_deadline(context: Any) -> Iterator[int]:
              """Leaves time for a last try, whose error names the cause."""
              while seconds_left(context) > 6 * PAUSE_SECONDS:
                  yield PAUSE_SECONDS


          def retry(work: Callable[[], None], pauses: Iterable[int], *errors: type[Exception]) -> None:
              for seconds in pauses:
                  try:
                      return work()
                  except errors:
                      time.sleep(seconds)
              work()

  MigrationInvokeConfig:
    Type: AWS::Lambda::EventInvokeConfig
    Condition: MigratesInDeploy
    Properties:
      FunctionName: !Ref MigrationFunction
      Qualifier: $LATEST
      MaximumRetryAttempts: 0
      MaximumEventAgeInSeconds: 60
      DestinationConfig:
        OnFailure:
          Destination: !GetAtt FailureQueue.Arn

  MigrationRole:
    Type: AWS::IAM::Role
    Condition: MigratesInDeploy
    Properties:
      AssumeRolePolicyDocument:
        Version: "2012-10-17"
        Statement:
          - Effect: Allow
            Principal: { Service: lambda.amazonaws.com }
            Action: sts:AssumeRole
      Path: !If [HasRolePath, !Ref RolePath, !Ref AWS::NoValue]
      PermissionsBoundary: !If [HasBoundary, !Ref PermissionsBoundaryArn, !Ref AWS::NoValue]
      Policies:
        - PolicyName: migration
          PolicyDocument:
            Version: "2012-10-17"
            Statement:
              - Sid: WriteLogs
                Effect: Allow
                Action: [logs:CreateLogStream, logs:PutLogEvents]
                Resource: !GetAtt AdminLogGroup.Arn
              - Sid: RecognizeRollback
                Effect: Allow
                Action: cloudformation:DescribeStacks
                Resource: !Ref AWS::StackId
              - Sid: Migrate
                Effect: Allow
                Action: lambda:InvokeFunction
                Resource: !GetAtt AdminFunction.Arn
              - Sid: ReportFailedRuns
                Effect: Allow
                Action: sqs:SendMessage
                Resource: !GetAtt FailureQueue.Arn

  # --- Shared resources -----------------------------------------------------------------------------

  SecurityGroup:
    Type: AWS::EC2::SecurityGroup
    Condition: MakesSecurityGroup
    Properties:
      GroupDescription: Functions of the outbox relay, which nothing calls and which call the database and AWS.
      VpcId: !Ref VpcId
      SecurityGroupEgress:
        # AWS's addresses change and the database is known only by name, so the rules limit only the port.
        - { Description: AWS, IpProtocol: tcp, FromPort: 443, ToPort: 443, CidrIp: 0.0.0.0/0 }
        - { Description: AWS, IpProtocol: tcp, FromPort: 443, ToPort: 443, CidrIpv6: "::/0" }
        - { Description: Database, IpProtocol: tcp, FromPort: !Ref DatabasePort, ToPort: !Ref DatabasePort, CidrIp: 0.0.0.0/0 }
        - { Description: Database, IpProtocol: tcp, FromPort: !Ref DatabasePort, ToPort: !Ref DatabasePort, CidrIpv6: "::/0" }

  # The permissions that all three functions need.
  FunctionPolicy:
    Type: AWS::IAM::ManagedPolicy
    Properties:
      Description: Lets a function of the outbox relay run in its subnets, read its secret and report failed runs.
      Path: !If [HasRolePath, !Ref RolePath, !Ref AWS::NoValue]
      PolicyDocument:
        Version: "2012-10-17"
        Statement:
          # Lambda uses the function's role to attach to the subnets, and requires these actions on all resources.
          - !If
            - HasSubnets
            - Sid: AttachToSubnets
              Effect: Allow
              Action:
                - ec2:AssignPrivateIpAddresses
                - ec2:CreateNetworkInterface
                - ec2:DeleteNetworkInterface
                - ec2:DescribeNetworkInterfaces
                - ec2:DescribeSubnets
                - ec2:UnassignPrivateIpAddresses
              Resource: "*"
            - !Ref AWS::NoValue
          # Denies the same actions to the functions' own code.
          - !If
            - HasSubnets
            - Sid: LeaveSubnetsToLambda
              Effect: Deny
              Action:
                - ec2:AssignPrivateIpAddresses
                - ec2:CreateNetworkInterface
                - ec2:DeleteNetworkInterface
                - ec2:DescribeNetworkInterfaces
                - ec2:DescribeSubnets
                - ec2:UnassignPrivateIpAddresses
              Resource: "*"
              Condition:
                ArnEquals:
                  lambda:SourceFunctionArn:
                    - !Sub ["arn:${AWS::Partition}:lambda:${AWS::Region}:${AWS::AccountId}:function:${Prefix}-relay", { Prefix: !If [HasNamePrefix, !Ref NamePrefix, !Ref AWS::StackName] }]
                    - !Sub ["arn:${AWS::Partition}:lambda:${AWS::Region}:${AWS::AccountId}:function:${Prefix}-purge", { Prefix: !If [HasNamePrefix, !Ref NamePrefix, !Ref AWS::StackName] }]
                    - !Sub ["arn:${AWS::Partition}:lambda:${AWS::Region}:${AWS::AccountId}:function:${Prefix}-admin", { Prefix: !If [HasNamePrefix, !Ref NamePrefix, !Ref AWS::StackName] }]
            - !Ref AWS::NoValue
          # X-Ray doesn't support resource-level permissions for these actions.
          - !If
            - IsTraced
            - Sid: SendTraces
              Effect: Allow
              Action: [xray:PutTelemetryRecords, xray:PutTraceSegments]
              Resource: "*"
            - !Ref AWS::NoValue
          - Sid: ReportFailedRuns
            Effect: Allow
            Action: sqs:SendMessage
            Resource: !GetAtt FailureQueue.Arn
          - !If
            - HasSecretKey
            - Sid: DecryptSecret
              Effect: Allow
              Action: kms:Decrypt
              Resource: !Ref SecretKmsKeyArn
              Condition:
                # The secrets may be in another region, too.
                StringLike:
                  kms:ViaService: [secretsmanager.*.amazonaws.com, !Sub "secretsmanager.*.${AWS::URLSuffix}"]
            - !Ref AWS::NoValue

  # Only schedules in this group can assume SchedulerRole.
  ScheduleGroup:
    Type: AWS::Scheduler::ScheduleGroup
    Properties:
      Name: !Sub ["${Prefix}-outbox", { Prefix: !If [HasNamePrefix, !Ref NamePrefix, !Ref AWS::StackName] }]

  SchedulerRole:
    Type: AWS::IAM::Role
    Properties:
      AssumeRolePolicyDocument:
        Version: "2012-10-17"
        Statement:
          - Effect: Allow
            Principal: { Service: scheduler.amazonaws.com }
            Action: sts:AssumeRole
            Condition:
              StringEquals:
                aws:SourceAccount: !Ref AWS::AccountId
                aws:SourceArn: !GetAtt ScheduleGroup.Arn
      Path: !If [HasRolePath, !Ref RolePath, !Ref AWS::NoValue]
      PermissionsBoundary: !If [HasBoundary, !Ref PermissionsBoundaryArn, !Ref AWS::NoValue]
      Policies:
        - PolicyName: scheduler
          PolicyDocument:
            Version: "2012-10-17"
            Statement:
              - Sid: StartRuns
                Effect: Allow
                Action: lambda:InvokeFunction
                Resource: [!GetAtt RelayFunction.Arn, !GetAtt PurgeFunction.Arn]
              - Sid: ReportRunsNotStarted
                Effect: Allow
                Action: sqs:SendMessage
                Resource: !GetAtt FailureQueue.Arn

  # Records runs that failed or never started. The records only help with troubleshooting, so a day is enough.
  FailureQueue:
    Type: AWS::SQS::Queue
    # checkov:skip=CKV_AWS_27: It is encrypted with the key of SQS (SqsManagedSseEnabled).
    DeletionPolicy: Delete
    UpdateReplacePolicy: Delete
    Properties:
      QueueName: !Sub ["${Prefix}-failures", { Prefix: !If [HasNamePrefix, !Ref NamePrefix, !Ref AWS::StackName] }]
      MessageRetentionPeriod: 86400
      SqsManagedSseEnabled: true

  # Denies requests without TLS. The roles grant the permission to send.
  FailureQueuePolicy:
    Type: AWS::SQS::QueuePolicy
    Properties:
      Queues: [!Ref FailureQueue]
      PolicyDocument:
        Version: "2012-10-17"
        Statement:
          - Sid: RefuseWithoutTls
            Effect: Deny
            Principal: "*"
            Action: sqs:*
            Resource: !GetAtt FailureQueue.Arn
            Condition:
              Bool:
                aws:SecureTransport: "false"

  # --- Alarms ---------------------------------------------------------------------------------------
  #
  # One alarm per symptom. docs/operations.md says what to do about each, and contributing/recipes.md how to add one.

  # The state is INSUFFICIENT_DATA before the first run, or if the metrics go to another namespace. The alarm also notifies when its
  # metric stops. That is a backup for RelayNotRunningAlarm, which depends on metric math.
  BacklogAgeAlarm:
    Type: AWS::CloudWatch::Alarm
    Properties:
      AlarmName: !Sub ["${Prefix}-backlog-age", { Prefix: !If [HasNamePrefix, !Ref NamePrefix, !Ref AWS::StackName] }]
      AlarmDescription: Due messages are waiting too long. Run outbox status (docs/operations.md#backlog-age).
      Namespace: !Ref MetricsNamespace
      MetricName: outbox.unpaused.age
      Dimensions: [{ Name: service, Value: !Ref RelayFunction }]
      Statistic: Maximum
      Period: !If [AlarmsHourly, 3600, !Ref AlarmPeriodSeconds]
      EvaluationPeriods: 1
      Threshold: !Ref OldestDueLimitSeconds
      ComparisonOperator: GreaterThanThreshold
      TreatMissingData: missing
      InsufficientDataActions: [!If [NotifiesOfMissingData, !Ref AlarmTopicArn, !Ref AWS::NoValue]]
      AlarmActions: [!If [HasAlarmTopic, !Ref AlarmTopicArn, !Ref AWS::NoValue]]
      OKActions: [!If [HasAlarmTopic, !Ref AlarmTopicArn, !Ref AWS::NoValue]]

  # Treating missing data as breaching would fire several periods late, and also before a new stack's first run. So the expression
  # counts a period without runs as 0, but only after a period with runs. If CloudWatch sees no run at all, the alarm keeps its
  # state: INSUFFICIENT_DATA before the first run, and ALARM after a long stop.
  # AWS advises against RUNNING_SUM in alarms, because CloudWatch fetches extra periods that change the sum. This alarm needs those
  # periods, and only tests whether the sum is 0. Keep the default sliding window, because a wall clock window has no extra periods.
  # On a slower schedule, one period without a run can be normal, so the alarm waits for three.
  RelayNotRunningAlarm:
    Type: AWS::CloudWatch::Alarm
    Properties:
      AlarmName: !Sub ["${Prefix}-relay-not-running", { Prefix: !If [HasNamePrefix, !Ref NamePrefix, !Ref AWS::StackName] }]
      AlarmDescription: No relay run has finished recently. Check the schedule (docs/operations.md#relay-not-running).
      Metrics:
        - Id: runs
          MetricStat:
            Metric:
              Namespace: !Ref MetricsNamespace
              MetricName: outbox.run.count
              Dimensions: [{ Name: service, Value: !Ref RelayFunction }]
            Period: !If [AlarmsHourly, 3600, !Ref AlarmPeriodSeconds]
            Stat: Sum
          ReturnData: false
        - Id: since_the_first
          Expression: IF(RUNNING_SUM(FILL(runs, 0)), FILL(runs, 0))
      EvaluationPeriods: !If [RunsEveryMinute, 1, 3]
      Threshold: 1
      ComparisonOperator: LessThanThreshold
      TreatMissingData: ignore
      AlarmActions: [!If [HasAlarmTopic, !Ref AlarmTopicArn, !Ref AWS::NoValue]]
      OKActions: [!If [HasAlarmTopic, !Ref AlarmTopicArn, !Ref AWS::NoValue]]

  DeadMessagesAlarm:
    Type: AWS::CloudWatch::Alarm
    Properties:
      AlarmName: !Sub ["${Prefix}-dead-messages", { Prefix: !If [HasNamePrefix, !Ref NamePrefix, !Ref AWS::StackName] }]
      AlarmDescription: Messages have died. Run outbox list --status dead (docs/operations.md#dead-messages).
      Namespace: !Ref MetricsNamespace
      MetricName: outbox.dead.messages
      Dimensions: [{ Name: service, Value: !Ref RelayFunction }]
      Statistic: Sum
      Period: 300
      EvaluationPeriods: 1
      Threshold: !Ref DeadMessagesLimit
      ComparisonOperator: GreaterThanThreshold
      TreatMissingData: notBreaching
      AlarmActions: [!If [HasAlarmTopic, !Ref AlarmTopicArn, !Ref AWS::NoValue]]
      OKActions: [!If [HasAlarmTopic, !Ref AlarmTopicArn, !Ref AWS::NoValue]]

  # DeadMessagesAlarm clears five minutes after the last death. This one stays until the messages are redriven or discarded.
  DeadWaitingAlarm:
    Type: AWS::CloudWatch::Alarm
    Properties:
      AlarmName: !Sub ["${Prefix}-dead-waiting", { Prefix: !If [HasNamePrefix, !Ref NamePrefix, !Ref AWS::StackName] }]
      AlarmDescription: Dead messages are still unsent. Run outbox status (docs/operations.md#dead-waiting).
      Namespace: !Ref MetricsNamespace
      MetricName: outbox.dead.waiting
      Dimensions: [{ Name: service, Value: !Ref RelayFunction }]
      Statistic: Maximum
      # A period must span the timer's interval, or the alarm would clear between runs.
      Period: !If [AlarmsHourly, 3600, !If [ReliesOnWakes, !Ref AlarmPeriodSeconds, 300]]
      EvaluationPeriods: 1
      Threshold: 0
      ComparisonOperator: GreaterThanThreshold
      TreatMissingData: notBreaching
      AlarmActions: [!If [HasAlarmTopic, !Ref AlarmTopicArn, !Ref AWS::NoValue]]
      OKActions: [!If [HasAlarmTopic, !Ref AlarmTopicArn, !Ref AWS::NoValue]]

  # The messages of a held group count as due, so BacklogAgeAlarm fires too. This alarm names the cause.
  HeldGroupsAlarm:
    Type: AWS::CloudWatch::Alarm
    Properties:
      AlarmName: !Sub ["${Prefix}-held-groups", { Prefix: !If [HasNamePrefix, !Ref NamePrefix, !Ref AWS::StackName] }]
      AlarmDescription: Dead messages are blocking their groups. Correct or redrive them (docs/operations.md#held-groups).
      Namespace: !Ref MetricsNamespace
      MetricName: outbox.held.groups
      Dimensions: [{ Name: service, Value: !Ref RelayFunction }]
      Statistic: Maximum
      # A period must span the timer's interval, or the alarm would clear between runs.
      Period: !If [AlarmsHourly, 3600, !If [ReliesOnWakes, !Ref AlarmPeriodSeconds, 300]]
      EvaluationPeriods: 1
      Threshold: !Ref HeldGroupsLimit
      ComparisonOperator: GreaterThanThreshold
      TreatMissingData: notBreaching
      AlarmActions: [!If [HasAlarmTopic, !Ref AlarmTopicArn, !Ref AWS::NoValue]]
      OKActions: [!If [HasAlarmTopic, !Ref AlarmTopicArn, !Ref AWS::NoValue]]

  # A circuit breaker closes by itself after a short outage, so the alarm waits until it has been open for 15 minutes.
  BreakerOpenAlarm:
    Type: AWS::CloudWatch::Alarm
    Properties:
      AlarmName: !Sub ["${Prefix}-breaker-open", { Prefix: !If [HasNamePrefix, !Ref NamePrefix, !Ref AWS::StackName] }]
      AlarmDescription: A destination has been failing for 15 minutes. Run outbox status (docs/operations.md#breaker-open).
      Namespace: !Ref MetricsNamespace
      MetricName: outbox.unpaused.breakers
      Dimensions: [{ Name: service, Value: !Ref RelayFunction }]
      Statistic: Maximum
      Period: 300
      EvaluationPeriods: 3
      Threshold: 0
      ComparisonOperator: GreaterThanThreshold
      TreatMissingData: notBreaching
      AlarmActions: [!If [HasAlarmTopic, !Ref AlarmTopicArn, !Ref AWS::NoValue]]
      OKActions: [!If [HasAlarmTopic, !Ref AlarmTopicArn, !Ref AWS::NoValue]]

  # BacklogAgeAlarm and BreakerOpenAlarm ignore paused destinations, so this alarm reports a forgotten pause.
  LongPauseAlarm:
    Type: AWS::CloudWatch::Alarm
    Properties:
      AlarmName: !Sub ["${Prefix}-long-pause", { Prefix: !If [HasNamePrefix, !Ref NamePrefix, !Ref AWS::StackName] }]
      AlarmDescription: A pause holds messages that are over an hour old. Run outbox status (docs/operations.md#long-pause).
      Namespace: !Ref MetricsNamespace
      MetricName: outbox.paused.age
      Dimensions: [{ Name: service, Value: !Ref RelayFunction }]
      Statistic: Maximum
      Period: !If [AlarmsHourly, 3600, !Ref AlarmPeriodSeconds]
      EvaluationPeriods: 1
      Threshold: 3600
      ComparisonOperator: GreaterThanThreshold
      TreatMissingData: notBreaching
      AlarmActions: [!If [HasAlarmTopic, !Ref AlarmTopicArn, !Ref AWS::NoValue]]
      OKActions: [!If [HasAlarmTopic, !Ref AlarmTopicArn, !Ref AWS::NoValue]]

  # A source that fails reports no age, and the run fails only if all sources do. Three periods outlast a failover.
  # On a slower schedule, one missed visit is already a long wait.
  SourcesUnvisitedAlarm:
    Type: AWS::CloudWatch::Alarm
    Condition: HasSources
    Properties:
      AlarmName: !Sub ["${Prefix}-sources-unvisited", { Prefix: !If [HasNamePrefix, !Ref NamePrefix, !Ref AWS::StackName] }]
      AlarmDescription: Some sources are not being served. Run outbox status (docs/operations.md#sources-unvisited).
      Namespace: !Ref MetricsNamespace
      MetricName: outbox.sources.unvisited
      Dimensions: [{ Name: service, Value: !Ref RelayFunction }]
      Statistic: Maximum
      Period: !If [AlarmsHourly, 3600, !Ref AlarmPeriodSeconds]
      EvaluationPeriods: !If [RunsEveryMinute, 3, 1]
      Threshold: 0
      ComparisonOperator: GreaterThanThreshold
      TreatMissingData: notBreaching
      AlarmActions: [!If [HasAlarmTopic, !Ref AlarmTopicArn, !Ref AWS::NoValue]]
      OKActions: [!If [HasAlarmTopic, !Ref AlarmTopicArn, !Ref AWS::NoValue]]

  # An invalid source can stay listed for days. It has its own alarm, so that it hides no outage in SourcesUnvisitedAlarm.
  SourcesInvalidAlarm:
    Type: AWS::CloudWatch::Alarm
    Condition: HasSources
    Properties:
      AlarmName: !Sub ["${Prefix}-sources-invalid", { Prefix: !If [HasNamePrefix, !Ref NamePrefix, !Ref AWS::StackName] }]
      AlarmDescription: Some sources are defined wrongly, so nothing serves them. Run outbox status (docs/operations.md#sources-invalid).
      Namespace: !Ref MetricsNamespace
      MetricName: outbox.sources.invalid
      Dimensions: [{ Name: service, Value: !Ref RelayFunction }]
      Statistic: Maximum
      Period: !If [AlarmsHourly, 3600, !Ref AlarmPeriodSeconds]
      EvaluationPeriods: !If [RunsEveryMinute, 3, 1]
      Threshold: 0
      ComparisonOperator: GreaterThanThreshold
      TreatMissingData: notBreaching
      AlarmActions: [!If [HasAlarmTopic, !Ref AlarmTopicArn, !Ref AWS::NoValue]]
      OKActions: [!If [HasAlarmTopic, !Ref AlarmTopicArn, !Ref AWS::NoValue]]

  # Uses Lambda's metric, because a run that exhausts its time or memory writes none of ours. The next run makes up for a single
  # failure, so the alarm needs failures in three of five minutes.
  RelayFailuresAlarm:
    Type: AWS::CloudWatch::Alarm
    Properties:
      AlarmName: !Sub ["${Prefix}-relay-failures", { Prefix: !If [HasNamePrefix, !Ref NamePrefix, !Ref AWS::StackName] }]
      AlarmDescription: Relay runs are failing. Check the relay's log (docs/operations.md#relay-failures).
      Namespace: AWS/Lambda
      MetricName: Errors
      Dimensions: [{ Name: FunctionName, Value: !Ref RelayFunction }]
      Statistic: Sum
      Period: 60
      EvaluationPeriods: 5
      DatapointsToAlarm: 3
      Threshold: 1
      ComparisonOperator: GreaterThanOrEqualToThreshold
      TreatMissingData: notBreaching
      AlarmActions: [!If [HasAlarmTopic, !Ref AlarmTopicArn, !Ref AWS::NoValue]]
      OKActions: [!If [HasAlarmTopic, !Ref AlarmTopicArn, !Ref AWS::NoValue]]

  # A run stops sending three seconds before its timeout, and the next run claims the rest. A run that times out counts in
  # RelayFailuresAlarm instead.
  # This alarm needs a run almost every minute. With wakes and a slow timer, slow runs show in BacklogAgeAlarm.
  RelayDurationAlarm:
    Type: AWS::CloudWatch::Alarm
    Condition: ReliesOnTimer
    Properties:
      AlarmName: !Sub ["${Prefix}-relay-duration", { Prefix: !If [HasNamePrefix, !Ref NamePrefix, !Ref AWS::StackName] }]
      AlarmDescription: Relay runs are close to their timeout. Check the database's load (docs/operations.md#relay-duration).
      Namespace: !Ref MetricsNamespace
      MetricName: outbox.run.duration
      Dimensions: [{ Name: service, Value: !Ref RelayFunction }]
      Statistic: Maximum
      Period: 60
      EvaluationPeriods: 5
      DatapointsToAlarm: 3
      Threshold: !FindInMap [Run, !Ref Linger, AlarmSeconds]
      ComparisonOperator: GreaterThanThreshold
      TreatMissingData: notBreaching
      AlarmActions: [!If [HasAlarmTopic, !Ref AlarmTopicArn, !Ref AWS::NoValue]]
      OKActions: [!If [HasAlarmTopic, !Ref AlarmTopicArn, !Ref AWS::NoValue]]

  RelayThrottlesAlarm:
    Type: AWS::CloudWatch::Alarm
    Properties:
      AlarmName: !Sub ["${Prefix}-relay-throttles", { Prefix: !If [HasNamePrefix, !Ref NamePrefix, !Ref AWS::StackName] }]
      AlarmDescription: Lambda is throttling the relay. Check the concurrency limits (docs/operations.md#relay-throttles).
      Namespace: AWS/Lambda
      MetricName: Throttles
      Dimensions: [{ Name: FunctionName, Value: !Ref RelayFunction }]
      Statistic: Sum
      Period: 60
      EvaluationPeriods: 5
      DatapointsToAlarm: 3
      Threshold: 1
      ComparisonOperator: GreaterThanOrEqualToThreshold
      TreatMissingData: notBreaching
      AlarmActions: [!If [HasAlarmTopic, !Ref AlarmTopicArn, !Ref AWS::NoValue]]
      OKActions: [!If [HasAlarmTopic, !Ref AlarmTopicArn, !Ref AWS::NoValue]]

  PurgeFailuresAlarm:
    Type: AWS::CloudWatch::Alarm
    Properties:
      AlarmName: !Sub ["${Prefix}-purge-failures", { Prefix: !If [HasNamePrefix, !Ref NamePrefix, !Ref AWS::StackName] }]
      AlarmDescription: A purge failed, so the table is growing. Check the purge's log (docs/operations.md#purge-failures).
      Namespace: AWS/Lambda
      MetricName: Errors
      Dimensions: [{ Name: FunctionName, Value: !Ref PurgeFunction }]
      Statistic: Sum
      Period: 3600
      EvaluationPeriods: 1
      Threshold: 1
      ComparisonOperator: GreaterThanOrEqualToThreshold
      TreatMissingData: notBreaching
      AlarmActions: [!If [HasAlarmTopic, !Ref AlarmTopicArn, !Ref AWS::NoValue]]
      OKActions: [!If [HasAlarmTopic, !Ref AlarmTopicArn, !Ref AWS::NoValue]]

  # Works like RelayNotRunningAlarm, with periods of an hour.
  PurgeNotRunningAlarm:
    Type: AWS::CloudWatch::Alarm
    Properties:
      AlarmName: !Sub ["${Prefix}-purge-not-running", { Prefix: !If [HasNamePrefix, !Ref NamePrefix, !Ref AWS::StackName] }]
      AlarmDescription: No purge has finished recently, so the table is growing. Check the schedule (docs/operations.md#purge-not-running).
      Metrics:
        - Id: runs
          MetricStat:
            Metric:
              Namespace: !Ref MetricsNamespace
              MetricName: outbox.run.count
              Dimensions: [{ Name: service, Value: !Ref PurgeFunction }]
            Period: 3600
            Stat: Sum
          ReturnData: false
        - Id: since_the_first
          Expression: IF(RUNNING_SUM(FILL(runs, 0)), FILL(runs, 0))
      EvaluationPeriods: !If [ExpectsRarePurges, 48, !Ref PurgeAlarmHours]
      Threshold: 1
      ComparisonOperator: LessThanThreshold
      TreatMissingData: ignore
      AlarmActions: [!If [HasAlarmTopic, !Ref AlarmTopicArn, !Ref AWS::NoValue]]
      OKActions: [!If [HasAlarmTopic, !Ref AlarmTopicArn, !Ref AWS::NoValue]]

  # Counts new messages instead of the queue's length, because each message stays for a day. The window is 30 minutes, because an
  # idle queue's metrics can reach CloudWatch 15 minutes late.
  # When SQS moves a failed wake here, it doesn't count that as a new message. So with WakeUp, the alarm reads the queue's length.
  FailureQueueAlarm:
    Type: AWS::CloudWatch::Alarm
    Properties:
      AlarmName: !Sub ["${Prefix}-failure-queue", { Prefix: !If [HasNamePrefix, !Ref NamePrefix, !Ref AWS::StackName] }]
      AlarmDescription: !If
        - WakesUp
        - A run failed or could not start. Check the failure queue and the relay's log. After the fix, invoke the relay once and purge that queue (docs/operations.md#failure-queue).
        - A run failed or could not start in the last 30 minutes. The failure queue has the reason (docs/operations.md#failure-queue).
      Namespace: AWS/SQS
      MetricName: !If [WakesUp, ApproximateNumberOfMessagesVisible, NumberOfMessagesSent]
      Dimensions: [{ Name: QueueName, Value: !GetAtt FailureQueue.QueueName }]
      Statistic: Sum
      Period: 300
      EvaluationPeriods: 6
      DatapointsToAlarm: 1
      Threshold: 0
      ComparisonOperator: GreaterThanThreshold
      TreatMissingData: notBreaching
      AlarmActions: [!If [HasAlarmTopic, !Ref AlarmTopicArn, !Ref AWS::NoValue]]
      OKActions: [!If [HasAlarmTopic, !Ref AlarmTopicArn, !Ref AWS::NoValue]]

  # Each timer run sends a test message to the wake queue, so this alarm and the next also work while no producer is active.
  WakeFailuresAlarm:
    Type: AWS::CloudWatch::Alarm
    Condition: WakesUp
    Properties:
      AlarmName: !Sub ["${Prefix}-wake-failures", { Prefix: !If [HasNamePrefix, !Ref NamePrefix, !Ref AWS::StackName] }]
      AlarmDescription: The wake queue is deleted, forbidden, throttled or unreachable, so messages wait for the timer. Search the relay's log for "could not send to the wake queue" (docs/operations.md#wake-failures).
      Namespace: !Ref MetricsNamespace
      MetricName: outbox.wake.failed
      Dimensions: [{ Name: service, Value: !Ref RelayFunction }]
      Statistic: Sum
      Period: !If [AlarmsHourly, 3600, !Ref AlarmPeriodSeconds]
      EvaluationPeriods: 1
      Threshold: 0
      ComparisonOperator: GreaterThanThreshold
      TreatMissingData: notBreaching
      AlarmActions: [!If [HasAlarmTopic, !Ref AlarmTopicArn, !Ref AWS::NoValue]]
      OKActions: [!If [HasAlarmTopic, !Ref AlarmTopicArn, !Ref AWS::NoValue]]

  # The limit is above the longest delay of a wake, 15 minutes, so that a delayed wake cannot reach it.
  WakeWaitingAlarm:
    Type: AWS::CloudWatch::Alarm
    Condition: WakesUp
    Properties:
      AlarmName: !Sub ["${Prefix}-wake-waiting", { Prefix: !If [HasNamePrefix, !Ref NamePrefix, !Ref AWS::StackName] }]
      AlarmDescription: Wakes are piling up. The relay's event source is disabled, may not read the wake queue, or cannot keep up (docs/operations.md#wake-waiting).
      Namespace: AWS/SQS
      MetricName: ApproximateAgeOfOldestMessage
      Dimensions: [{ Name: QueueName, Value: !GetAtt WakeQueue.QueueName }]
      Statistic: Maximum
      Period: 300
      EvaluationPeriods: 1
      Threshold: 1200
      ComparisonOperator: GreaterThanThreshold
      TreatMissingData: notBreaching
      AlarmActions: [!If [HasAlarmTopic, !Ref AlarmTopicArn, !Ref AWS::NoValue]]
      OKActions: [!If [HasAlarmTopic, !Ref AlarmTopicArn, !Ref AWS::NoValue]]

  # --- Dashboard ------------------------------------------------------------------------------------

  # docs/reference/metrics.md says what the metrics mean.
  OperationsDashboard:
    Type: AWS::CloudWatch::Dashboard
    Condition: HasDashboard
    Properties:
      # Dashboards belong to the account, not to a region.
      DashboardName: !Sub ["${Prefix}-outbox-${AWS::Region}", { Prefix: !If [HasNamePrefix, !Ref NamePrefix, !Ref AWS::StackName] }]
      DashboardBody: !Sub
      - |
        { "widgets": [
          { "type": "alarm", "x": 0, "y": 0, "width": 24, "height": 2, "properties": {
            "title": "Alarms",
            "alarms": [
              "${BacklogAgeAlarm.Arn}",
              "${RelayNotRunningAlarm.Arn}",
              "${DeadMessagesAlarm.Arn}",
              "${DeadWaitingAlarm.Arn}",
              "${HeldGroupsAlarm.Arn}",
              "${BreakerOpenAlarm.Arn}",
              "${LongPauseAlarm.Arn}",
              ${SourceAlarms}
              "${RelayFailuresAlarm.Arn}",
              ${TimerAlarms}
              "${RelayThrottlesAlarm.Arn}",
              ${WakeAlarms}
              "${PurgeFailuresAlarm.Arn}",
              "${PurgeNotRunningAlarm.Arn}",
              "${FailureQueueAlarm.Arn}"
            ]
          } },
          { "type": "metric", "x": 0, "y": 2, "width": 12, "height": 6, "properties": {
            "title": "Age of the oldest due message, in seconds", "region": "${AWS::Region}", "view": "timeSeries", "period": 60, "yAxis": {"left": {"min": 0}},
            "annotations": {"horizontal": [{"label": "alarm", "value": ${OldestDueLimitSeconds}}]},
            "metrics": [
              ["${MetricsNamespace}", "outbox.backlog.age", "service", "${RelayFunction}", {"stat": "Maximum", "label": "all destinations"}],
              ["${MetricsNamespace}", "outbox.unpaused.age", "service", "${RelayFunction}", {"stat": "Maximum", "label": "not paused"}],
              ["${MetricsNamespace}", "outbox.paused.age", "service", "${RelayFunction}", {"stat": "Maximum", "label": "paused"}]
            ]
          } },
          { "type": "metric", "x": 12, "y": 2, "width": 12, "height": 6, "properties": {
            "title": "Age of the oldest due message, by destination", "region": "${AWS::Region}", "view": "timeSeries", "period": 60, "yAxis": {"left": {"min": 0}},
            "metrics": [
              [{"expression": "SEARCH('{\"${MetricsNamespace}\",destination,service} MetricName=\"outbox.backlog.age\" service=\"${RelayFunction}\"', 'Maximum', 60)", "id": "ages"}]
            ]
          } },
          { "type": "metric", "x": 0, "y": 8, "width": 8, "height": 6, "properties": {
            "title": "Messages", "region": "${AWS::Region}", "view": "timeSeries", "period": 60, "yAxis": {"left": {"min": 0}},
            "metrics": [
              ["${MetricsNamespace}", "outbox.claimed.messages", "service", "${RelayFunction}", {"stat": "Sum", "label": "claimed"}],
              ["${MetricsNamespace}", "outbox.published.messages", "service", "${RelayFunction}", {"stat": "Sum", "label": "published"}]
            ]
          } },
          { "type": "metric", "x": 8, "y": 8, "width": 8, "height": 6, "properties": {
            "title": "Messages that failed", "region": "${AWS::Region}", "view": "timeSeries", "period": 60, "yAxis": {"left": {"min": 0}},
            "metrics": [
              ["${MetricsNamespace}", "outbox.retried.messages", "service", "${RelayFunction}", {"stat": "Sum", "label": "wait for another attempt"}],
              ["${MetricsNamespace}", "outbox.dead.messages", "service", "${RelayFunction}", {"stat": "Sum", "label": "dead"}],
              ["${MetricsNamespace}", "outbox.released.messages", "service", "${RelayFunction}", {"stat": "Sum", "label": "handed back unsent"}],
              ["${MetricsNamespace}", "outbox.overtaken.messages", "service", "${RelayFunction}", {"stat": "Sum", "label": "overtaken in their group"}],
              ["${MetricsNamespace}", "outbox.expired.messages", "service", "${RelayFunction}", {"stat": "Sum", "label": "expired"}],
              ["${MetricsNamespace}", "outbox.lease.lost", "service", "${RelayFunction}", {"stat": "Sum", "label": "lease lost"}]
            ]
          } },
          { "type": "metric", "x": 16, "y": 8, "width": 8, "height": 6, "properties": {
            "title": "Dead messages, held groups and open breakers", "region": "${AWS::Region}", "view": "timeSeries", "period": 60, "yAxis": {"left": {"min": 0}},
            "metrics": [
              ["${MetricsNamespace}", "outbox.dead.waiting", "service", "${RelayFunction}", {"stat": "Maximum", "label": "dead messages that wait"}],
              ["${MetricsNamespace}", "outbox.held.groups", "service", "${RelayFunction}", {"stat": "Maximum", "label": "groups held by a dead message"}],
              ["${MetricsNamespace}", "outbox.breaker.open", "service", "${RelayFunction}", {"stat": "Maximum", "label": "destinations with an open breaker"}],
              ["${MetricsNamespace}", "outbox.unpaused.breakers", "service", "${RelayFunction}", {"stat": "Maximum", "label": "of those, not paused"}]
            ]
          } },
          { "type": "metric", "x": 0, "y": 14, "width": 6, "height": 6, "properties": {
            "title": "Longest run, in seconds", "region": "${AWS::Region}", "view": "timeSeries", "period": 60, "yAxis": {"left": {"min": 0}},
            "metrics": [
              ["${MetricsNamespace}", "outbox.run.duration", "service", "${RelayFunction}", {"stat": "Maximum", "label": "relay"}],
              ["${MetricsNamespace}", "outbox.run.duration", "service", "${PurgeFunction}", {"stat": "Maximum", "label": "purge"}],
              ["${MetricsNamespace}", "outbox.run.duration", "service", "${AdminFunction}", {"stat": "Maximum", "label": "admin"}]
            ]
          } },
          { "type": "metric", "x": 6, "y": 14, "width": 9, "height": 6, "properties": {
            "title": "Runs", "region": "${AWS::Region}", "view": "timeSeries", "period": 60, "yAxis": {"left": {"min": 0}},
            "metrics": [
              ["${MetricsNamespace}", "outbox.run.count", "service", "${RelayFunction}", {"stat": "Sum", "label": "relay"}],
              ["${MetricsNamespace}", "outbox.run.failed", "service", "${RelayFunction}", {"stat": "Sum", "label": "relay, failed"}],
              ${WakeFailures}
              ${UnvisitedSources}
              ${InvalidSources}
              ["${MetricsNamespace}", "outbox.run.count", "service", "${PurgeFunction}", {"stat": "Sum", "label": "purge"}],
              ["${MetricsNamespace}", "outbox.run.failed", "service", "${PurgeFunction}", {"stat": "Sum", "label": "purge, failed"}],
              ["${MetricsNamespace}", "outbox.run.count", "service", "${AdminFunction}", {"stat": "Sum", "label": "admin"}],
              ["${MetricsNamespace}", "outbox.run.failed", "service", "${AdminFunction}", {"stat": "Sum", "label": "admin, failed"}]
            ]
          } },
          { "type": "metric", "x": 15, "y": 14, "width": 9, "height": 6, "properties": {
            "title": "Lambda's errors and throttles", "region": "${AWS::Region}", "view": "timeSeries", "period": 60, "yAxis": {"left": {"min": 0}},
            "metrics": [
              ["AWS/Lambda", "Errors", "FunctionName", "${RelayFunction}", {"stat": "Sum", "label": "relay, errors"}],
              ["AWS/Lambda", "Throttles", "FunctionName", "${RelayFunction}", {"stat": "Sum", "label": "relay, throttles"}],
              ["AWS/Lambda", "Errors", "FunctionName", "${PurgeFunction}", {"stat": "Sum", "label": "purge, errors"}],
              ["AWS/Lambda", "Throttles", "FunctionName", "${PurgeFunction}", {"stat": "Sum", "label": "purge, throttles"}],
              ["AWS/Lambda", "Errors", "FunctionName", "${AdminFunction}", {"stat": "Sum", "label": "admin, errors"}],
              ["AWS/Lambda", "Throttles", "FunctionName", "${AdminFunction}", {"stat": "Sum", "label": "admin, throttles"}]
            ]
          } },
          { "type": "metric", "x": 0, "y": 20, "width": 12, "height": 6, "properties": {
            "title": "Purged messages", "region": "${AWS::Region}", "view": "timeSeries", "period": 3600, "yAxis": {"left": {"min": 0}},
            "metrics": [
              ["${MetricsNamespace}", "outbox.purged.messages", "service", "${PurgeFunction}", {"stat": "Sum", "label": "purged"}]
            ]
          } },
          { "type": "metric", "x": 12, "y": 20, "width": 12, "height": 6, "properties": {
            "title": "Runs that failed or never started", "region": "${AWS::Region}", "view": "timeSeries", "period": 300, "yAxis": {"left": {"min": 0}},
            "metrics": [
              ["AWS/SQS", "${FailureMetric}", "QueueName", "${FailureQueue.QueueName}", {"stat": "${FailureStatistic}", "label": "failure queue"}]
            ]
          } },
          { "type": "log", "x": 0, "y": 26, "width": 24, "height": 7, "properties": {
            "title": "Last errors", "region": "${AWS::Region}", "view": "table",
            "query": "SOURCE '${RelayLogGroup}' | SOURCE '${PurgeLogGroup}' | SOURCE '${AdminLogGroup}' | fields @timestamp, message, `error.type`, error, record.status, @log | filter level = 'ERROR' or record.status in ['error', 'timeout'] | sort @timestamp desc | limit 20"
          } }
          ${WorstSources}
        ] }
      - TimerAlarms: !If [ReliesOnTimer, !Sub '"${RelayDurationAlarm.Arn}",', ""]
        WakeAlarms: !If [WakesUp, !Sub '"${WakeFailuresAlarm.Arn}", "${WakeWaitingAlarm.Arn}",', ""]
        WakeFailures: !If
          - WakesUp
          - !Sub '["${MetricsNamespace}", "outbox.wake.failed", "service", "${RelayFunction}", {"stat": "Sum", "label": "wakes not sent"}],'
          - ""
        SourceAlarms: !If [HasSources, !Sub '"${SourcesUnvisitedAlarm.Arn}", "${SourcesInvalidAlarm.Arn}",', ""]
        UnvisitedSources: !If
          - HasSources
          - !Sub '["${MetricsNamespace}", "outbox.sources.unvisited", "service", "${RelayFunction}", {"stat": "Maximum", "label": "sources not visited"}],'
          - ""
        InvalidSources: !If
          - HasSources
          - !Sub '["${MetricsNamespace}", "outbox.sources.invalid", "service", "${RelayFunction}", {"stat": "Maximum", "label": "sources defined wrongly"}],'
          - ""
        WorstSources: !If
          - HasSources
          - !Sub |
            , { "type": "log", "x": 0, "y": 33, "width": 24, "height": 7, "properties": {
              "title": "Sources that need attention", "region": "${AWS::Region}", "view": "table",
              "query": "SOURCE '${RelayLogGroup}' | filter message = 'source needs attention' | stats max(@timestamp) as seen, latest(value) as amount by `outbox.source`, cause | sort seen desc | limit 70"
            } }
          - ""
        FailureMetric: !If [WakesUp, ApproximateNumberOfMessagesVisible, NumberOfMessagesSent]
        FailureStatistic: !If [WakesUp, Maximum, Sum]

Outputs:
  SecurityGroup:
    Condition: MakesSecurityGroup
    Description: The functions' security group. Allow it in the database's security group.
    Value: !GetAtt SecurityGroup.GroupId
  RelayFunction:
    Description: Name of the relay function.
    Value: !Ref RelayFunction
  PurgeFunction:
    Description: Name of the purge function.
    Value: !Ref PurgeFunction
  AdminFunction:
    Description: Name of the admin function, for `aws lambda invoke`.
    Value: !Ref AdminFunction
  AdminFunctionArn:
    Description: For `outbox --via`. Allow operators lambda:InvokeFunction on it.
    Value: !GetAtt AdminFunction.Arn
  AdminReadOnlyArn:
    Condition: HasReaders
    Description: For `outbox --via`. Allow operators who may only read lambda:InvokeFunction on it.
    Value: !Ref AdminReadOnlyAlias
  FailureQueue:
    Description: URL of the queue that records failed runs.
    Value: !Ref FailureQueue
  WakeQueueUrl:
    Condition: WakesUp
    Description: Producers send a message here after they commit.
    Value: !Ref WakeQueue
  WakeQueueArn:
    Condition: WakesUp
    Description: Allow producers sqs:SendMessage on this queue.
    Value: !GetAtt WakeQueue.Arn
