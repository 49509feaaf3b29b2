# The consumer, its queue and its dead-letter queue in an account of yours: sam build && sam deploy --guided, here.
#
# The queue is one of the relay's destinations: give its URL to the relay (the output QueueUrl) and its ARN to QueueArns of
# infra/template.yaml. Or name the topic that the relay sends to, TopicArn, and the queue is subscribed to it. For a FIFO queue
# add FifoQueue: true and a QueueName that ends with .fifo to both queues, and set BatchSize to 1. Otherwise a bad message
# takes its group's next messages to the dead-letter queue (docs/guides/consumers.md#set-up). The function needs no change.
AWSTemplateFormatVersion: "2010-09-09"
Transform: AWS::Serverless-2016-10-31
Description: An idempotent consumer of the outbox - an SQS queue with a dead-letter queue, and a function on it.

Parameters:
  SubnetIds:
    Type: List<AWS::EC2::Subnet::Id>
    Description: Where the function runs, with a way to the database.
  SecurityGroupIds:
    Type: List<AWS::EC2::SecurityGroup::Id>
    Description: The function's security groups; the database's must let them in.
  DatabaseHost:
    Type: String
    MinLength: 1
    Description: Host of the consumer's database, where its inbox is beside its own tables, or of a proxy before it.
  DatabaseName:
    Type: String
    MinLength: 1
    Description: Name of the database.
  DatabaseUser:
    Type: String
    Default: consumer_login
    Description: Role that signs in by IAM. It is a member of outbox_consumer and rds_iam, has USAGE on the outbox's schema, and may write the consumer's tables.
  DatabaseResourceId:
    Type: String
    AllowedPattern: "^(db|cluster|prx)-[A-Za-z0-9]+(,(db|cluster|prx)-[A-Za-z0-9]+){0,3}$"
    ConstraintDescription: such as db-ABCDEFGHIJKL01234, cluster-ABCDEFGHIJKL01234 or prx-0123456789abcdef0
    Description: Resource id of the instance, the cluster or the proxy. Before a blue/green switch, add the new database's id. Separate up to four with commas.
  TopicArn:
    Type: String
    Default: ""
    Description: Topic of the relay's that the queue is subscribed to; empty if the relay sends to the queue itself.
  MaxConcurrency:
    Type: Number
    Default: 10
    MinValue: 2
    MaxValue: 1000
    Description: Most invocations at once, each with a connection to the database.
  AlarmTopicArn:
    Type: String
    Default: ""
    Description: Topic that learns of messages in the dead-letter queue; empty for none.

Conditions:
  # CloudFormation has no loop, and Join takes only a fixed separator. So each id in DatabaseResourceId is picked by its place.
  HasSecondId: !Not [!Equals [!Select [1, !Split [",", !Join ["", [!Ref DatabaseResourceId, ",,,"]]]], ""]]
  HasThirdId: !Not [!Equals [!Select [2, !Split [",", !Join ["", [!Ref DatabaseResourceId, ",,,"]]]], ""]]
  HasFourthId: !Not [!Equals [!Select [3, !Split [",", !Join ["", [!Ref DatabaseResourceId, ",,,"]]]], ""]]
  HasTopic: !Not [!Equals [!Ref TopicArn, ""]]
  HasAlarmTopic: !Not [!Equals [!Ref AlarmTopicArn, ""]]

