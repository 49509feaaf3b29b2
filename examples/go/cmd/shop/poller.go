package main

import (
	"context"
	"fmt"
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
		QueueUrl:              &p.queueURL,
		MessageAttributeNames: []string{"All"},
		WaitTimeSeconds:       20,
	})
	if err != nil || len(reply.Messages) == 0 {
		return err
	}
	record := reply.Messages[0]

	message, err := outbox.Read(aws.ToString(record.Body), attributesOf(record))
	if err != nil {
		return err
	}
	if err := p.handle(ctx, p.pool, message); err != nil {
		return fmt.Errorf("message %s: %w", message.ID, err) // SQS delivers it again.
	}

	_, err = p.client.DeleteMessage(ctx, &sqs.DeleteMessageInput{QueueUrl: &p.queueURL, ReceiptHandle: record.ReceiptHandle})
	return err
}

func attributesOf(record types.Message) map[string]string {
	attributes := map[string]string{}
	for name, value := range record.MessageAttributes {
		if value.StringValue != nil {
			attributes[name] = *value.StringValue
		} else if utf8.Valid(value.BinaryValue) {
			attributes[name] = string(value.BinaryValue)
		}
	}
	return attributes
}
