// Outbox relay 0.13.0, examples/go/outbox/gorm.go
// SPDX-License-Identifier: Apache-2.0
//
// Copy this file beside outbox.go and sql.go if you use GORM. It needs GORM 1.25 or newer.

package outbox

import (
	"context"
	"database/sql"
	"errors"

	"gorm.io/gorm"
)

// EnqueueGORM is EnqueueSQL for the tx of db.Transaction, or of a hook such as AfterCreate.
func EnqueueGORM(tx *gorm.DB, message Message) error {
	if _, ok := tx.Statement.ConnPool.(gorm.TxCommitter); !ok {
		return errors.New("outbox: not in a transaction")
	}
	query, args, err := message.SQL()
	if err != nil || tx.DryRun {
		return err
	}
	_, err = tx.Statement.ConnPool.ExecContext(tx.Statement.Context, query, args...)
	return err
}

// HandleGORM is HandleSQL with a handler that works like the function of db.Transaction.
func HandleGORM(ctx context.Context, db *gorm.DB, options *sql.TxOptions, consumer string, message Received, handler func(*gorm.DB) error) error {
	pool, err := db.DB()
	if err != nil {
		return err
	}
	return HandleSQL(ctx, pool, options, consumer, message, func(tx *sql.Tx) error {
		inTransaction := db.WithContext(ctx) // A copy, so db is unchanged.
		inTransaction.Statement.ConnPool = tx
		return handler(inTransaction)
	})
}
