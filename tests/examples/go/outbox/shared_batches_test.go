package outbox

// Runs clients/batches.json. clients/README.md explains its format.

import (
	"cmp"
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

type batchCounts struct {
	Handled, Copies, Failed int
	NotTried                int `json:"not_tried"`
}

type sharedDelivery struct {
	RemainingMS int `json:"remaining_ms"`
	Records     []struct {
		ID          *int
		Body, Group string
	}
	Counts            batchCounts
	Reported, Effects []string
}

func sharedFile(t *testing.T, name string) string {
	text, err := os.ReadFile(filepath.Join(os.Getenv("REPOSITORY"), "clients", name))
	must(t, err)
	return string(text)
}

func TestWithEveryDriverEachSharedBatchGetsThePackagesAnswer(t *testing.T) {
	var cases []struct {
		Name, Via  string
		Deliveries []sharedDelivery
	}
	must(t, json.Unmarshal([]byte(sharedFile(t, "batches.json")), &cases))
	observer := connect(t)

	withEveryDriver(t, func(t *testing.T, db client) {
		for _, c := range cases {
			t.Run(c.Name, func(t *testing.T) {
				consumer := newID() // It also marks this case's effects.
				for _, d := range c.Deliveries {
					var handled, copies atomic.Int32
					remaining := time.Duration(cmp.Or(d.RemainingMS, 60_000)) * time.Millisecond
					result := invoke(t, d.event(c.Via), remaining, func(ctx context.Context, message Received) error {
						outcome := &copies
						err := db.handle(ctx, sql.LevelDefault, consumer, message, func(exec execute) error {
							outcome = &handled
							return act(exec, consumer, string(message.Body))
						})
						if err == nil {
							outcome.Add(1)
						}
						return err
					})

					if c.Via == "bus" { // Only SQS is supported, so the whole invocation fails.
						equal(t, result.err != nil && handled.Load() == 0, true)
						continue
					}
					must(t, result.err)
					equal(t, fmt.Sprint(result.reported), fmt.Sprint(d.Reported))
					failed := strings.Count(result.log, "message failed")
					equal(t, batchCounts{int(handled.Load()), int(copies.Load()), failed, loggedAsNotTried(result.log)}, d.Counts)

					var effects []string
					query := `SELECT array_agg(customer ORDER BY customer COLLATE "C") FROM ` + invoices
					must(t, observer.QueryRow(t.Context(), query, consumer).Scan(&effects))
					equal(t, fmt.Sprintf("%q", effects), fmt.Sprintf("%q", d.Effects))
				}
			})
		}
	})
}

func (d sharedDelivery) event(via string) any {
	records := []object{}
	for position, given := range d.Records {
		attributes := map[string]string{}
		if given.ID != nil {
			attributes["message_id"] = fmt.Sprintf("00000000-0000-0000-0000-%012d", *given.ID)
		}
		if via == "bus" {
			records = append(records, object{"detail-type": "t", "detail": object{"metadata": attributes, "data": given.Body}})
			continue
		}
		record := sqsRecord(given.Body, attributes, nil)
		record["messageId"] = strconv.Itoa(position)
		record["eventSourceARN"] = "arn:aws:sqs:us-east-1:000000000000:orders" + map[string]string{"fifo": ".fifo"}[via]
		record["attributes"] = object{"MessageGroupId": given.Group}
		records = append(records, record)
	}
	if via == "bus" {
		return records
	}
	return object{"Records": records}
}

func act(exec execute, id, body string) error {
	if err := exec(insertInvoice(id, body)); err != nil {
		return err
	}
	switch body {
	case "fail":
		return errors.New("declined")
	case "pass over":
		_ = exec("SELECT 1 / 0")
	case "undo":
		_ = exec("SAVEPOINT attempt; SELECT 1 / 0")
		return exec("ROLLBACK TO attempt")
	case "end":
		return exec("ROLLBACK")
	case "lose":
		return exec("SELECT pg_terminate_backend(pg_backend_pid())")
	case "fail over":
		return exec("SET SESSION CHARACTERISTICS AS TRANSACTION READ ONLY")
	case "hang":
		return exec("SELECT pg_sleep(60)")
	}
	return nil
}

func loggedAsNotTried(log string) (n int) {
	if match := regexp.MustCompile(`next delivery" count=(\d+)`).FindStringSubmatch(log); match != nil {
		n, _ = strconv.Atoi(match[1])
	}
	return n
}
