# A consumer's queue, with its alarms and an optional subscription to a topic. See docs/deploying/prepare.md#create-the-queue.
#
# Deleting the stack keeps the queues, because they may still have messages.
AWSTemplateFormatVersion: "2010-09-09"
Description: A queue for a consumer of the outbox, with its alarms and an optional subscription to a topic.

Parameters:
  Fifo:
    Type: String
    AllowedValues: ["true", "false"]
    Description: Whether the queue keeps each message group in order. With a topic, that must be a FIFO topic. A change replaces the queue.
  AlarmTopicArn:
    Type: String
    AllowedPattern: "^(arn:[a-z-]+:sns:.+|none)$"
    ConstraintDescription: must be the ARN of a topic, or the word none
    Description: A topic that reaches a person. `outbox verify` prints the relay's. On an emulator, give the word none, which creates no alarms.
  QueueName:
    Type: String
    Default: ""
    AllowedPattern: '^([A-Za-z0-9_-]+(\.fifo)?)?$'
    Description: The queue's name, which ends in .fifo for a FIFO queue. Leave it empty for a generated name. A change replaces the queue.
  TopicArn:
    Type: String
    Default: ""
    AllowedPattern: "^(arn:[a-z-]+:sns:.+)?$"
    ConstraintDescription: must be the ARN of a topic, or empty
    Description: The topic that the relay sends to, in this region. Leave it empty if the relay sends to the queue itself.
  MessageTypes:
    Type: String
    Default: ""
    AllowedPattern: '^([^,"\\ ]+(,[^,"\\ ]+)*)?$'
    ConstraintDescription: must be types that are separated by commas, without spaces or quotes
    Description: The exact types to receive from the topic, such as order.placed.v1,order.cancelled.v1. Leave it empty for all types.
  VisibilityTimeout:
    Type: Number
    Default: 180
    MinValue: 2
    MaxValue: 1800 # RetryAlarm needs two deliveries an hour.
    Description: How many seconds a failed message waits for its next delivery. For a function, use six times its timeout.

Rules:
  OnlyATopicFilters:
    RuleCondition: !Equals [!Ref TopicArn, ""]
    Assertions:
      - Assert: !Equals [!Ref MessageTypes, ""]
        AssertDescription: MessageTypes filters a subscription, so it needs TopicArn.

Conditions:
  IsFifo: !Equals [!Ref Fifo, "true"]
  IsStandard: !Not [!Condition IsFifo]
  HasName: !Not [!Equals [!Ref QueueName, ""]]
  HasTopic: !Not [!Equals [!Ref TopicArn, ""]]
  HasTypes: !Not [!Equals [!Ref MessageTypes, ""]]
  HasAlarms: !Not [!Equals [!Ref AlarmTopicArn, none]]
  HasRetryAlarm: !And [!Condition HasAlarms, !Condition IsFifo]
  HasDeadLetterAlarm: !And [!Condition HasAlarms, !Condition IsStandard]

