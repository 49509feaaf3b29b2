# consumer.py as a Lambda function, with its queue, its dead-letter queue and an alarm. In this folder: ./build && sam deploy --guided
AWSTemplateFormatVersion: "2010-09-09"
Transform: AWS::Serverless-2016-10-31
Description: A consumer of the outbox in Python, with its queue, dead-letter queue and alarm.

Parameters:
  DatabaseUrlSecretArn:
    Type: String
    AllowedPattern: "^arn:[a-z-]+:secretsmanager:.+$"
    Description: The whole ARN of a secret whose text is the URL of the consumer's database. It must use the default key of Secrets Manager.
  AlarmTopicArn:
    Type: String
    AllowedPattern: "^arn:[a-z-]+:sns:.+$"
    Description: A topic that reaches a person. `outbox verify` prints the relay's.
  Fifo:
    Type: String
    Default: "false"
    AllowedValues: ["true", "false"]
    Description: Whether the queue keeps each message group in order. A change replaces the queue.
  SubnetIds:
    Type: CommaDelimitedList
    Default: ""
    Description: Subnets that reach the database, and Secrets Manager through a NAT gateway or a VPC endpoint. Leave it empty for a public database.
  SecurityGroupIds:
    Type: CommaDelimitedList
    Default: ""
    Description: With subnets, the function's security groups. The database's must let them in.
  MaxConcurrency:
    Type: Number
    Default: 10
    MinValue: 2
    MaxValue: 1000
    Description: The most invocations at once. Each has a connection to the database.

Conditions:
  IsFifo: !Equals [!Ref Fifo, "true"]
  HasSubnets: !Not [!Equals [!Join ["", !Ref SubnetIds], ""]]

Resources:
  Function:
    Type: AWS::Serverless::Function
    # checkov:skip=CKV_AWS_115: The trigger limits the concurrency.
    # checkov:skip=CKV_AWS_116: The queue keeps what fails, and nothing invokes the function asynchronously.
    # checkov:skip=CKV_AWS_173: Nothing in the environment is a secret.
    Properties:
      CodeUri: package
      Handler: main.handler
      Runtime: python3.15
      Architectures: [arm64]
      MemorySize: 256
      Timeout: 30
      Role: !GetAtt Role.Arn
      VpcConfig: !If [HasSubnets, { SubnetIds: !Ref SubnetIds, SecurityGroupIds: !Ref SecurityGroupIds }, !Ref AWS::NoValue]
      LoggingConfig: { LogGroup: !Ref LogGroup, LogFormat: JSON, ApplicationLogLevel: INFO }
      Environment:
        Variables:
          DATABASE_URL_SECRET_ARN: !Ref DatabaseUrlSecretArn
      Events:
        Queue:
          Type: SQS
          Properties:
            Queue: !GetAtt Queue.Arn
            # In a larger batch, a bad or slow message can take others with it to the dead-letter queue.
            BatchSize: 1
            FunctionResponseTypes: [ReportBatchItemFailures]
            ScalingConfig: { MaximumConcurrency: !Ref MaxConcurrency }

  LogGroup:
    Type: AWS::Logs::LogGroup
    # checkov:skip=CKV_AWS_158: No payload is logged, and CloudWatch encrypts with its own key.
    # checkov:skip=CKV_AWS_338: A month is enough to look into a failure.
    DeletionPolicy: Delete
    UpdateReplacePolicy: Delete
    Properties:
      RetentionInDays: 30

  Role:
    Type: AWS::IAM::Role
    # checkov:skip=CKV_AWS_111: AWS has no narrower resource for attaching to subnets, and the function's own code is denied it.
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
                Resource: !GetAtt LogGroup.Arn
              - Sid: ReadDatabaseUrl
                Effect: Allow
                Action: secretsmanager:GetSecretValue
                Resource: !Ref DatabaseUrlSecretArn
              - Sid: ReceiveFromQueue
                Effect: Allow
                Action: [sqs:ReceiveMessage, sqs:DeleteMessage, sqs:GetQueueAttributes]
                Resource: !GetAtt Queue.Arn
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
    # checkov:skip=CKV_AWS_27: It is encrypted with the key of SQS.
    DeletionPolicy: Delete
    UpdateReplacePolicy: Retain # The old queue may still have messages.
    Properties:
      FifoQueue: !If [IsFifo, true, !Ref AWS::NoValue]
      VisibilityTimeout: 180 # Six times the function's timeout. A failed message waits this long for its next try.
      MessageRetentionPeriod: 1209600
      SqsManagedSseEnabled: true
      RedrivePolicy:
        deadLetterTargetArn: !GetAtt DeadLetterQueue.Arn
        maxReceiveCount: 5

  DeadLetterQueue:
    Type: AWS::SQS::Queue
    # checkov:skip=CKV_AWS_27: It is encrypted with the key of SQS.
    DeletionPolicy: Retain
    UpdateReplacePolicy: Retain
    Properties:
      FifoQueue: !If [IsFifo, true, !Ref AWS::NoValue]
      MessageRetentionPeriod: 1209600
      SqsManagedSseEnabled: true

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
      AlarmActions: [!Ref AlarmTopicArn]

Outputs:
  QueueArn:
    Description: The target of the relay's destination.
    Value: !GetAtt Queue.Arn
  DeadLetterQueueArn:
    Description: Where the messages are that could not be consumed.
    Value: !GetAtt DeadLetterQueue.Arn
