# Deploy this beside queue.yaml, or for any other queue. See docs/guides/event-buses.md.
#
# To change the bus or the queue, deploy a second stack and then delete the first. In an update, CloudFormation deletes the
# subscriber before it creates the new one, and nobody receives the events in between.
AWSTemplateFormatVersion: "2010-09-09"
Description: Subscribes a queue to a Custom Event Bus, so that events wait there while their consumer is down.

Parameters:
  EventBusArn:
    Type: String
    AllowedPattern: "^arn:[a-z-]+:events:[a-z0-9-]+:[0-9]{12}:event-busv2/.+/[a-z0-9]{25}$"
    ConstraintDescription: must be the ARN of a Custom Event Bus, which ends in event-busv2/NAME/ID
    Description: The bus that the relay sends to.
  EventPattern:
    Type: String
    MinLength: 1
    Description: 'The events to receive, such as {"source": ["orders"]}. By default, the source is the name of the destination.'
  QueueArn:
    Type: String
    AllowedPattern: '^arn:[a-z-]+:sqs:[a-z0-9-]+:[0-9]{12}:[A-Za-z0-9_-]+(\.fifo)?$'
    ConstraintDescription: must be the ARN of a queue
    Description: The consumer's queue, in this account and region. A FIFO queue gets each group's events in order.
  AlarmTopicArn:
    Type: String
    AllowedPattern: "^arn:[a-z-]+:sns:.+$"
    ConstraintDescription: must be the ARN of a topic
    Description: The topic to notify when the bus gives up on an event.

Conditions:
  # The only period that a queue's ARN can have is the one in ".fifo".
  IsFifo: !Equals [!Select [1, !Split [".", !Sub "${QueueArn}.standard"]], fifo]

Resources:
  Subscriber:
    Type: AWS::EventsV2::Subscriber
    Properties:
      Name: !Ref AWS::StackName
      EventBusArn: !Ref EventBusArn
      Type: !If [IsFifo, FIFO, UNORDERED]
      FilterConfiguration:
        Filters: [{ Scope: DATA, Pattern: !Ref EventPattern }]
      InvokeConfiguration:
        TargetArn: !Ref QueueArn
        RoleArn: !GetAtt SubscriberRole.Arn
        SqsParameters: !If
          - IsFifo
          - MessageGroupId: "{% $events.SystemMetadata.EventGroupId %}"
            MessageDeduplicationId: "{% $events.SystemMetadata.DeduplicationId %}"
          - !Ref AWS::NoValue
      # These are the highest values. By default, the bus gives up after 5 retries or 300 seconds.
      RetryPolicy:
        MaxRetryAttempts: 185
        MaxEventAgeInSeconds: 86400
      OnFailureConfiguration:
        Arn: !GetAtt UndeliveredQueue.Arn

  # If the consumer's queue uses your own KMS key, also allow kms:GenerateDataKey and kms:Decrypt on that key.
  SubscriberRole:
    Type: AWS::IAM::Role
    Properties:
      AssumeRolePolicyDocument:
        Version: "2012-10-17"
        Statement:
          - Effect: Allow
            Principal: { Service: events.amazonaws.com }
            Action: sts:AssumeRole
            Condition:
              StringEquals: { "aws:SourceAccount": !Ref AWS::AccountId }
      Policies:
        - PolicyName: subscriber
          PolicyDocument:
            Version: "2012-10-17"
            Statement:
              - Sid: SendToQueues
                Effect: Allow
                Action: sqs:SendMessage
                Resource: [!Ref QueueArn, !GetAtt UndeliveredQueue.Arn]

  # Its records name the events and the error. They don't contain the events.
  UndeliveredQueue:
    Type: AWS::SQS::Queue
    # checkov:skip=CKV_AWS_27: SQS encrypts it with its own key (SqsManagedSseEnabled).
    DeletionPolicy: Retain
    UpdateReplacePolicy: Retain
    Properties:
      MessageRetentionPeriod: 1209600
      SqsManagedSseEnabled: true

  UndeliveredAlarm:
    Type: AWS::CloudWatch::Alarm
    Properties:
      AlarmDescription: The bus gave up on some events. Replay them (docs/guides/event-buses.md#when-the-bus-gives-up).
      Namespace: AWS/SQS
      MetricName: ApproximateNumberOfMessagesVisible
      Dimensions: [{ Name: QueueName, Value: !GetAtt UndeliveredQueue.QueueName }]
      Statistic: Maximum
      Period: 60
      EvaluationPeriods: 1
      Threshold: 0
      ComparisonOperator: GreaterThanThreshold
      TreatMissingData: notBreaching
      AlarmActions: [!Ref AlarmTopicArn]

  # With a broken role, the bus can't write to UndeliveredQueue either. The metric EventsDropped would miss that, because it is
  # only for subscribers without such a queue.
  DroppedAlarm:
    Type: AWS::CloudWatch::Alarm
    Properties:
      AlarmDescription: The bus dropped events without a record. Replay them (docs/guides/event-buses.md#when-the-bus-gives-up).
      Namespace: AWS/EventsV2
      MetricName: OnFailureDestinationFailed
      # CloudWatch has each as NAME/ID, although AWS's user guide says ARN.
      Dimensions:
        - { Name: EventBus, Value: !Select [1, !Split [":event-busv2/", !Ref EventBusArn]] }
        - { Name: Subscriber, Value: !Select [1, !Split [":subscriber/", !GetAtt Subscriber.SubscriberArn]] }
      Statistic: Sum
      Period: 60
      EvaluationPeriods: 1
      Threshold: 0
      ComparisonOperator: GreaterThanThreshold
      TreatMissingData: notBreaching
      AlarmActions: [!Ref AlarmTopicArn]

Outputs:
  UndeliveredQueueUrl:
    Description: The queue with a record of each failed delivery.
    Value: !Ref UndeliveredQueue
