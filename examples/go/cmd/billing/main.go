// Billing is a Lambda function that consumes the queue of orders.
package main

import (
	"context"
	"errors"
	"log"
	"os"

	"github.com/aws/aws-lambda-go/events"
	"github.com/aws/aws-lambda-go/lambda"
	"github.com/jackc/pgx/v5/pgxpool"

	"shop"
	"shop/outbox"
)

func main() {
	pool, err := pgxpool.New(context.Background(), os.Getenv("DATABASE_URL"))
	if err != nil {
		log.Fatal(err)
	}
	lambda.Start(handler(pool))
}

func handler(pool *pgxpool.Pool) func(context.Context, events.SQSEvent) error {
	return func(ctx context.Context, event events.SQSEvent) error {
		response, err := outbox.Consume(ctx, event, func(ctx context.Context, message outbox.Received) error {
			return shop.Bill(ctx, pool, message)
		})
		if len(response.BatchItemFailures) > 0 {
			return errors.New("the batch must be delivered again")
		}
		return err
	}
}
