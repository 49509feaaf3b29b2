// Billing is a Lambda function that consumes the queue of orders.
package main

import (
	"context"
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

func handler(pool *pgxpool.Pool) func(context.Context, events.SQSEvent) (events.SQSEventResponse, error) {
	return func(ctx context.Context, event events.SQSEvent) (events.SQSEventResponse, error) {
		return outbox.Consume(ctx, event, func(ctx context.Context, message outbox.Received) error {
			return shop.Bill(ctx, pool, message)
		})
	}
}
