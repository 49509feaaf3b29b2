package outbox

import (
	"bytes"
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/aws/aws-lambda-go/events"
	"github.com/aws/aws-lambda-go/lambda"
	"github.com/jackc/pgx/v5"
)

type object = map[string]any

// An invocation is what Lambda gets from a function, and what the function logs.
type invocation struct {
	reported []string
	err      error
	log      string
}

// invoke passes the event as JSON through Lambda's library, as the runtime does.
func invoke(t *testing.T, event any, remaining time.Duration, handle func(context.Context, Received) error) invocation {
	t.Helper()
	var log lockedBuffer
	defer slog.SetDefault(slog.Default())
	slog.SetDefault(slog.New(slog.NewTextHandler(&log, nil)))
	ctx, cancel := context.WithTimeout(t.Context(), remaining)
	defer cancel()

	function := lambda.NewHandler(func(ctx context.Context, event events.SQSEvent) (events.SQSEventResponse, error) {
		return Consume(ctx, event, handle, ReportBatchItemFailures)
	})
	output, err := function.Invoke(ctx, []byte(toJSON(t, event)))
	result := invocation{err: err, log: log.String()}
	if err == nil {
		var response events.SQSEventResponse
		must(t, json.Unmarshal(output, &response))
		for _, failure := range response.BatchItemFailures {
			result.reported = append(result.reported, failure.ItemIdentifier)
		}
	}
	return result
}

func TestAnUnfinishedMessageIsAnErrorUnlessTheTriggerReportsFailures(t *testing.T) {
	id := newID()
	attributes := map[string]events.SQSMessageAttribute{"message_id": {StringValue: &id}}
	event := events.SQSEvent{Records: []events.SQSMessage{{MessageId: "1", Body: "{}", MessageAttributes: attributes}}}
	succeed := func(context.Context, Received) error { return nil }
	fail := func(context.Context, Received) error { return errors.New("s3cret") }
	late, cancel := context.WithTimeout(t.Context(), deadlineMargin)
	defer cancel()

	_, err := Consume(t.Context(), event, succeed)
	must(t, err)
	_, err = Consume(t.Context(), event, fail)
	equal(t, fmt.Sprint(err), "outbox: the batch must be delivered again (1 failed, 0 not tried)")
	_, err = Consume(late, event, succeed)
	equal(t, fmt.Sprint(err), "outbox: the batch must be delivered again (0 failed, 1 not tried)")

	response, err := Consume(t.Context(), event, fail, ReportBatchItemFailures)
	must(t, err)
	equal(t, len(response.BatchItemFailures), 1)
}

func TestTheLogNamesATypeWithoutAHandler(t *testing.T) {
	attributes := object{"message_id": object{"stringValue": newID()}, "message_type": object{"stringValue": "order.placed.v2"}}
	event := object{"Records": []object{{"messageId": "1", "body": "{}", "messageAttributes": attributes}}}

	result := invoke(t, event, time.Minute, func(_ context.Context, message Received) error { return NoHandler(message) })

	if len(result.reported) != 1 || !regexp.MustCompile(`no_handler.*order\.placed\.v2`).MatchString(result.log) {
		t.Fatalf("reported %v, and logged %s", result.reported, result.log)
	}
}

type lockedBuffer struct {
	mutex  sync.Mutex
	buffer bytes.Buffer
}

func (b *lockedBuffer) Write(text []byte) (int, error) {
	b.mutex.Lock()
	defer b.mutex.Unlock()
	return b.buffer.Write(text)
}

func (b *lockedBuffer) String() string {
	b.mutex.Lock()
	defer b.mutex.Unlock()
	return b.buffer.String()
}

func toJSON(t *testing.T, value any) string {
	t.Helper()
	encoded, err := json.Marshal(value)
	must(t, err)
	return string(encoded)
}

// batchOf makes an event in which each record's body is also its SQS id.
func batchOf(bodies ...string) object {
	var records []object
	for _, body := range bodies {
		records = append(records, object{"messageId": body, "body": body, "messageAttributes": object{"message_id": object{"stringValue": newID()}}})
	}
	return object{"Records": records}
}

func TestTheDeadlineOnlyLowersTimeoutsAndOnlyInItsTransaction(t *testing.T) {
	withEveryDriver(t, func(t *testing.T, db client) {
		run := func(ctx context.Context, statements ...string) error {
			return db.handle(ctx, sql.LevelDefault, "billing", Received{ID: newID()}, func(exec execute) error {
				return exec(strings.Join(statements, "; "))
			})
		}
		must(t, run(t.Context(), "SET statement_timeout = '100s'", "SET lock_timeout = '1h'"))

		var err error
		invoke(t, batchOf("a"), 15*time.Minute, func(ctx context.Context, _ Received) error {
			err = run(ctx,
				require("current_setting('statement_timeout') = '100s'"),
				require("current_setting('lock_timeout')::interval BETWEEN '5min' AND '450s'"),
				require("current_setting('idle_in_transaction_session_timeout')::interval BETWEEN '10min' AND '899s'"))
			return err
		})
		must(t, err)
		must(t, run(t.Context(), require("current_setting('lock_timeout') = '1h'")))
	})
}

