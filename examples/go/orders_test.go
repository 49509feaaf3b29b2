package shop

import (
	"os"
	"testing"

	"github.com/jackc/pgx/v5"

	"shop/outbox"
)

func TestPlacingAnOrderEnqueuesItsEvent(t *testing.T) {
	ctx := t.Context()
	conn, err := pgx.Connect(ctx, os.Getenv("DATABASE_URL"))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close(ctx) // This rolls the transaction back.
	tx, err := conn.Begin(ctx)
	if err != nil {
		t.Fatal(err)
	}

	order := Order{ID: "0b7e2c1a-5d34-4f6b-8a90-1c2d3e4f5a6b", Customer: "Zoë", Cents: 1250}
	if err := PlaceOrder(ctx, tx, order); err != nil {
		t.Fatal(err)
	}

	messages, err := outbox.Enqueued(ctx, tx, "orders")
	if err != nil || len(messages) != 1 || messages[0].Type != "order.placed.v1" {
		t.Fatalf("enqueued %s, error %v", messages, err)
	}
}
