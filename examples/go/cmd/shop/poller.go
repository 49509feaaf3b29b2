package main

import (
	"context"
	"log/slog"
	"time"
	"unicode/utf8"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/sqs"
	"github.com/aws/aws-sdk-go-v2/service/sqs/types"
	"github.com/jackc/pgx/v5/pgxpool"

	"shop/outbox"
)

// A poller takes one message at a time, so that on a FIFO queue no message overtakes a failed one.
type poller struct {
	client   *sqs.Client
	pool     *pgxpool.Pool
	queueURL string
	handle   func(context.Context, *pgxpool.Pool, outbox.Received) error
}

func (p poller) run(ctx context.Context) {
	for ctx.Err() == nil {
		if err := p.poll(ctx); err != nil && ctx.Err() == nil {
			slog.Error("could not consume", "queue", p.queueURL, "error", err)
			time.Sleep(time.Second)
		}
	}
}

func (p poller) poll(ctx context.Context) error {
	reply, err := p.client.ReceiveMessage(ctx, &sqs.ReceiveMessageInput{
		QueueUrl:                    &p.queueURL,
		MessageAttributeNames:       []string{"All"},
		MessageSystemAttributeNames: []types.MessageSystemAttributeName{types.MessageSystemAttributeNameApproximateReceiveCount},
		WaitTimeSeconds:             20,
	})
	if err != nil || len(reply.Messages) == 0 {
		return err
	}
	record := reply.Messages[0]

	handle := func(ctx context.Context, message outbox.Received) error { return p.handle(ctx, p.pool, message) }
	if outbox.Deliver(ctx, recordOf(record), handle) != nil {
		time.Sleep(time.Second) // The failure is logged, and SQS delivers the message again.
		return nil
	}

	_, err = p.client.DeleteMessage(ctx, &sqs.DeleteMessageInput{QueueUrl: &p.queueURL, ReceiptHandle: record.ReceiptHandle})
	return err
}

func recordOf(record types.Message) outbox.Record {
	attributes := map[string]string{}
	for name, value := range record.MessageAttributes {
		if value.StringValue != nil {
			attributes[name] = *value.StringValue
		} else if utf8.Valid(value.BinaryValue) {
			attributes[name] = string(value.BinaryValue)
		}
	}
	return outbox.Record{
		SQSMessageID: aws.ToString(record.MessageId),
		ReceiveCount: record.Attributes["ApproximateReceiveCount"],
		Body:         aws.ToString(record.Body),
		Attributes:   attributes,
	}
}
