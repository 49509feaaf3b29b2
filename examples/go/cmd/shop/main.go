// Shop places one order, and then consumes the queues of orders and receipts until it is stopped.
package main

import (
	"context"
	"errors"
	"log"
	"os"
	"os/signal"
	"strconv"
	"sync"
	"syscall"

	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/service/sqs"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"shop"
	"shop/wake"
)

var waker wake.Waker

func main() {
	if err := run(os.Args[1:]); err != nil {
		log.Fatal(err)
	}
}

func run(args []string) error {
	if len(args) != 3 {
		return errors.New("usage: shop ORDER_UUID CUSTOMER CENTS")
	}
	cents, err := strconv.ParseInt(args[2], 10, 64)
	if err != nil {
		return err
	}

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	pool, err := pgxpool.New(ctx, os.Getenv("DATABASE_URL"))
	if err != nil {
		return err
	}
	defer pool.Close()
	defer waker.Flush()

	if err := checkOut(ctx, pool, shop.Order{ID: args[0], Customer: args[1], Cents: cents}); err != nil {
		return err
	}
	return consume(ctx, pool)
}

func checkOut(ctx context.Context, pool *pgxpool.Pool, order shop.Order) error {
	err := pgx.BeginFunc(ctx, pool, func(tx pgx.Tx) error {
		if err := shop.PlaceOrder(ctx, tx, order); err != nil {
			return err
		}
		return shop.SendReceipt(ctx, tx, order)
	})
	if err != nil {
		return err
	}
	waker.Wake() // Optional.
	return nil
}

func consume(ctx context.Context, pool *pgxpool.Pool) error {
	settings, err := config.LoadDefaultConfig(ctx)
	if err != nil {
		return err
	}
	client := sqs.NewFromConfig(settings)

	var pollers sync.WaitGroup
	pollers.Go(func() { poller{client, pool, os.Getenv("ORDERS_QUEUE_URL"), shop.Bill}.run(ctx) })
	pollers.Go(func() { poller{client, pool, os.Getenv("RECEIPTS_QUEUE_URL"), shop.StoreReceipt}.run(ctx) })
	pollers.Wait()
	return nil
}
