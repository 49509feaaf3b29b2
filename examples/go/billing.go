package shop

import (
	"context"
	"encoding/json"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"shop/db"
	"shop/outbox"
)

// Bill writes one invoice, however often the message arrives.
func Bill(ctx context.Context, pool *pgxpool.Pool, message outbox.Received) error {
	return outbox.Handle(ctx, pool, "billing", message, func(tx pgx.Tx) error {
		if message.Type != "order.placed.v1" {
			return outbox.NoHandler(message)
		}
		var order Order
		if err := json.Unmarshal(message.Body, &order); err != nil {
			return err
		}
		invoice := db.CreateInvoiceParams{OrderID: order.ID, Customer: order.Customer, Cents: order.Cents}
		return db.New(tx).CreateInvoice(ctx, invoice)
	})
}
