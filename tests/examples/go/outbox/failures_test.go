package outbox

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"log/slog"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
)

// A failureTest is a consumer with a name of its own, and an operator who watches it.
type failureTest struct {
	*testing.T
	db       client
	operator *pgxpool.Pool
	consumer string
}

func withFailures(t *testing.T, test func(failureTest)) {
	operator := connect(t)
	withEveryDriver(t, func(t *testing.T, db client) { test(failureTest{t, db, operator, newID()}) })
}

func (f failureTest) deliver(record Record, receiveCount int, handler func(execute) error) error {
	record.ReceiveCount = strconv.Itoa(receiveCount)
	return Deliver(f.Context(), record, func(ctx context.Context, message Received) error {
		return f.db.handle(ctx, sql.LevelSerializable, f.consumer, message, handler)
	})
}

// expect compares these columns of the consumer's failing messages.
func (f failureTest) expect(columns, want string) {
	f.Helper()
	var got string
	query := "SELECT coalesce(string_agg(concat_ws(' ', " + columns + "), ', '), '') FROM outbox.failing WHERE consumer = $1"
	must(f.T, f.operator.QueryRow(f.Context(), query, f.consumer).Scan(&got))
	equal(f.T, got, want)
}

func (f failureTest) giveUp() {
	_, err := f.operator.Exec(f.Context(),
		"SELECT outbox.give_up($1, ARRAY(SELECT inbox_id FROM outbox.failing WHERE consumer = $1), 'test', '{}', 'poison')", f.consumer)
	must(f.T, err)
}

// newRecord takes further attributes as names and values.
func newRecord(more ...string) Record {
	attributes := map[string]string{"message_id": newID(), "message_type": "order.placed.v1"}
	for i := 0; i < len(more); i += 2 {
		attributes[more[i]] = more[i+1]
	}
	return Record{SQSMessageID: newID(), Body: "s3cret", Attributes: attributes}
}

func succeed(execute) error           { return nil }
func divideByZero(exec execute) error { return exec("SELECT 1 / 0") }

func logAsJSON(t *testing.T) *lockedBuffer {
	var log lockedBuffer
	before := slog.Default()
	t.Cleanup(func() { slog.SetDefault(before) })
	slog.SetDefault(slog.New(slog.NewJSONHandler(&log, nil)))
	return &log
}

func TestWithEveryDriverAFailureIsListedUntilItsOwnConsumerHandlesItsOwnSourcesMessage(t *testing.T) {
	withFailures(t, func(f failureTest) {
		record, other := newRecord("outbox_source", "acme"), f
		id := record.Attributes["message_id"]
		other.consumer = newID()

		equal(f.T, sqlState(f.deliver(record, 2, divideByZero)), "22012")
		must(f.T, other.deliver(record, 1, succeed))
		must(f.T, f.deliver(newRecord("message_id", id), 1, succeed))
		f.expect("message_id, source, message_type, error_type, n_deliveries", id+" acme order.placed.v1 22012 2")

		must(f.T, f.deliver(record, 3, succeed)) // This is also how a handler ignores a type.
		f.expect("message_id", "")
	})
}

func TestWithEveryDriverAFailureIsRecordedByItsTypeAndNeverByItsText(t *testing.T) {
	withFailures(t, func(f failureTest) {
		for want, handler := range map[string]func(execute) error{
			"*errors.errorString": func(execute) error { return errors.New("s3cret") },
			"no_handler":          func(execute) error { return NoHandler(Received{}) },
			"panic":               func(execute) error { panic("s3cret") },
			"25P02":               func(exec execute) error { _ = divideByZero(exec); return nil },
		} {
			f.consumer = newID()
			func() {
				defer func() { equal(f.T, recover() != nil, want == "panic") }()
				_ = f.db.handle(f.Context(), sql.LevelDefault, f.consumer, Received{ID: newID(), Type: "a\x00b\xff"}, handler)
			}()
			f.expect("message_type, error_type, n_deliveries", "a?b? "+want)
		}
	})
}

func TestWithEveryDriverAHandlerThatLosesItsConnectionIsRecordedOnAnother(t *testing.T) {
	withFailures(t, func(f failureTest) {
		_ = f.deliver(newRecord(), 1, func(exec execute) error { return exec("SELECT pg_terminate_backend(pg_backend_pid())") })
		f.expect("n_failures", "1")
	})
}

func TestWithEveryDriverTheThirdDeliveryIsRecordedBeforeItCanCrash(t *testing.T) {
	withFailures(t, func(f failureTest) {
		for count, want := range map[int]string{2: "", 3: "3"} {
			must(f.T, f.deliver(newRecord(), count, func(execute) error { f.expect("error_type, n_deliveries", want); return nil }))
			f.expect("message_id", "")
		}
	})
}

func TestWithEveryDriverAnUnreadableMessageCanBeGivenUp(t *testing.T) {
	withFailures(t, func(f failureTest) {
		for code, record := range map[string]Record{
			"no_message_id":       {SQSMessageID: newID(), Body: "a test from the console"},
			"message_id_not_uuid": newRecord("message_id", "42", "outbox_source", "acme"),
			"body":                newRecord("content_transfer_encoding", "base64", "outbox_source", "acme"),
			"body_in_s3":          newRecord("ExtendedPayloadSize", "2000000"),
		} {
			never := func(execute) error { f.Error("the handler ran for", code); return nil }
			id := record.SQSMessageID
			if strings.HasPrefix(code, "body") {
				id = record.Attributes["message_id"]
			}

			equal(f.T, f.deliver(record, 1, never) != nil, true)
			f.expect("message_id, error_type, n_failures", id+" "+code+" 1")

			f.giveUp()
			must(f.T, f.deliver(record, 2, never))
			f.expect("message_id", "")
		}
	})
}

