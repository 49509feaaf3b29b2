package outbox

import (
	"encoding/json"
	"errors"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"
)

func TestEveryQueryModeStoresTheSameBytes(t *testing.T) {
	everyByte := make([]byte, 256)
	for i := range everyByte {
		everyByte[i] = byte(i)
	}
	cases := []struct {
		payload           any
		contentType, want string
	}{
		{map[string]string{"name": `Zoë O'Neill \ $1`}, "", `{"name":"Zoë O'Neill \\ $1"}`},
		{`{"b": 1,  "a": 2}`, "", `{"b": 1,  "a": 2}`},
		{json.RawMessage(`{"a": "<"}`), "", `{"a": "<"}`},
		{[]byte(`{"a": 1}`), "", `{"a": 1}`},
		{"plain text", "text/plain", "plain text"},
		{[]byte("\x08\x96\x01"), "application/x-protobuf", "\x08\x96\x01"},
		{[]byte(`\x7b7d`), "", `\x7b7d`},
		{everyByte, "", string(everyByte)},
	}

	inEveryMode(t, "outbox_producer", func(t *testing.T, pool *pgxpool.Pool) {
		tx := begin(t, pool)
		for _, c := range cases {
			must(t, Enqueue(t.Context(), tx, Message{Destination: "orders", Type: "t", Payload: c.payload, ContentType: c.contentType}))
		}

		messages, err := Enqueued(t.Context(), tx, "orders")
		must(t, err)
		equal(t, len(messages), len(cases))
		for i, c := range cases {
			equal(t, string(messages[i].Body), c.want)
		}
	})
}

func TestEveryFieldIsStoredAndARetryAddsNothing(t *testing.T) {
	message := Message{
		Destination: "orders", Type: "t", Payload: 1, IdempotencyKey: "42", Group: "g", Headers: map[string]string{"tenant": "Zoë"},
		AvailableAt: time.Now().Add(time.Hour).Truncate(time.Second).In(time.FixedZone("", 7200)),
		ContentType: "application/vnd.shop+json", CorrelationID: "c",
		Traceparent: "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01", Tracestate: "a=b",
	}

	inEveryMode(t, "outbox_producer", func(t *testing.T, pool *pgxpool.Pool) {
		tx := begin(t, pool)
		must(t, Enqueue(t.Context(), tx, message))
		must(t, Enqueue(t.Context(), tx, message))

		var fields string
		var availableAt time.Time
		must(t, tx.QueryRow(t.Context(), `
			SELECT concat_ws(' ', count(*) OVER (), message_id = outbox.message_id_for('t', 42), message_group, headers,
			                 content_type, correlation_id, tracestate, traceparent), available_at
			FROM outbox.enqueued_in_transaction()`).Scan(&fields, &availableAt))
		equal(t, fields, `1 t g {"tenant": "Zoë"} application/vnd.shop+json c a=b `+message.Traceparent)
		equal(t, availableAt.Unix(), message.AvailableAt.Unix())
	})
}

func TestAnIDThatNamesAnotherTypeIsAnError(t *testing.T) {
	pool := connect(t, asRole("outbox_producer"))
	for name, payload := range map[string]any{"text": "{}", "bytes": []byte{8}} {
		t.Run(name, func(t *testing.T) {
			tx := begin(t, pool)
			_, err := tx.Exec(t.Context(), "SELECT outbox.enqueue('orders', 'placed', '{}', message_id => outbox.message_id_for('paid', 42))")
			must(t, err)

			err = Enqueue(t.Context(), tx, Message{Destination: "orders", Type: "paid", Payload: payload, IdempotencyKey: "42"})
			var conflict *pgconn.PgError
			if !errors.As(err, &conflict) || conflict.Code != "OB002" {
				t.Fatalf("got %v, want OB002", err)
			}
		})
	}
}

func TestAnInvalidPayloadIsRefused(t *testing.T) {
	pool := connect(t)
	for name, message := range map[string]Message{
		"nil":                        {},
		"a nil pointer":              {Payload: (*int)(nil)},
		"no bytes":                   {Payload: []byte{}},
		"a channel":                  {Payload: make(chan int)},
		"a struct labelled Protobuf": {Payload: struct{ Cents int }{1}, ContentType: "application/x-protobuf"},
	} {
		t.Run(name, func(t *testing.T) {
			message.Destination, message.Type = "orders", "t"
			if Enqueue(t.Context(), begin(t, pool), message) == nil {
				t.Fatal("it was enqueued")
			}
		})
	}
}

func TestAnIgnoredSQLErrorFailsTheCommitAndLeavesNoMessage(t *testing.T) {
	pool := connect(t)
	tx := begin(t, pool)
	message := Message{Destination: "orders", Type: "t", Payload: 1, CorrelationID: newID()}
	must(t, Enqueue(t.Context(), tx, message))
	_, _ = tx.Exec(t.Context(), "SELECT 1 / 0")

	equal(t, errors.Is(tx.Commit(t.Context()), pgx.ErrTxCommitRollback), true)
	equal(t, errors.Is(Enqueue(t.Context(), tx, message), pgx.ErrTxClosed), true)
	equal(t, count(t, pool, "outbox.message WHERE correlation_id = $1", message.CorrelationID), 0)
}
