package main

import (
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"slices"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/service/sqs"
	"github.com/aws/aws-sdk-go-v2/service/sqs/types"
	"github.com/jackc/pgx/v5/pgxpool"

	"shop"
)

var order = shop.Order{ID: "3c9d1f52-7a41-4e08-b6d3-9e8f7a6b5c4d", Customer: "Zoë", Cents: 1250}

func TestOnlyACommitWakes(t *testing.T) {
	q, pool := newQueue(t), connect(t)

	if checkOut(t.Context(), pool, shop.Order{ID: "not a UUID"}) == nil {
		t.Fatal("an invalid order was placed")
	}
	q.expect(t)

	must(t, checkOut(t.Context(), pool, order))
	q.expect(t, "wake")
}

func TestAMissingWakeQueueFailsNoOrder(t *testing.T) {
	q := newQueue(t)
	t.Setenv("OUTBOX_WAKE_QUEUE_URL", q.url+"-missing")

	another := order
	another.ID = "7e2a5b90-1c64-4d3f-8b07-6a5c4d3e2f18"
	must(t, checkOut(t.Context(), connect(t), another))
	q.expect(t)
}

func TestAWakeNamesOnlyAValidSource(t *testing.T) {
	q := newQueue(t)
	for _, source := range []string{`a","b":"c`, "acme"} {
		t.Setenv("OUTBOX_SOURCE", source)
		waker.Wake()
	}
	q.expect(t, `{"source":"acme"}`)
}

func TestManySourcesAreAllWoken(t *testing.T) {
	q := newQueue(t)
	var want []string
	for source := 'a'; source <= 'm'; source++ {
		waker.WakeSource(string(source))
		want = append(want, fmt.Sprintf(`{"source":"%c"}`, source))
	}
	q.expect(t, want...)
}

func TestAFailedMessageStaysInItsQueueUntilItIsGivenUp(t *testing.T) {
	withID := map[string]types.MessageAttributeValue{"message_id": {DataType: aws.String("String"), StringValue: &order.ID}}
	for code, attributes := range map[string]map[string]types.MessageAttributeValue{"no_handler": withID, "no_message_id": nil} {
		q, pool := newQueue(t), connect(t)
		sent, err := q.client.SendMessage(t.Context(), &sqs.SendMessageInput{QueueUrl: &q.url, MessageBody: aws.String("{}"), MessageAttributes: attributes})
		must(t, err)
		id := map[string]string{"no_handler": order.ID, "no_message_id": *sent.MessageId}[code]
		p := poller{q.client, pool, q.url, shop.Bill}

		must(t, p.poll(t.Context()))
		must(t, p.poll(t.Context()))
		var givenUp int
		must(t, pool.QueryRow(t.Context(), `SELECT (outbox.give_up(consumer, ARRAY[inbox_id], 'test', '{}', 'poison')).n_given_up
			FROM outbox.failing WHERE message_id = $1 AND error_type = $2 AND n_deliveries = 2`, id, code).Scan(&givenUp))

		must(t, p.poll(t.Context()))
		q.expect(t)
	}
}

type queue struct {
	client *sqs.Client
	url    string
}

// newQueue creates a queue on the emulator, and makes it the wake queue.
func newQueue(t *testing.T) queue {
	if os.Getenv("AWS_ENDPOINT_URL") == "" {
		t.Fatal("set AWS_ENDPOINT_URL to an emulator")
	}
	settings, err := config.LoadDefaultConfig(t.Context())
	must(t, err)
	client := sqs.NewFromConfig(settings)

	created, err := client.CreateQueue(t.Context(), &sqs.CreateQueueInput{
		QueueName:  aws.String("go-" + rand.Text()),
		Attributes: map[string]string{"VisibilityTimeout": "0"},
	})
	must(t, err)
	t.Cleanup(func() {
		_, err := client.DeleteQueue(context.Background(), &sqs.DeleteQueueInput{QueueUrl: created.QueueUrl})
		must(t, err)
	})
	t.Setenv("OUTBOX_WAKE_QUEUE_URL", *created.QueueUrl)
	return queue{client, *created.QueueUrl}
}

// expect waits for pending wakes, and compares the queue's sorted bodies.
func (q queue) expect(t *testing.T, want ...string) {
	t.Helper()
	waker.Flush()

	var got []string
	for {
		reply, err := q.client.ReceiveMessage(t.Context(), &sqs.ReceiveMessageInput{QueueUrl: &q.url, VisibilityTimeout: 600})
		must(t, err)
		if len(reply.Messages) == 0 {
			break
		}
		got = append(got, *reply.Messages[0].Body)
	}

	slices.Sort(got)
	if !slices.Equal(got, want) {
		t.Fatalf("got %q, want %q", got, want)
	}
}

func connect(t *testing.T) *pgxpool.Pool {
	pool, err := pgxpool.New(t.Context(), os.Getenv("DATABASE_URL"))
	must(t, err)
	t.Cleanup(pool.Close)
	return pool
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
