package outbox

import (
	"errors"
	"os"
	"testing"

	"gorm.io/driver/postgres"
	"gorm.io/gorm"
)

type receipt struct {
	Content []byte
	message Message
}

func (receipt) TableName() string { return "receipt" }

func (r receipt) AfterCreate(tx *gorm.DB) error { return EnqueueGORM(tx, r.message) }

func TestGORMEnqueuesOnlyInATransactionThatCommits(t *testing.T) {
	pool := connect(t)
	for _, mode := range []string{"default", "simple", "prepared"} {
		t.Run(mode, func(t *testing.T) {
			driver := postgres.New(postgres.Config{DSN: os.Getenv("DATABASE_URL"), PreferSimpleProtocol: mode == "simple"})
			db, err := gorm.Open(driver, &gorm.Config{PrepareStmt: mode == "prepared"})
			must(t, err)
			message := Message{
				Destination: "orders", Type: "t", Payload: []byte("\x08\x96\x01"), ContentType: "application/x-protobuf",
				CorrelationID: newID(), Headers: map[string]string{"tenant": "acme"},
			}
			enqueue := func(tx *gorm.DB) error { return EnqueueGORM(tx, message) }
			stored := "outbox.message WHERE correlation_id = $1"

			if enqueue(db) == nil {
				t.Fatal("it was enqueued outside a transaction")
			}
			declined := errors.New("declined")
			equal(t, db.Transaction(func(tx *gorm.DB) error { must(t, enqueue(tx)); return declined }), declined)
			must(t, db.Session(&gorm.Session{DryRun: true}).Transaction(enqueue))
			equal(t, count(t, pool, stored, message.CorrelationID), 0)

			must(t, db.Transaction(enqueue))
			must(t, db.Create(&receipt{Content: []byte{1}, message: message}).Error)
			equal(t, count(t, pool, stored+" AND payload = 'CJYB'", message.CorrelationID), 2)
		})
	}
}

func TestAGORMHandlersModelsHooksAndNestedTransactionsShareTheInboxsTransaction(t *testing.T) {
	pool, declined := connect(t), errors.New("declined")
	for _, prepare := range []bool{false, true} {
		db, received := openGORM(t, &gorm.Config{PrepareStmt: prepare}), Received{ID: newID()}
		message := Message{Destination: "orders", Type: "t", Payload: 1, CorrelationID: received.ID}
		create := func(tx *gorm.DB) error { return tx.Create(&receipt{Content: []byte{1}, message: message}).Error }
		deliver := func(result error) error {
			return HandleGORM(t.Context(), db, nil, "billing", received, func(tx *gorm.DB) error {
				must(t, create(tx))
				must(t, tx.Transaction(create))
				equal(t, tx.Transaction(func(savepoint *gorm.DB) error { must(t, create(savepoint)); return declined }), declined)
				return result
			})
		}
		stored := "outbox.message WHERE correlation_id = $1"

		equal(t, deliver(declined), declined)
		equal(t, count(t, pool, stored, received.ID), 0)

		must(t, deliver(nil))
		must(t, deliver(nil))
		equal(t, count(t, pool, stored, received.ID), 2)
		if EnqueueGORM(db, message) == nil {
			t.Fatal("db has kept the transaction")
		}
	}
}
