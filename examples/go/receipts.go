package shop

import (
	"context"
	"encoding/binary"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"shop/outbox"
)

// SendReceipt enqueues a payload of bytes.
func SendReceipt(ctx context.Context, tx pgx.Tx, order Order) error {
	// This is what proto.Marshal returns for `message Receipt { int64 cents = 1; }`.
	receipt := binary.AppendUvarint([]byte{0x08}, uint64(order.Cents))

	return outbox.Enqueue(ctx, tx, outbox.Message{
		Destination: "receipts",
		Type:        "receipt.issued.v1",
		Payload:     receipt,
		ContentType: "application/x-protobuf",
	})
}

// StoreReceipt saves those bytes once.
func StoreReceipt(ctx context.Context, pool *pgxpool.Pool, message outbox.Received) error {
	return outbox.Handle(ctx, pool, "receipts", message, func(tx pgx.Tx) error {
		if message.Type != "receipt.issued.v1" {
			return outbox.NoHandler(message)
		}
		_, err := tx.Exec(ctx, "INSERT INTO receipt (content) VALUES ($1)", message.Body)
		return err
	})
}
