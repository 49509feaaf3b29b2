package main

import (
	"encoding/json"
	"os"
	"testing"

	"github.com/aws/aws-lambda-go/events"
	"github.com/aws/aws-lambda-go/lambda"
	"github.com/jackc/pgx/v5/pgxpool"
)

func TestTheFunctionFailsIfOneMessageFailsAndBillsTheOthersOnce(t *testing.T) {
	const orderID = "8d0e6b1a-42c7-4f35-9a18-5b7c3e2d1f60"
	pool, err := pgxpool.New(t.Context(), os.Getenv("DATABASE_URL"))
	if err != nil {
		t.Fatal(err)
	}
	defer pool.Close()
	broken := record("5a1f7c93-0d2e-4b68-8c41-7e9a6d3b2f05", "order.placed.v1", "not JSON")
	good := record("c47b2e08-6f19-4a5d-b3e7-1d8f0a9c6e24", "order.placed.v1", `{"order_id": "`+orderID+`", "customer": "Zoë", "cents": 1250}`)
	unknown := record("0b9d4e71-3c5a-4f28-a6e0-92f1c7d8b354", "order.cancelled.v1", good.Body)
	retired := record(good.MessageId, "order.placed.v0", good.Body)

	for _, delivery := range []struct {
		name    string
		records []events.SQSMessage
		fails   bool
	}{
		{"one message fails", []events.SQSMessage{broken, good}, true},
		{"the batch comes again", []events.SQSMessage{broken, good}, true},
		{"only the finished message comes again", []events.SQSMessage{good}, false},
		{"the type is unknown", []events.SQSMessage{unknown}, true},
		{"the unknown type was not recorded", []events.SQSMessage{unknown}, true},
		{"a finished message needs no handler", []events.SQSMessage{retired}, false},
		{"the event is not from SQS", nil, true},
	} {
		event, err := json.Marshal(events.SQSEvent{Records: delivery.records})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := lambda.NewHandler(handler(pool)).Invoke(t.Context(), event); (err != nil) != delivery.fails {
			t.Fatalf("%s: the invocation's error is %v", delivery.name, err)
		}

		var invoices int
		err = pool.QueryRow(t.Context(), "SELECT count(*) FROM invoice WHERE order_id = $1", orderID).Scan(&invoices)
		if err != nil || invoices != 1 {
			t.Fatalf("%s: %d invoices, error %v", delivery.name, invoices, err)
		}
	}
}

func record(messageID, messageType, body string) events.SQSMessage {
	attributes := map[string]events.SQSMessageAttribute{
		"message_id":   {DataType: "String", StringValue: &messageID},
		"message_type": {DataType: "String", StringValue: &messageType},
	}
	return events.SQSMessage{MessageId: messageID, Body: body, MessageAttributes: attributes}
}
