package db

// The check adds this test to the existing service after it has followed the page.

import (
	"testing"

	"github.com/jackc/pgx/v5"

	"shop/outbox"
)

func TestOnlyACommittedDepositIsEnqueuedAndItIsHandledOnce(t *testing.T) {
	store := newStore(t)
	must(t, store.Open(ctx, "Zoë", 0))
	message := outbox.Message{Destination: "deposits", Type: "deposited", Payload: map[string]int{"cents": 5}}
	deposit := func(cents int64) error {
		return store.execTx(ctx, func(q *Queries) error {
			must(t, q.Enqueue(ctx, message))
			return q.Add(ctx, "Zoë", cents)
		})
	}

	if store.Enqueue(ctx, message) == nil || deposit(-1) == nil {
		t.Fatal("a call outside a transaction, or an overdraft, succeeded")
	}
	must(t, deposit(5))

	var id, body string
	must(t, store.pool.QueryRow(ctx, "SELECT (SELECT message_id::text FROM outbox.message), payload FROM outbox.message").Scan(&id, &body))
	received, err := outbox.Read(body, map[string]string{"message_id": id})
	must(t, err)
	for i := 0; i < 2; i++ {
		must(t, outbox.Handle(ctx, store.pool, "bonus", received, func(tx pgx.Tx) error { return New(tx).Add(ctx, "Zoë", 1) }))
	}
	expectBalance(t, store, "Zoë", 6)
}
