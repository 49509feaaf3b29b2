package outbox

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
)

const invoices = "invoice WHERE order_id = $1"

func doNothing(pgx.Tx) error { return nil }

// bill handles a message by writing an invoice and then calling finish. It turns a panic into an error.
func bill(ctx context.Context, pool *pgxpool.Pool, id string, finish func(pgx.Tx) error) (err error) {
	defer func() {
		if cause := recover(); cause != nil {
			err = fmt.Errorf("panic: %v", cause)
		}
	}()
	return Handle(ctx, pool, "billing", Received{ID: id}, func(tx pgx.Tx) error {
		if _, err := tx.Exec(ctx, "INSERT INTO invoice VALUES ($1, 'Zoë', 1)", id); err != nil {
			return err
		}
		return finish(tx)
	})
}

func TestUncommittedWorkFailsTheMessageAndItsRetryHasOneEffect(t *testing.T) {
	var ctx context.Context
	var cancel context.CancelFunc
	ignoring := func(sql string) func(pgx.Tx) error {
		return func(tx pgx.Tx) error { _, _ = tx.Exec(ctx, sql); return nil }
	}
	handlers := map[string]func(pgx.Tx) error{
		"returns an error":     func(pgx.Tx) error { return errors.New("declined") },
		"panics":               func(pgx.Tx) error { panic("declined") },
		"is cancelled":         func(pgx.Tx) error { cancel(); return nil },
		"commits":              func(tx pgx.Tx) error { _ = tx.Commit(ctx); return nil },
		"rolls back":           func(tx pgx.Tx) error { return tx.Rollback(ctx) },
		"leaves rows open":     func(tx pgx.Tx) error { _, err := tx.Query(ctx, "SELECT 1"); return err },
		"ignores an SQL error": ignoring("SELECT 1 / 0"),
		"commits in SQL":       ignoring("COMMIT"),
		"rolls back in SQL":    ignoring("ROLLBACK"),
		"begins again":         ignoring("ROLLBACK AND CHAIN"),
		"loses its connection": ignoring("SELECT pg_terminate_backend(pg_backend_pid())"),
		"fails at the commit":  ignoring("CREATE TEMP TABLE t (n int UNIQUE INITIALLY DEFERRED); INSERT INTO t VALUES (1), (1)"),
	}

	inEveryMode(t, "none", func(t *testing.T, pool *pgxpool.Pool) {
		for name, handler := range handlers {
			t.Run(name, func(t *testing.T) {
				ctx, cancel = context.WithCancel(t.Context())
				defer cancel()
				id := newID()

				if bill(ctx, pool, id, handler) == nil {
					t.Fatal("the message was acknowledged")
				}
				equal(t, count(t, pool, invoices, id), 0)

				must(t, bill(t.Context(), pool, id, doNothing))
				must(t, bill(t.Context(), pool, id, doNothing))
				equal(t, count(t, pool, invoices, id), 1)
			})
		}
	})
}

func TestAHandlerCanGoOnAfterAnErrorInASavepoint(t *testing.T) {
	pool, id := connect(t), newID()

	must(t, bill(t.Context(), pool, id, func(tx pgx.Tx) error {
		_ = pgx.BeginFunc(t.Context(), tx, func(savepoint pgx.Tx) error {
			_, err := savepoint.Exec(t.Context(), "SELECT 1 / 0")
			return err
		})
		return nil
	}))

	equal(t, count(t, pool, invoices, id), 1)
}

func TestConcurrentDuplicatesHaveOneEffect(t *testing.T) {
	pool, id := connect(t), newID()
	slowly := func(tx pgx.Tx) error { _, err := tx.Exec(t.Context(), "SELECT pg_sleep(0.2)"); return err }

	var deliveries sync.WaitGroup
	failures := make([]error, 4)
	for i := range failures {
		deliveries.Go(func() { failures[i] = bill(t.Context(), pool, id, slowly) })
	}
	deliveries.Wait()

	must(t, errors.Join(failures...))
	equal(t, count(t, pool, invoices, id), 1)
}

func TestEachSourceHasItsOwnInboxID(t *testing.T) {
	pool, id, consumer := connect(t), newID(), newID()

	for _, source := range []string{"", "default", "acme"} {
		message := Received{ID: strings.ToUpper(id), Attributes: map[string]string{"outbox_source": source}}
		must(t, Handle(t.Context(), pool, consumer, message, doNothing))
	}

	rows := "outbox.inbox WHERE consumer = $1"
	equal(t, count(t, pool, rows, consumer), 2)
	equal(t, count(t, pool, rows+" AND message_id IN ($2, left(encode(sha256($3), 'hex'), 32)::uuid)", consumer, id, []byte("acme:"+id)), 2)
}

func TestInboxRowsExpireAndAreDeletedBetweenMessages(t *testing.T) {
	owner, consumer, id := connect(t), connect(t, asRole("outbox_consumer")), newID()
	must(t, Handle(t.Context(), consumer, "billing", Received{ID: id}, doNothing))
	_, err := owner.Exec(t.Context(), "UPDATE outbox.inbox SET expires_at = expires_at - interval '71 days' WHERE message_id = $1", id)
	must(t, err)

	for n := 0; count(t, owner, "outbox.inbox WHERE message_id = $1", id) > 0; n++ {
		if n == 3000 { // By chance, that happens less than once in a trillion runs.
			t.Fatal("the expired row is still there")
		}
		must(t, Handle(t.Context(), consumer, "billing", Received{ID: newID()}, doNothing))
	}
}

func TestAnUnreadableMessageIsRefused(t *testing.T) {
	pool := connect(t)
	for want, attributes := range map[string]map[string]string{
		"raw delivery": nil,
		"not a UUID":   {"message_id": "42"},
		"in S3":        {"message_id": newID(), "ExtendedPayloadSize": "2000000"},
		"CloudEvent":   {"message_id": newID(), "content_type": "application/cloudevents+json"},
		"base64":       {"message_id": newID(), "content_transfer_encoding": "base64"},
	} {
		message, err := Read("{}", attributes)
		if err == nil {
			err = Handle(t.Context(), pool, "billing", message, doNothing)
		}
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want an error with %q", err, want)
		}
	}
}
