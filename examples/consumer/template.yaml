# src/main.rs as a Lambda function on a queue. Deploy queue.yaml first. Then, in this folder: sam build && sam deploy --guided
AWSTemplateFormatVersion: "2010-09-09"
Transform: AWS::Serverless-2016-10-31
Description: A consumer of the outbox in Rust, as a function on a queue.

Parameters:
  QueueArn:
    Type: String
    AllowedPattern: '^arn:[a-z-]+:sqs:[a-z0-9-]+:[0-9]{12}:[A-Za-z0-9_-]+(\.fifo)?$'
    ConstraintDescription: must be the ARN of a queue
    Description: The queue to read, such as the output QueueArn of queue.yaml. Its visibility timeout should be 180 seconds.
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
    MinLength: 1
    Description: Role that signs in by IAM. Give each consumer on a server its own. It is a member of outbox_consumer and rds_iam, has USAGE on the outbox's schema, and may write the consumer's tables.
  DatabaseResourceId:
    Type: String
    AllowedPattern: "^(db|cluster|prx)-[A-Za-z0-9]+(,(db|cluster|prx)-[A-Za-z0-9]+){0,3}$"
    ConstraintDescription: such as db-ABCDEFGHIJKL01234, cluster-ABCDEFGHIJKL01234 or prx-0123456789abcdef0
    Description: Resource id of the instance, the cluster or the proxy. Before a blue/green switch, add the new database's id. Separate up to four with commas.
  MaxConcurrency:
    Type: Number
    Default: 10
    MinValue: 2
    MaxValue: 1000
    Description: Most invocations at once, each with a connection to the database.

Conditions:
  # CloudFormation has no loop, and Join takes only a fixed separator. So each id in DatabaseResourceId is picked by its place.
  HasSecondId: !Not [!Equals [!Select [1, !Split [",", !Join ["", [!Ref DatabaseResourceId, ",,,"]]]], ""]]
  HasThirdId: !Not [!Equals [!Select [2, !Split [",", !Join ["", [!Ref DatabaseResourceId, ",,,"]]]], ""]]
  HasFourthId: !Not [!Equals [!Select [3, !Split [",", !Join ["", [!Ref DatabaseResourceId, ",,,"]]]], ""]]

Resources:
  ConsumerFunction:
    Type: AWS::Serverless::Function
    # checkov:skip=CKV_AWS_115: The mapping bounds the concurrency (ScalingConfig).
    # checkov:skip=CKV_AWS_116: The queue keeps what fails, and nothing invokes the function asynchronously.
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
      # A message needs far less. The queue's visibility timeout is six times this.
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
            Queue: !Ref QueueArn
            # In a larger batch, a bad or slow message uses up the deliveries of others.
            BatchSize: 1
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
                Resource: !Ref QueueArn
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

  # This creates nothing. In a stack of 0.12.0, Queue is the consumer's queue, and an update to this template would delete it with its
  # messages. CloudFormation refuses to change a resource's type, so that update fails instead. Deploy under a new stack name.
  Queue:
    Type: AWS::CloudFormation::WaitConditionHandle
    DeletionPolicy: Retain
    UpdateReplacePolicy: Retain
