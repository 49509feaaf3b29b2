// Outbox relay 0.13.0, examples/go/outbox/lambda.go
// SPDX-License-Identifier: Apache-2.0
//
// Copy this file beside outbox.go if you consume an SQS queue in Lambda. It needs aws-lambda-go 1.28 or newer.

package outbox

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/aws/aws-lambda-go/events"
)

// Work stops this long before Lambda's timeout, so that the failures are still reported.
const deadlineMargin = 2 * time.Second

// A TriggerSetting tells Consume how the function's trigger is set up.
type TriggerSetting int

// ReportBatchItemFailures says that the trigger has the setting of this name. Without it, Lambda ignores the response.
const ReportBatchItemFailures TriggerSetting = 1

// Consume works like Deliver for each message of a batch, and returns an error if any is unfinished. Return both results to Lambda.
// With ReportBatchItemFailures, only the response lists the unfinished messages. In handle, pass ctx on to Handle or HandleSQL.
//
// On a FIFO queue, no message overtakes a failed one of its group. At the deadline, or if the database is unavailable,
// the rest of the batch is not tried.
func Consume(
	ctx context.Context, event events.SQSEvent, handle func(context.Context, Received) error, trigger ...TriggerSetting,
) (events.SQSEventResponse, error) {
	response := events.SQSEventResponse{BatchItemFailures: []events.SQSBatchItemFailure{}}
	if event.Records == nil || slices.ContainsFunc(event.Records, func(record events.SQSMessage) bool { return record.MessageId == "" }) {
		return response, errors.New("outbox: not an SQS event: check the function's trigger")
	}
	if deadline, ok := ctx.Deadline(); ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, deadline.Add(-deadlineMargin))
		defer cancel()
		ctx = context.WithValue(ctx, prepareKey{}, limitTime)
	}

	failedGroups := map[string]bool{}
	isUnavailable, notTried := false, 0
	for _, record := range event.Records {
		group, isFIFO := record.Attributes["MessageGroupId"], strings.HasSuffix(record.EventSourceARN, ".fifo")

		if isUnavailable || isOver(ctx) || isFIFO && failedGroups[group] {
			notTried++
		} else if err := try(context.WithValue(ctx, groupKey{}, group), record, handle); err != nil {
			failedGroups[group] = true
			isUnavailable = errors.As(err, &unavailableError{})
		} else {
			continue
		}
		response.BatchItemFailures = append(response.BatchItemFailures, events.SQSBatchItemFailure{ItemIdentifier: record.MessageId})
	}
	if notTried > 0 {
		slog.WarnContext(ctx, "left messages for the next delivery", "count", notTried, "out_of_time", isOver(ctx))
	}
	if unfinished := len(response.BatchItemFailures); unfinished > 0 && !slices.Contains(trigger, ReportBatchItemFailures) {
		return response, fmt.Errorf("outbox: the batch must be delivered again (%d failed, %d not tried)", unfinished-notTried, notTried)
	}
	return response, nil
}

type groupKey struct{}

// MessageGroup returns the SQS group of the message that Consume has passed with ctx, if it has one.
func MessageGroup(ctx context.Context) string {
	group, _ := ctx.Value(groupKey{}).(string)
	return group
}

// Postgres may reach the deadline just before ctx reports it.
func isOver(ctx context.Context) bool {
	deadline, ok := ctx.Deadline()
	return ctx.Err() != nil || ok && !time.Now().Before(deadline)
}

// try returns at the deadline, even if the handler ignores ctx. Its transaction can then no longer commit.
func try(ctx context.Context, record events.SQSMessage, handle func(context.Context, Received) error) (err error) {
	delivery := newDelivery(ctx, recordOf(record))
	result := make(chan error, 1)
	go func() {
		defer func() {
			if recover() != nil {
				result <- panicError()
			}
		}()
		result <- delivery.run(ctx, handle)
	}()

	select {
	case err = <-result:
	case <-ctx.Done():
		err = ctx.Err()
	}
	if err != nil {
		delivery.fail(ctx, err)
	}
	return err
}

func recordOf(record events.SQSMessage) Record {
	attributes := map[string]string{}
	for name, value := range record.MessageAttributes {
		if value.StringValue != nil {
			attributes[name] = *value.StringValue
		} else if utf8.Valid(value.BinaryValue) {
			attributes[name] = string(value.BinaryValue)
		}
	}
	return Record{SQSMessageID: record.MessageId, ReceiveCount: record.Attributes["ApproximateReceiveCount"], Body: record.Body, Attributes: attributes}
}

const limitTimeSQL = `SELECT outbox.limit_time(CAST($1 AS integer), CAST($2 AS integer), CAST($1 AS integer))`

// limitTime gives Postgres the deadline, so that it ends what a frozen function leaves open. It raises no timeout.
func limitTime(ctx context.Context, db session) error {
	deadline, ok := ctx.Deadline()
	if !ok {
		return nil
	}
	left := min(max(time.Until(deadline).Milliseconds()+1, 2), math.MaxInt32) // Zero would mean no limit.
	// A duplicate that waits for a lock must leave time for the other messages.
	return db.exec(ctx, limitTimeSQL, left, left/2)
}