Resources:
  Queue:
    Type: AWS::SQS::Queue
    # checkov:skip=CKV_AWS_27: It is encrypted with the key of SQS.
    DeletionPolicy: RetainExceptOnCreate
    UpdateReplacePolicy: Retain
    Properties:
      QueueName: !If [HasName, !Ref QueueName, !Ref AWS::NoValue]
      FifoQueue: !If [IsFifo, true, !Ref AWS::NoValue]
      VisibilityTimeout: !Ref VisibilityTimeout
      MessageRetentionPeriod: 1209600 # 14 days, which is the most.
      SqsManagedSseEnabled: true
      # A FIFO queue has no dead-letter queue, because a group would go on without its failed message.
      # By default, 30 deliveries take 90 minutes, which outlasts an hour's outage.
      RedrivePolicy: !If [IsStandard, { deadLetterTargetArn: !GetAtt DeadLetterQueue.Arn, maxReceiveCount: 30 }, !Ref AWS::NoValue]

  DeadLetterQueue:
    Type: AWS::SQS::Queue
    # checkov:skip=CKV_AWS_27: It is encrypted with the key of SQS.
    Condition: IsStandard
    DeletionPolicy: RetainExceptOnCreate
    UpdateReplacePolicy: Retain
    Properties:
      MessageRetentionPeriod: 1209600
      SqsManagedSseEnabled: true

  # A queue has only one policy. To admit another sender, such as a Classic bus's rule, add a statement here.
  QueuePolicy:
    Type: AWS::SQS::QueuePolicy
    Properties:
      Queues: !If [IsStandard, [!Ref Queue, !Ref DeadLetterQueue], [!Ref Queue]]
      PolicyDocument:
        Version: "2012-10-17"
        Statement:
          - Sid: RefuseWithoutTls
            Effect: Deny
            Principal: "*"
            Action: sqs:*
            Resource: !If [IsStandard, [!GetAtt Queue.Arn, !GetAtt DeadLetterQueue.Arn], [!GetAtt Queue.Arn]]
            Condition:
              Bool: { "aws:SecureTransport": "false" }
          - !If
            - HasTopic
            - Sid: AllowTopic
              Effect: Allow
              Principal: { Service: sns.amazonaws.com }
              Action: sqs:SendMessage
              Resource: !GetAtt Queue.Arn
              Condition:
                ArnEquals: { "aws:SourceArn": !Ref TopicArn }
            - !Ref AWS::NoValue

  Subscription:
    Type: AWS::SNS::Subscription
    Condition: HasTopic
    DependsOn: QueuePolicy # SNS drops a message that it may not deliver.
    Properties:
      TopicArn: !Ref TopicArn
      Protocol: sqs
      Endpoint: !GetAtt Queue.Arn
      RawMessageDelivery: true
      FilterPolicy: !If [HasTypes, { message_type: !Split [",", !Ref MessageTypes] }, !Ref AWS::NoValue]

  # It rings for a message behind a held one, and for a consumer that has stopped or can't keep up.
  OldMessageAlarm:
    Type: AWS::CloudWatch::Alarm
    Condition: HasAlarms
    Properties:
      AlarmDescription: A message has waited for 15 minutes, and SQS deletes it after 14 days (docs/operations.md#a-consumer-keeps-failing).
      Namespace: AWS/SQS
      MetricName: ApproximateAgeOfOldestMessage
      Dimensions: [{ Name: QueueName, Value: !GetAtt Queue.QueueName }]
      Statistic: Maximum
      Period: 300
      EvaluationPeriods: 1
      Threshold: 900
      ComparisonOperator: GreaterThanThreshold
      TreatMissingData: notBreaching
      AlarmActions: [!Ref AlarmTopicArn]

  # AWS may leave a message that keeps failing out of the age. If nothing waits behind that message, only this alarm sees it.
  # Such a message is received once in each visibility timeout and never deleted, so it adds about 1 to `waiting`.
  RetryAlarm:
    Type: AWS::CloudWatch::Alarm
    Condition: HasRetryAlarm
    Properties:
      AlarmDescription: Deliveries have kept failing for three hours, and SQS deletes a message after 14 days (docs/operations.md#a-consumer-keeps-failing).
      Metrics:
        - Id: waiting
          Label: Messages that wait for another delivery, on average
          Expression: !Sub "(FILL(received, 0) - FILL(deleted, 0)) * ${VisibilityTimeout} / 3600"
        - Id: received
          ReturnData: false
          MetricStat:
            Metric:
              Namespace: AWS/SQS
              MetricName: NumberOfMessagesReceived
              Dimensions: [{ Name: QueueName, Value: !GetAtt Queue.QueueName }]
            Period: 3600
            Stat: Sum
        - Id: deleted
          ReturnData: false
          MetricStat:
            Metric:
              Namespace: AWS/SQS
              MetricName: NumberOfMessagesDeleted
              Dimensions: [{ Name: QueueName, Value: !GetAtt Queue.QueueName }]
            Period: 3600
            Stat: Sum
      EvaluationPeriods: 3
      Threshold: 0.5
      ComparisonOperator: GreaterThanOrEqualToThreshold
      TreatMissingData: notBreaching
      AlarmActions: [!Ref AlarmTopicArn]

  DeadLetterAlarm:
    Type: AWS::CloudWatch::Alarm
    Condition: HasDeadLetterAlarm
    Properties:
      AlarmDescription: The dead-letter queue has messages, and SQS deletes them 14 days after they were sent (docs/operations.md#a-consumer-keeps-failing).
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
  QueueUrl:
    Description: For a worker.
    Value: !Ref Queue
  QueueArn:
    Description: For a function's template. Without a topic, it is also the target of the relay's destination.
    Value: !GetAtt Queue.Arn
  DeadLetterQueueArn:
    Condition: IsStandard
    Description: The queue for messages that failed 30 times.
    Value: !GetAtt DeadLetterQueue.Arn
