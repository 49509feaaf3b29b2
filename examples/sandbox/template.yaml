# For a trial only: nothing here has a backup. README.md has the price and the commands.
AWSTemplateFormatVersion: "2010-09-09"
Description: A small Postgres and one destination of each kind, to try the outbox relay.

Parameters:
  MyAddress:
    Type: String
    Description: Your public IPv4 address. The database admits no other address from the internet.
    AllowedPattern: '^(\d{1,3}\.){3}\d{1,3}$'
    ConstraintDescription: must be one IPv4 address, such as 203.0.113.7

Resources:
  # --- Network --------------------------------------------------------------------------------------

  # It has no NAT gateway, so the deploy command adds endpoints. Those need both DNS settings.
  Vpc:
    Type: AWS::EC2::VPC
    Properties:
      CidrBlock: 10.0.0.0/16
      EnableDnsSupport: true
      EnableDnsHostnames: true

  # RDS asks for two zones, even for one instance.
  FirstSubnet:
    Type: AWS::EC2::Subnet
    Properties:
      VpcId: !Ref Vpc
      CidrBlock: 10.0.0.0/24
      AvailabilityZone: !Select [0, !GetAZs ""]

  SecondSubnet:
    Type: AWS::EC2::Subnet
    Properties:
      VpcId: !Ref Vpc
      CidrBlock: 10.0.1.0/24
      AvailabilityZone: !Select [1, !GetAZs ""]

  Gateway:
    Type: AWS::EC2::InternetGateway

  GatewayAttachment:
    Type: AWS::EC2::VPCGatewayAttachment
    Properties:
      VpcId: !Ref Vpc
      InternetGatewayId: !Ref Gateway

  Routes:
    Type: AWS::EC2::RouteTable
    Properties:
      VpcId: !Ref Vpc

  RouteToInternet:
    Type: AWS::EC2::Route
    DependsOn: GatewayAttachment
    Properties:
      RouteTableId: !Ref Routes
      DestinationCidrBlock: 0.0.0.0/0
      GatewayId: !Ref Gateway

  FirstSubnetRoutes:
    Type: AWS::EC2::SubnetRouteTableAssociation
    Properties:
      SubnetId: !Ref FirstSubnet
      RouteTableId: !Ref Routes

  SecondSubnetRoutes:
    Type: AWS::EC2::SubnetRouteTableAssociation
    Properties:
      SubnetId: !Ref SecondSubnet
      RouteTableId: !Ref Routes

  # --- Database -------------------------------------------------------------------------------------

  DatabaseGroup:
    Type: AWS::EC2::SecurityGroup
    Properties:
      GroupDescription: The database of the outbox sandbox.
      VpcId: !Ref Vpc
      SecurityGroupIngress:
        - Description: Your machine
          IpProtocol: tcp
          FromPort: 5432
          ToPort: 5432
          CidrIp: !Sub "${MyAddress}/32"

  DatabaseSubnets:
    Type: AWS::RDS::DBSubnetGroup
    Properties:
      DBSubnetGroupDescription: The subnets of the outbox sandbox.
      SubnetIds: [!Ref FirstSubnet, !Ref SecondSubnet]

  Database:
    Type: AWS::RDS::DBInstance
    # checkov:skip=CKV_AWS_17: You enqueue from your own machine. The security group admits only its address.
    # checkov:skip=CKV_AWS_118: Enhanced monitoring would leave a log group behind.
    # checkov:skip=CKV_AWS_157: A standby would double the price of a trial.
    # By default, CloudFormation would leave a snapshot, which costs money.
    DeletionPolicy: Delete
    UpdateReplacePolicy: Delete
    # A public address needs the gateway, and must be released before the gateway can go.
    DependsOn: RouteToInternet
    Properties:
      DBInstanceIdentifier: !Ref AWS::StackName
      DBInstanceClass: db.t4g.micro
      Engine: postgres
      EngineVersion: "18"
      StorageType: gp3
      AllocatedStorage: "20"
      StorageEncrypted: true
      BackupRetentionPeriod: 0
      DeleteAutomatedBackups: true
      PubliclyAccessible: true
      DBSubnetGroupName: !Ref DatabaseSubnets
      VPCSecurityGroups: [!GetAtt DatabaseGroup.GroupId]
      MasterUsername: postgres
      # The deploy command needs these three. RDS deletes the password's secret with the instance.
      DBName: shop
      ManageMasterUserPassword: true
      EnableIAMDatabaseAuthentication: true

  # --- The key of the bus and the bucket ------------------------------------------------------------

  Key:
    Type: AWS::KMS::Key
    DeletionPolicy: Delete
    UpdateReplacePolicy: Delete
    Properties:
      Description: Encrypts the bus and the bucket of the outbox sandbox.
      EnableKeyRotation: true
      # The shortest wait that KMS allows. A key costs nothing while it waits for its deletion.
      PendingWindowInDays: 7
      KeyPolicy:
        Version: "2012-10-17"
        Statement:
          - Sid: LeaveAccessToIam
            Effect: Allow
            Principal: { AWS: !Sub "arn:${AWS::Partition}:iam::${AWS::AccountId}:root" }
            Action: kms:*
            Resource: "*"
          - Sid: LetEventBridgeCheckTheKey
            Effect: Allow
            Principal: { Service: events.amazonaws.com }
            Action: kms:DescribeKey
            Resource: "*"
          - Sid: LetTheBusEncrypt
            Effect: Allow
            Principal: { Service: events.amazonaws.com }
            Action: [kms:GenerateDataKey, kms:Decrypt]
            Resource: "*"
            Condition:
              StringEquals:
                # Built from the name, because !GetAtt would be a circular dependency.
                kms:EncryptionContext:aws:events:event-bus:arn: !Sub "arn:${AWS::Partition}:events:${AWS::Region}:${AWS::AccountId}:event-bus/${AWS::StackName}"

  # --- The destination "queue" ----------------------------------------------------------------------

  FifoQueue:
    Type: AWS::SQS::Queue
    # checkov:skip=CKV_AWS_27: SQS encrypts it with its own key.
    DeletionPolicy: Delete
    UpdateReplacePolicy: Delete
    Properties:
      FifoQueue: true
      MessageRetentionPeriod: 1209600 # A failing message holds its group only for this long.
      SqsManagedSseEnabled: true

  # --- The destination "topic" ----------------------------------------------------------------------

  Topic:
    Type: AWS::SNS::Topic
    Properties:
      KmsMasterKeyId: alias/aws/sns

  TopicSubscription:
    Type: AWS::SNS::Subscription
    Properties:
      TopicArn: !Ref Topic
      Protocol: sqs
      Endpoint: !GetAtt TopicQueue.Arn
      RawMessageDelivery: true

  TopicQueue:
    Type: AWS::SQS::Queue
    # checkov:skip=CKV_AWS_27: SQS encrypts it with its own key.
    DeletionPolicy: Delete
    UpdateReplacePolicy: Delete
    Properties:
      SqsManagedSseEnabled: true

  TopicQueuePolicy:
    Type: AWS::SQS::QueuePolicy
    Properties:
      Queues: [!Ref TopicQueue]
      PolicyDocument:
        Version: "2012-10-17"
        Statement:
          - Effect: Allow
            Principal: { Service: sns.amazonaws.com }
            Action: sqs:SendMessage
            Resource: !GetAtt TopicQueue.Arn
            Condition:
              ArnEquals: { "aws:SourceArn": !Ref Topic }

  # --- The destination "bus" ------------------------------------------------------------------------

  Bus:
    Type: AWS::Events::EventBus
    Properties:
      Name: !Ref AWS::StackName
      KmsKeyIdentifier: !GetAtt Key.Arn

  BusRule:
    Type: AWS::Events::Rule
    Properties:
      EventBusName: !Ref Bus
      # An event's source is the name of its destination.
      EventPattern: { source: [bus] }
      Targets:
        - Id: queue
          Arn: !GetAtt BusQueue.Arn

  BusQueue:
    Type: AWS::SQS::Queue
    # checkov:skip=CKV_AWS_27: SQS encrypts it with its own key.
    DeletionPolicy: Delete
    UpdateReplacePolicy: Delete
    Properties:
      SqsManagedSseEnabled: true

  BusQueuePolicy:
    Type: AWS::SQS::QueuePolicy
    Properties:
      Queues: [!Ref BusQueue]
      PolicyDocument:
        Version: "2012-10-17"
        Statement:
          - Effect: Allow
            Principal: { Service: events.amazonaws.com }
            Action: sqs:SendMessage
            Resource: !GetAtt BusQueue.Arn
            Condition:
              ArnEquals: { "aws:SourceArn": !GetAtt BusRule.Arn }

  # --- The destination "large", and the archive -----------------------------------------------------

  # CloudFormation deletes only an empty bucket. Without versions, aws s3 rm can empty it.
  Bucket:
    Type: AWS::S3::Bucket
    # checkov:skip=CKV_AWS_18: Access logs would need a second bucket, which could be left behind.
    # checkov:skip=CKV_AWS_21: Old versions would keep the stack from being deleted.
    DeletionPolicy: Delete
    UpdateReplacePolicy: Delete
    Properties:
      BucketEncryption:
        ServerSideEncryptionConfiguration:
          - BucketKeyEnabled: true
            ServerSideEncryptionByDefault: { SSEAlgorithm: "aws:kms", KMSMasterKeyID: !GetAtt Key.Arn }
      LifecycleConfiguration:
        Rules: [{ Status: Enabled, ExpirationInDays: 60 }]
      PublicAccessBlockConfiguration:
        BlockPublicAcls: true
        BlockPublicPolicy: true
        IgnorePublicAcls: true
        RestrictPublicBuckets: true

  LargeQueue:
    Type: AWS::SQS::Queue
    # checkov:skip=CKV_AWS_27: SQS encrypts it with its own key.
    DeletionPolicy: Delete
    UpdateReplacePolicy: Delete
    Properties:
      SqsManagedSseEnabled: true

  # --- Alarms, which go to a queue so that no mail needs confirming ---------------------------------

  AlarmTopic:
    # checkov:skip=CKV_AWS_26: CloudWatch can't use AWS's key for SNS. With another key, outbox verify fails until an alarm has rung.
    Type: AWS::SNS::Topic

  AlarmSubscription:
    Type: AWS::SNS::Subscription
    Properties:
      TopicArn: !Ref AlarmTopic
      Protocol: sqs
      Endpoint: !GetAtt AlarmQueue.Arn
      RawMessageDelivery: true

  AlarmQueue:
    Type: AWS::SQS::Queue
    # checkov:skip=CKV_AWS_27: SQS encrypts it with its own key.
    DeletionPolicy: Delete
    UpdateReplacePolicy: Delete
    Properties:
      SqsManagedSseEnabled: true

  AlarmQueuePolicy:
    Type: AWS::SQS::QueuePolicy
    Properties:
      Queues: [!Ref AlarmQueue]
      PolicyDocument:
        Version: "2012-10-17"
        Statement:
          - Effect: Allow
            Principal: { Service: sns.amazonaws.com }
            Action: sqs:SendMessage
            Resource: !GetAtt AlarmQueue.Arn
            Condition:
              ArnEquals: { "aws:SourceArn": !Ref AlarmTopic }

