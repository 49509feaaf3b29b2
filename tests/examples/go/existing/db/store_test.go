package db

import (
	"context"
	"os"
	"testing"

	"github.com/jackc/pgx/v5/pgxpool"
)

var ctx = context.Background()

func TestATransferMovesAllOrNothing(t *testing.T) {
	store := newStore(t)
	must(t, store.Open(ctx, "Zoë", 100))
	must(t, store.Open(ctx, "Ada", 0))

	must(t, store.Transfer(ctx, "Zoë", "Ada", 60))
	if store.Transfer(ctx, "Zoë", "Ada", 60) == nil {
		t.Fatal("the account was overdrawn")
	}

	expectBalance(t, store, "Ada", 60)
}

func newStore(t *testing.T) *Store {
	pool, err := pgxpool.New(ctx, os.Getenv("DATABASE_URL"))
	must(t, err)
	t.Cleanup(pool.Close)
	_, err = pool.Exec(ctx, "TRUNCATE account")
	must(t, err)
	return NewStore(pool)
}

func expectBalance(t *testing.T, store *Store, name string, want int64) {
	t.Helper()
	if cents, err := store.Balance(ctx, name); err != nil || cents != want {
		t.Fatalf("got %d and error %v, want %d", cents, err, want)
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
