# consumer.py as a Lambda function on a queue. Deploy queue.yaml first. Then, in your copy of this folder:
#
#   ./build CLONE && sam deploy --guided
#
# See docs/deploying/consumer.md.
AWSTemplateFormatVersion: "2010-09-09"
Transform: AWS::Serverless-2016-10-31
Description: A consumer of the outbox in Python, as a function on a queue.

Parameters:
  QueueArn:
    Type: String
    AllowedPattern: '^arn:[a-z-]+:sqs:[a-z0-9-]+:[0-9]{12}:[A-Za-z0-9_-]+(\.fifo)?$'
    ConstraintDescription: must be the ARN of a queue
    Description: The queue to read, such as the output QueueArn of queue.yaml. Its visibility timeout should be 180 seconds.
  DatabaseUrlSecretArn:
    Type: String
    AllowedPattern: "^arn:[a-z-]+:secretsmanager:.+$"
    Description: The whole ARN of a secret with the database's URL, or with RDS's JSON. It must use the default key of Secrets Manager.
  DatabaseHost:
    Type: String
    Default: ""
    Description: For a JSON secret, the host of the database or its proxy. Leave it empty to take the secret's host.
  DatabasePort:
    Type: String
    Default: ""
    AllowedPattern: "^[0-9]*$"
    Description: For a JSON secret, the port. Leave it empty to take the secret's port, or else 5432.
  DatabaseName:
    Type: String
    Default: ""
    Description: For a JSON secret, the database's name. Leave it empty to take the secret's dbname.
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
          DATABASE_HOST: !Ref DatabaseHost
          DATABASE_PORT: !Ref DatabasePort
          DATABASE_NAME: !Ref DatabaseName
      Events:
        Queue:
          Type: SQS
          Properties:
            Queue: !Ref QueueArn
            # In a larger batch, a bad or slow message uses up the deliveries of others.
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
                Resource: !Ref QueueArn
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

  # This creates nothing. In a stack of 0.12.0, Queue is the consumer's queue, and an update to this template would delete it with its
  # messages. CloudFormation refuses to change a resource's type, so that update fails instead. Deploy under a new stack name.
  Queue:
    Type: AWS::CloudFormation::WaitConditionHandle
    DeletionPolicy: Retain
    UpdateReplacePolicy: Retain
