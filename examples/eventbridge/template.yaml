# Deploy this, pass its outputs to the relay's stack, and run place_orders.sql. The large order arrives in the queue.
AWSTemplateFormatVersion: "2010-09-09"
Description: An event bus for the outbox relay, with a rule that sends large orders to a queue.

Resources:
  Bus:
    Type: AWS::Events::EventBus
    Properties:
      Name: !Ref AWS::StackName

  LargeOrders:
    Type: AWS::Events::Rule
    Properties:
      EventBusName: !Ref Bus
      # The source is the destination's name. Headers are under metadata, and the payload is under data.
      EventPattern:
        {
          "source": ["orders"],
          "detail-type": ["order.placed.v1"],
          "detail": { "metadata": { "tenant": ["acme"] }, "data": { "total": [{ "numeric": [">=", 1000] }] } }
        }
      Targets:
        - Id: review
          Arn: !GetAtt ReviewQueue.Arn
          # The outbox is done once the bus accepts an event. Without this, the bus drops what it can't deliver.
          DeadLetterConfig: { Arn: !GetAtt UndeliveredQueue.Arn }

  ReviewQueue:
    Type: AWS::SQS::Queue
    DeletionPolicy: Delete
    UpdateReplacePolicy: Delete
    Properties:
      MessageRetentionPeriod: 1209600
      SqsManagedSseEnabled: true

  ReviewQueuePolicy:
    Type: AWS::SQS::QueuePolicy
    Properties:
      Queues: [!Ref ReviewQueue]
      PolicyDocument:
        Version: "2012-10-17"
        Statement:
          - Effect: Allow
            Principal: { Service: events.amazonaws.com }
            Action: sqs:SendMessage
            Resource: !GetAtt ReviewQueue.Arn
            Condition:
              ArnEquals: { "aws:SourceArn": !GetAtt LargeOrders.Arn }

  UndeliveredQueue:
    Type: AWS::SQS::Queue
    DeletionPolicy: Delete
    UpdateReplacePolicy: Delete
    Properties:
      MessageRetentionPeriod: 1209600
      SqsManagedSseEnabled: true

  UndeliveredQueuePolicy:
    Type: AWS::SQS::QueuePolicy
    Properties:
      Queues: [!Ref UndeliveredQueue]
      PolicyDocument:
        Version: "2012-10-17"
        Statement:
          - Effect: Allow
            Principal: { Service: events.amazonaws.com }
            Action: sqs:SendMessage
            Resource: !GetAtt UndeliveredQueue.Arn
            Condition:
              ArnEquals: { "aws:SourceArn": !GetAtt LargeOrders.Arn }

Outputs:
  Destinations:
    Description: The value for the relay's parameter Destinations.
    Value: !Sub '{"orders": "${Bus.Arn}"}'
  EventBusArns:
    Description: The value for the relay's parameter EventBusArns.
    Value: !GetAtt Bus.Arn
  ReviewQueueUrl:
    Description: The queue that receives large orders.
    Value: !Ref ReviewQueue
