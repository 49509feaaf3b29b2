package outbox

import (
	"errors"

	"gorm.io/gorm"
)

// EnqueueGORM is Enqueue for the tx of db.Transaction, or of a hook such as AfterCreate.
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
