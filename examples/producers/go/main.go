// An order and its message in one transaction, by pgx.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"

	"github.com/google/uuid"
	"github.com/jackc/pgx/v5"
)

// Order is an order as a customer sends it.
type Order struct {
	ID       uuid.UUID `json:"order_id"` // Made once by the application, not by each try to place the order.
	Customer string    `json:"customer"`
	Cents    int       `json:"cents"`
}

var errDeclined = errors.New("the payment was declined")

// charge is the last step of placing an order, and one that can fail.
func (o Order) charge() error {
	if o.Cents > 100_000 {
		return errDeclined
	}
	return nil
}

var waker Waker

func placeOrder(ctx context.Context, conn *pgx.Conn, order Order) error {
	event, err := json.Marshal(order)
	if err != nil {
		return err
	}
	err = pgx.BeginFunc(ctx, conn, func(tx pgx.Tx) error {
		_, err := tx.Exec(ctx,
			`INSERT INTO shop_order (id, customer, cents) VALUES ($1, $2, $3) ON CONFLICT (id) DO NOTHING`,
			order.ID, order.Customer, order.Cents)
		if err != nil {
			return err
		}
		// The message id comes from the event's type and the order's id, so a retry inserts nothing.
		_, err = tx.Exec(ctx,
			`SELECT outbox.enqueue(
			     destination => 'orders', message_type => 'order.placed.v1', payload => $1,
			     message_group => $2, correlation_id => $3,
			     message_id => outbox.message_id_for('order.placed.v1', $2::text)
			 )`,
			string(event), order.ID.String(), "order-"+order.ID.String())
		if err != nil {
			return err
		}
		return order.charge() // An error rolls the transaction back.
	})
	if err == nil {
		waker.Wake()
	}
	return err
}

// run places an order twice and has another one declined; it prints the ids of both. `check` verifies what became of it.
func run(ctx context.Context) error {
	conn, err := pgx.Connect(ctx, os.Getenv("DATABASE_URL"))
	if err != nil {
		return err
	}
	defer conn.Close(ctx)
	defer waker.Flush()

	order := Order{ID: uuid.New(), Customer: `Zoë "½" O'Neill`, Cents: 1250}
	if os.Getenv("SHOP_ONLY_DECLINED") == "" {
		if err := placeOrder(ctx, conn, order); err != nil {
			return err
		}
		// Again, as after a COMMIT whose answer was lost: nothing is there twice.
		if err := placeOrder(ctx, conn, order); err != nil {
			return err
		}
	}

	dear := Order{ID: uuid.New(), Customer: order.Customer, Cents: 125_000}
	switch err := placeOrder(ctx, conn, dear); {
	case err == nil:
		return errors.New("an order that costs too much was placed")
	case !errors.Is(err, errDeclined):
		return err
	}
	fmt.Println(order.ID, dear.ID)
	return nil
}

func main() {
	if err := run(context.Background()); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}