Outputs:
  DeployParameters:
    Description: For the deploy command's --parameter-overrides.
    # With a claim_check_above of 0, even a small body goes through S3. An archive would give the purge more memory than some new accounts allow.
    Value: !Sub >-
      Destinations='{"queue": "${FifoQueue.Arn}", "topic": "${Topic}", "bus": "${Bus.Arn}",
      "large": {"target": "${LargeQueue.Arn}", "claim_check": "s3://${Bucket}/bodies", "claim_check_above": 0}}'
      ClaimCheckLocation=s3://${Bucket}/bodies ClaimCheckKmsKeyArn=${Key.Arn}
      ArchiveLocation=s3://${Bucket}/archive ArchiveKmsKeyArn=${Key.Arn} PurgeMemorySize=128
      AlarmTopicArn=${AlarmTopic}
  FifoQueue:
    Description: The URL of the destination queue.
    Value: !Ref FifoQueue
  TopicQueue:
    Description: The URL of the queue that receives from the topic.
    Value: !Ref TopicQueue
  BusQueue:
    Description: The URL of the queue that receives from the bus.
    Value: !Ref BusQueue
  LargeQueue:
    Description: The URL of the queue that receives pointers to the bucket.
    Value: !Ref LargeQueue
  AlarmQueue:
    Description: The URL of the queue that receives the alarms.
    Value: !Ref AlarmQueue
  Bucket:
    Description: The bucket for large bodies and the archive. Empty it before you delete the stack.
    Value: !Ref Bucket