Resources:
  ConsumerFunction:
    Type: AWS::Serverless::Function
    # checkov:skip=CKV_AWS_115: The mapping bounds the concurrency (ScalingConfig).
    # checkov:skip=CKV_AWS_116: What fails goes to the queue's dead-letter queue; nobody invokes it asynchronously.
    # checkov:skip=CKV_AWS_173: Nothing in the environment is a secret.
    Metadata:
      BuildMethod: rust-cargolambda
    Properties:
      Description: Takes each message of the outbox once.
      CodeUri: .
      Role: !GetAtt ConsumerRole.Arn
      Handler: bootstrap
      Runtime: provided.al2023
      Architectures: [arm64]
      MemorySize: 256
      # A batch needs far less. The queue's visibility timeout is six times this.
      Timeout: 30
      VpcConfig:
        SubnetIds: !Ref SubnetIds
        SecurityGroupIds: !Ref SecurityGroupIds
      LoggingConfig:
        LogGroup: !Ref ConsumerLogGroup
        LogFormat: JSON
        ApplicationLogLevel: INFO
      Environment:
        Variables:
          OUTBOX_DATABASE_HOST: !Ref DatabaseHost
          OUTBOX_DATABASE_NAME: !Ref DatabaseName
          OUTBOX_DATABASE_USER: !Ref DatabaseUser
          OUTBOX_DATABASE_AUTH: iam
      Events:
        Queue:
          Type: SQS
          Properties:
            Queue: !GetAtt Queue.Arn
            # More than ten need a batching window, which a FIFO queue has not.
            BatchSize: 10
            # Without it Lambda takes every answer for a success, and deletes what failed.
            FunctionResponseTypes: [ReportBatchItemFailures]
            ScalingConfig:
              MaximumConcurrency: !Ref MaxConcurrency

  ConsumerLogGroup:
    Type: AWS::Logs::LogGroup
    # checkov:skip=CKV_AWS_158: No payload is logged; CloudWatch encrypts with a key of its own.
    # checkov:skip=CKV_AWS_338: A month is enough to look into what failed.
    DeletionPolicy: Delete
    UpdateReplacePolicy: Delete
    Properties:
      RetentionInDays: 30

  ConsumerRole:
    Type: AWS::IAM::Role
    # checkov:skip=CKV_AWS_111: AWS forces the asterisk on what attaches to subnets; the function itself may not use it.
    Properties:
      AssumeRolePolicyDocument:
        Version: "2012-10-17"
        Statement:
          - Effect: Allow
            Principal: { Service: lambda.amazonaws.com }
            Action: sts:AssumeRole
      Policies:
        - PolicyName: consumer
          PolicyDocument:
            Version: "2012-10-17"
            Statement:
              - Sid: WriteOwnLogs
                Effect: Allow
                Action: [logs:CreateLogStream, logs:PutLogEvents]
                Resource: !GetAtt ConsumerLogGroup.Arn
              - Sid: SignIn
                Effect: Allow
                Action: rds-db:connect
                Resource:
                  - !Sub
                    - "arn:${AWS::Partition}:rds-db:${AWS::Region}:${AWS::AccountId}:dbuser:${Id}/${DatabaseUser}"
                    - Id: !Select [0, !Split [",", !Join ["", [!Ref DatabaseResourceId, ",,,"]]]]
                  - !If
                    - HasSecondId
                    - !Sub
                      - "arn:${AWS::Partition}:rds-db:${AWS::Region}:${AWS::AccountId}:dbuser:${Id}/${DatabaseUser}"
                      - Id: !Select [1, !Split [",", !Join ["", [!Ref DatabaseResourceId, ",,,"]]]]
                    - !Ref AWS::NoValue
                  - !If
                    - HasThirdId
                    - !Sub
                      - "arn:${AWS::Partition}:rds-db:${AWS::Region}:${AWS::AccountId}:dbuser:${Id}/${DatabaseUser}"
                      - Id: !Select [2, !Split [",", !Join ["", [!Ref DatabaseResourceId, ",,,"]]]]
                    - !Ref AWS::NoValue
                  - !If
                    - HasFourthId
                    - !Sub
                      - "arn:${AWS::Partition}:rds-db:${AWS::Region}:${AWS::AccountId}:dbuser:${Id}/${DatabaseUser}"
                      - Id: !Select [3, !Split [",", !Join ["", [!Ref DatabaseResourceId, ",,,"]]]]
                    - !Ref AWS::NoValue
              # The event source mapping receives and deletes as this role.
              - Sid: ReceiveFromQueue
                Effect: Allow
                Action: [sqs:ReceiveMessage, sqs:DeleteMessage, sqs:GetQueueAttributes]
                Resource: !GetAtt Queue.Arn
              # Lambda attaches the function to the subnets as this role, and AWS knows no narrower resource for it.
              - Sid: AttachToSubnets
                Effect: Allow
                Action:
                  - ec2:CreateNetworkInterface
                  - ec2:DeleteNetworkInterface
                  - ec2:DescribeNetworkInterfaces
                  - ec2:DescribeSubnets
                  - ec2:AssignPrivateIpAddresses
                  - ec2:UnassignPrivateIpAddresses
                Resource: "*"
              # So the function's own code may not.
              - Sid: LeaveSubnetsToLambda
                Effect: Deny
                Action:
                  - ec2:CreateNetworkInterface
                  - ec2:DeleteNetworkInterface
                  - ec2:DescribeNetworkInterfaces
                  - ec2:DescribeSubnets
                  - ec2:AssignPrivateIpAddresses
                  - ec2:UnassignPrivateIpAddresses
                Resource: "*"
                Condition:
                  ArnEquals:
                    lambda:SourceFunctionArn: !Sub "arn:${AWS::Partition}:lambda:${AWS::Region}:${AWS::AccountId}:function:*"

  Queue:
    Type: AWS::SQS::Queue
    # checkov:skip=CKV_AWS_27: It is, with the key of SQS (SqsManagedSseEnabled).
    DeletionPolicy: Delete
    UpdateReplacePolicy: Delete
    Properties:
      # Six times the function's timeout, as AWS advises: a throttled batch is tried again within it. It is also how long a failed
      # message waits for its next try.
      VisibilityTimeout: 180
      MessageRetentionPeriod: 1209600
      SqsManagedSseEnabled: true
      RedrivePolicy:
        deadLetterTargetArn: !GetAtt DeadLetterQueue.Arn
        # A database that is away costs tries, too: five of them are a quarter of an hour.
        maxReceiveCount: 5

  # A message's age counts from when it was first sent, in both queues: keep it no shorter here. On FIFO it counts anew.
  DeadLetterQueue:
    Type: AWS::SQS::Queue
    # checkov:skip=CKV_AWS_27: It is, with the key of SQS (SqsManagedSseEnabled).
    DeletionPolicy: Retain
    UpdateReplacePolicy: Retain
    Properties:
      MessageRetentionPeriod: 1209600
      SqsManagedSseEnabled: true

  # With raw delivery the message is in the queue as the relay would send it there.
  Subscription:
    Type: AWS::SNS::Subscription
    Condition: HasTopic
    Properties:
      TopicArn: !Ref TopicArn
      Protocol: sqs
      Endpoint: !GetAtt Queue.Arn
      RawMessageDelivery: true

  # Who may send is for the roles to say, but for the topic, which has none: SNS drops what it may not deliver, and tells nobody.
  # Nobody may without TLS.
  QueuePolicy:
    Type: AWS::SQS::QueuePolicy
    Properties:
      Queues: [!Ref Queue, !Ref DeadLetterQueue]
      PolicyDocument:
        Version: "2012-10-17"
        Statement:
          - Sid: RefuseWithoutTls
            Effect: Deny
            Principal: "*"
            Action: sqs:*
            Resource: [!GetAtt Queue.Arn, !GetAtt DeadLetterQueue.Arn]
            Condition:
              Bool:
                aws:SecureTransport: "false"
          - !If
            - HasTopic
            - Sid: AllowTopic
              Effect: Allow
              Principal: { Service: sns.amazonaws.com }
              Action: sqs:SendMessage
              Resource: !GetAtt Queue.Arn
              Condition:
                ArnEquals:
                  aws:SourceArn: !Ref TopicArn
            - !Ref AWS::NoValue

  DeadLetterAlarm:
    Type: AWS::CloudWatch::Alarm
    Properties:
      AlarmDescription: Messages could not be consumed (docs/guides/consumers.md#the-dead-letter-queue).
      Namespace: AWS/SQS
      MetricName: ApproximateNumberOfMessagesVisible
      Dimensions: [{ Name: QueueName, Value: !GetAtt DeadLetterQueue.QueueName }]
      Statistic: Maximum
      Period: 60
      EvaluationPeriods: 1
      Threshold: 0
      ComparisonOperator: GreaterThanThreshold
      TreatMissingData: notBreaching
      AlarmActions: [!If [HasAlarmTopic, !Ref AlarmTopicArn, !Ref AWS::NoValue]]

Outputs:
  QueueUrl:
    Description: A target for the relay's OUTBOX_DESTINATIONS.
    Value: !Ref Queue
  QueueArn:
    Description: For the relay's QueueArns.
    Value: !GetAtt Queue.Arn
  DeadLetterQueueUrl:
    Description: Where messages are that could not be consumed.
    Value: !Ref DeadLetterQueue