func TestWithEveryDriverARecordUnderTheIDFromSQSEndsOnceTheMessageIDArrives(t *testing.T) {
	withFailures(t, func(f failureTest) {
		fixed, other := newRecord(), newRecord()
		for _, record := range []Record{fixed, other} {
			_ = f.deliver(Record{SQSMessageID: record.SQSMessageID, Body: record.Body}, 2, succeed)
		}
		f.expect("error_type", "no_message_id, no_message_id")

		must(f.T, f.deliver(fixed, 3, succeed))
		f.expect("message_id", other.SQSMessageID)
	})
}

func TestAnUnreadableMessageFailsIfItIsSkippedOrItsContextIsDropped(t *testing.T) {
	pool := connect(t)
	for _, handle := range []func(context.Context, Received) error{
		func(context.Context, Received) error { return nil },
		func(_ context.Context, message Received) error {
			return Handle(t.Context(), pool, "billing", message, func(pgx.Tx) error { t.Error("the handler ran"); return nil })
		},
	} {
		equal(t, Deliver(t.Context(), newRecord("ExtendedPayloadSize", "2000000"), handle) != nil, true)
	}
}

func TestAHandlerThatIgnoresTheDeadlineIsRecordedButNotTheRestOfItsBatch(t *testing.T) {
	f, stuck := failureTest{T: t, operator: connect(t), consumer: newID()}, make(chan struct{})
	defer close(stuck)
	var hasStarted atomic.Bool

	for patience := 300 * time.Millisecond; !hasStarted.Load(); patience *= 2 {
		invoke(t, batchOf("a", "b"), deadlineMargin+patience, func(ctx context.Context, message Received) error {
			return Handle(ctx, f.operator, f.consumer, message, func(pgx.Tx) error { hasStarted.Store(true); <-stuck; return nil })
		})
	}

	f.expect("error_type, n_failures", "out_of_time 1")
}

func TestACopyThatWaitsInVainForASlowDeliveryIsNoFailure(t *testing.T) {
	f, record := failureTest{T: t, db: pgxClient(t), operator: connect(t), consumer: newID()}, newRecord()
	impatient := connect(t, func(config *pgx.ConnConfig) { config.RuntimeParams["lock_timeout"] = "10" })

	must(t, f.deliver(record, 1, func(execute) error {
		equal(t, sqlState(Handle(t.Context(), impatient, f.consumer, Received{ID: record.Attributes["message_id"]}, doNothing)), "55P03")
		f.expect("message_id", "")
		return nil
	}))
}

func TestInEveryModeTheConsumersRoleMayRecordAFailure(t *testing.T) {
	operator := connect(t)
	inEveryMode(t, "outbox_consumer", func(t *testing.T, pool *pgxpool.Pool) {
		f := failureTest{T: t, operator: operator, consumer: newID()}
		_ = Handle(t.Context(), pool, f.consumer, Received{ID: newID()}, func(pgx.Tx) error { return NoHandler(Received{}) })
		f.expect("error_type", "no_handler")
	})
}

// With this role, any call of note_failure fails and is logged.
func TestAFirstSuccessRecordsNothingAndAFailureToRecordChangesNoOutcome(t *testing.T) {
	owner, role := connect(t), "go_"+strings.ReplaceAll(newID(), "-", "")
	_, err := owner.Exec(t.Context(), strings.ReplaceAll(`CREATE ROLE $role; GRANT USAGE ON SCHEMA outbox TO $role;
		GRANT ALL ON outbox.inbox TO $role; GRANT EXECUTE ON ALL FUNCTIONS IN SCHEMA outbox TO $role;
		REVOKE EXECUTE ON FUNCTION outbox.note_failure FROM $role`, "$role", role))
	must(t, err)
	defer func() {
		_, err := owner.Exec(t.Context(), "DROP OWNED BY "+role+"; DROP ROLE "+role)
		must(t, err)
	}()
	pool, log, declined := connect(t, asRole(role)), logAsJSON(t), errors.New("declined")

	for _, step := range []struct {
		receiveCount string
		result       error
		warnings     int
	}{{"1", nil, 0}, {"3", nil, 1}, {"1", declined, 2}} {
		record := newRecord()
		record.ReceiveCount = step.receiveCount
		err := Deliver(t.Context(), record, func(ctx context.Context, message Received) error {
			return Handle(ctx, pool, "billing", message, func(pgx.Tx) error { return step.result })
		})
		equal(t, err, step.result)
		equal(t, count(t, owner, "outbox.inbox WHERE message_id = $1", record.Attributes["message_id"]) == 1, err == nil)
		equal(t, strings.Count(log.String(), "could not record a failure"), step.warnings)
	}
}

func TestAFailureIsLoggedOnceWithTheFieldsOfEveryLanguage(t *testing.T) {
	f, record, log := failureTest{T: t, db: pgxClient(t), consumer: "billing"}, newRecord(), logAsJSON(t)

	_ = f.deliver(record, 2, func(exec execute) error { return exec("SELECT 's3cret'::integer") })

	var line object
	must(t, json.Unmarshal([]byte(log.String()), &line))
	delete(line, "time")
	equal(t, toJSON(t, line), toJSON(t, object{
		"level": "ERROR", "msg": "message failed", "consumer": "billing", "messaging.message.id": record.SQSMessageID,
		"outbox.message.id": record.Attributes["message_id"], "message_type": "order.placed.v1", "receive_count": "2",
		"error.type": "22P02", "error": "SQLSTATE 22P02",
	}))
}
