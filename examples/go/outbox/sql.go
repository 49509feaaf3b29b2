// Outbox relay 0.13.0, examples/go/outbox/sql.go
// SPDX-License-Identifier: Apache-2.0
//
// Copy this file beside outbox.go if you use database/sql, or a library on top of it.

package outbox

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
)

// EnqueueSQL stores a message, which the relay sends if tx commits.
func EnqueueSQL(ctx context.Context, tx *sql.Tx, message Message) error {
	query, args, err := message.SQL()
	if err != nil {
		return err
	}
	_, err = tx.ExecContext(ctx, query, args...)
	return err
}

// EnqueuedSQL returns the messages that tx has enqueued, with their headers as attributes.
// Use it only in tests, because it scans the whole table.
func EnqueuedSQL(ctx context.Context, tx *sql.Tx, destination string) ([]Received, error) {
	stored, err := tx.QueryContext(ctx, enqueuedSQL, destination)
	if err != nil {
		return nil, err
	}
	defer stored.Close()
	return readEnqueued(stored)
}

// HandleSQL runs handler in a new transaction, unless this consumer has already handled the message. The options may be nil.
// It returns nil only if the handler's work is committed, now or earlier. Only then delete the message.
// It logs a failure, and records it for `outbox status`. A message that an operator has given up counts as handled.
func HandleSQL(ctx context.Context, pool *sql.DB, options *sql.TxOptions, consumer string, message Received, handler func(*sql.Tx) error) error {
	borrow := func(ctx context.Context, use func(session) error) error { return borrowSQL(ctx, pool, options, use) }
	return handleMessage(ctx, borrow, consumer, message, func(db session) error { return handler(db.(*sqlSession).tx) })
}

func borrowSQL(ctx context.Context, pool *sql.DB, options *sql.TxOptions, use func(session) error) error {
	// Some drivers notice only at BEGIN that an idle connection has died. Like sql.DB.BeginTx, this then tries the next.
	for retries := pool.Stats().Idle; ; retries-- {
		conn, err := pool.Conn(ctx)
		if err != nil {
			return connectError(ctx, err)
		}
		db := &sqlSession{conn: conn, options: options}
		err = func() error {
			defer conn.Close()
			return use(db)
		}()
		if db.tx != nil || retries == 0 || !errors.As(err, &unavailableError{}) {
			return err
		}
	}
}

type sqlSession struct {
	conn    *sql.Conn
	options *sql.TxOptions
	tx      *sql.Tx
}

func (s *sqlSession) transact(ctx context.Context, work func() error) (err error) {
	if s.tx, err = s.conn.BeginTx(ctx, s.options); err != nil {
		return earlyError{err}
	}
	defer func() { _ = s.tx.Rollback() }()

	// lib/pq begins with READ WRITE, so it would go on writing to a retired primary that was made read-only.
	var readOnly string
	if err := s.queryRow(ctx, "SHOW default_transaction_read_only").Scan(&readOnly); err != nil {
		return earlyError{err}
	}
	if readOnly == "on" {
		return earlyError{errors.New("outbox: the connection is read-only")}
	}

	if err := work(); err != nil {
		return err
	}
	return s.tx.Commit()
}

func (s *sqlSession) exec(ctx context.Context, query string, args ...any) error {
	_, err := s.tx.ExecContext(ctx, query, args...)
	return err
}

func (s *sqlSession) queryRow(ctx context.Context, query string, args ...any) row {
	return s.tx.QueryRowContext(ctx, query, args...)
}

func (s *sqlSession) queryOutside(ctx context.Context, query string) row {
	return s.conn.QueryRowContext(ctx, query)
}

func (s *sqlSession) queryAlone(ctx context.Context, target any, query string, args ...any) error {
	own := sqlSession{conn: s.conn, options: &sql.TxOptions{Isolation: sql.LevelReadCommitted}}
	return own.transact(ctx, func() error { return own.queryRow(ctx, query, args...).Scan(target) })
}

func (s *sqlSession) discard(ctx context.Context) {
	// After pgx's OpenDBFromPool, closing alone would return the connection to that pool.
	_, _ = s.conn.ExecContext(ctx, "SELECT pg_terminate_backend(pg_backend_pid())")
	_ = s.conn.Raw(func(any) error { return driver.ErrBadConn })
}