func TestAHandlerThatIgnoresTheDeadlineIsReported(t *testing.T) {
	stuck := make(chan struct{})
	defer close(stuck)

	result := invoke(t, batchOf("a", "b"), deadlineMargin+300*time.Millisecond, func(context.Context, Received) error { <-stuck; return nil })

	equal(t, strings.Join(result.reported, " "), "a b")
	equal(t, strings.Count(result.log, "deadline reached"), 1)
}

func TestWithEveryDriverAHandlersOwnTimeoutFailsOnlyItsMessage(t *testing.T) {
	const slowQuery, patience = "SELECT pg_sleep(60)", 250 * time.Millisecond
	timeOut := func(ctx context.Context, exec executeContext) error {
		ctx, cancel := context.WithTimeout(ctx, patience)
		defer cancel()
		return exec(ctx, slowQuery)
	}
	handlers := map[string]struct {
		run    func(context.Context, executeContext) error
		logged string // lib/pq reports a cancelled query by its SQLSTATE.
	}{
		"returns the error": {timeOut, "own timeout|SQLSTATE 57014"},
		"wraps the error": {func(ctx context.Context, exec executeContext) error {
			return fmt.Errorf("s3cret: %w", timeOut(ctx, exec))
		}, "own timeout|SQLSTATE 57014"},
		"ignores the error": {func(ctx context.Context, exec executeContext) error {
			_ = timeOut(ctx, exec)
			return nil
		}, "cannot commit"},
		"cancels its query": {func(ctx context.Context, exec executeContext) error {
			ctx, cancel := context.WithCancel(ctx)
			time.AfterFunc(patience, cancel)
			return exec(ctx, slowQuery)
		}, "errorString|SQLSTATE 57014"},
	}

	withEveryDriver(t, func(t *testing.T, db client) {
		for name, handler := range handlers {
			t.Run(name, func(t *testing.T) {
				result := invoke(t, batchOf("first", "slow", "last"), time.Minute, func(ctx context.Context, message Received) error {
					return db.handleContext(ctx, sql.LevelDefault, "billing", message, func(exec executeContext) error {
						if string(message.Body) == "slow" {
							return handler.run(ctx, exec)
						}
						return nil
					})
				})

				equal(t, strings.Join(result.reported, " "), "slow")
				if !regexp.MustCompile(handler.logged).MatchString(result.log) || strings.Contains(result.log, "s3cret") {
					t.Fatalf("logged %q, want %q and no payload", result.log, handler.logged)
				}
			})
		}
	})
}

func TestWithEveryDriverATimeoutAroundTheInboxFailsOnlyItsMessage(t *testing.T) {
	withEveryDriver(t, func(t *testing.T, db client) {
		result := invoke(t, batchOf("slow", "last"), time.Minute, func(ctx context.Context, message Received) error {
			statement := "SELECT 1"
			if string(message.Body) == "slow" {
				var cancel context.CancelFunc
				ctx, cancel = context.WithTimeout(ctx, 200*time.Millisecond)
				defer cancel()
				statement = "SELECT pg_sleep(60)"
			}
			return db.handle(ctx, sql.LevelDefault, "billing", message, func(exec execute) error { return exec(statement) })
		})

		equal(t, strings.Join(result.reported, " "), "slow")
		equal(t, strings.Contains(result.log, "deadline reached"), false)
	})
}

func TestAPanicOrAnErrorFailsOneMessageAndLogsNoPayload(t *testing.T) {
	pool := connect(t, asRole("outbox_consumer"))

	result := invoke(t, batchOf("panic", "error", "query", "fine"), time.Minute, func(ctx context.Context, message Received) error {
		return Handle(ctx, pool, "billing", message, func(tx pgx.Tx) (err error) {
			switch string(message.Body) {
			case "panic":
				panic("s3cret")
			case "error":
				err = errors.New("s3cret")
			case "query":
				_, err = tx.Exec(ctx, "SELECT 's3cret'::integer")
			}
			return err
		})
	})

	equal(t, strings.Join(result.reported, " "), "panic error query")
	equal(t, strings.Contains(result.log, "22P02"), true)
	equal(t, strings.Contains(result.log, "s3cret"), false)
}

func TestAFailureToConnectIsLoggedOnceAndEndsTheBatch(t *testing.T) {
	pool := connect(t, func(config *pgx.ConnConfig) { config.Database = "missing" })

	result := invoke(t, batchOf("a", "b"), time.Minute, func(ctx context.Context, message Received) error {
		return Handle(ctx, pool, "billing", message, doNothing)
	})

	equal(t, strings.Join(result.reported, " "), "a b")
	equal(t, strings.Count(result.log, "does not exist"), 1)
}
