package outbox

import (
	"bytes"
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"log/slog"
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
		return Consume(ctx, event, handle)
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
