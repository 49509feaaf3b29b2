package shop

import (
	"context"

	"github.com/jackc/pgx/v5"

	"shop/db"
	"shop/outbox"
)

// Order is also the payload of order.placed.v1.
type Order struct {
	ID       string `json:"order_id"`
	Customer string `json:"customer"`
	Cents    int64  `json:"cents"`
}

// PlaceOrder saves an order and its message.
func PlaceOrder(ctx context.Context, tx pgx.Tx, order Order) error {
	if err := db.New(tx).CreateOrder(ctx, db.CreateOrderParams(order)); err != nil {
		return err
	}
	return outbox.Enqueue(ctx, tx, outbox.Message{
		Destination:   "orders",
		Type:          "order.placed.v1",
		Payload:       order,
		CorrelationID: "order-" + order.ID,
	})
}
