// Outbox relay 0.13.0, examples/go/outbox/pgx.go
// SPDX-License-Identifier: Apache-2.0
//
// Copy this file beside outbox.go if you use pgx. It needs pgx 5.3 or newer.

package outbox

import (
	"context"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
)

// Enqueue stores a message, which the relay sends if tx commits.
func Enqueue(ctx context.Context, tx pgx.Tx, message Message) error {
	query, args, err := message.SQL()
	if err != nil {
		return err
	}
	_, err = tx.Exec(ctx, query, args...)
	return err
}

// Enqueued returns the messages that tx has enqueued, with their headers as attributes.
// Use it only in tests, because it scans the whole table.
func Enqueued(ctx context.Context, tx pgx.Tx, destination string) ([]Received, error) {
	stored, err := tx.Query(ctx, enqueuedSQL, destination)
	if err != nil {
		return nil, err
	}
	defer stored.Close()
	return readEnqueued(stored)
}

// Handle runs handler in a new transaction, unless this consumer has already handled the message.
// It returns nil only if the handler's work is committed, now or earlier. Only then delete the message.
// It logs a failure, and records it for `outbox status`. A message that an operator has given up counts as handled.
func Handle(ctx context.Context, pool *pgxpool.Pool, consumer string, message Received, handler func(pgx.Tx) error) error {
	return HandleTx(ctx, pool, pgx.TxOptions{}, consumer, message, handler)
}

// HandleTx is Handle with options for the transaction, such as its isolation level.
func HandleTx(ctx context.Context, pool *pgxpool.Pool, options pgx.TxOptions, consumer string, message Received, handler func(pgx.Tx) error) error {
	borrow := func(ctx context.Context, use func(session) error) error {
		conn, err := pool.Acquire(ctx)
		if err != nil {
			return connectError(ctx, err)
		}
		defer conn.Release()
		return use(&pgxSession{conn: conn.Conn(), options: options})
	}
	return handleMessage(ctx, borrow, consumer, message, func(db session) error { return handler(db.(*pgxSession).tx) })
}

type pgxSession struct {
	conn    *pgx.Conn
	options pgx.TxOptions
	tx      pgx.Tx
}

func (s *pgxSession) transact(ctx context.Context, work func() error) (err error) {
	if s.tx, err = s.conn.BeginTx(ctx, s.options); err != nil {
		return earlyError{err}
	}
	defer func() { _ = s.tx.Rollback(ctx) }() // If that fails, pgx closes the connection.

	if err := work(); err != nil {
		return err
	}
	return s.tx.Commit(ctx)
}

func (s *pgxSession) exec(ctx context.Context, query string, args ...any) error {
	_, err := s.tx.Exec(ctx, query, args...)
	return err
}

func (s *pgxSession) queryRow(ctx context.Context, query string, args ...any) row {
	return s.tx.QueryRow(ctx, query, args...)
}

func (s *pgxSession) queryOutside(ctx context.Context, query string) row {
	return s.conn.QueryRow(ctx, query)
}

func (s *pgxSession) queryAlone(ctx context.Context, target any, query string, args ...any) error {
	return pgx.BeginTxFunc(ctx, s.conn, pgx.TxOptions{IsoLevel: pgx.ReadCommitted}, func(tx pgx.Tx) error {
		return tx.QueryRow(ctx, query, args...).Scan(target)
	})
}

func (s *pgxSession) discard(ctx context.Context) { _ = s.conn.Close(ctx) }
