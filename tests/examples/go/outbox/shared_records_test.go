package outbox

// Runs clients/records.json. clients/README.md explains its format.

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
)

type recordCase struct {
	Name, Routes, Body, Unreadable string
	Attributes                     map[string]string
	Binary                         []string
	Record                         object
	Read                           struct {
		Body       *string
		Bytes      []byte
		Attributes map[string]string
		Group      string `json:"message_group"`
	}
}

type recordTable struct {
	MessageID string `json:"message_id"`
	Routes    map[string][]string
	Cases     []recordCase
	Batches   []struct {
		Name  string
		Input any
	}
}

func sharedRecords(t *testing.T) (table recordTable) {
	text := sharedFile(t, "records.json")
	must(t, json.Unmarshal([]byte(text), &table))
	deep := strings.Repeat("[", 20_000) + strings.Repeat("]", 20_000)
	must(t, json.Unmarshal([]byte(strings.NewReplacer("$ID", table.MessageID, "$BUCKET", "bucket", "$DEEP", deep).Replace(text)), &table))
	return table
}

// An answer is a message that has reached the handler, or the text of its refusal.
type answer struct {
	message        *Received
	group, refusal string
}

func TestEachSharedRecordGetsThePackagesAnswerOrAFittingRefusal(t *testing.T) {
	table, pool := sharedRecords(t), connect(t)
	for _, c := range table.Cases {
		routes := table.Routes[c.Routes]
		if c.Record != nil {
			routes = []string{"record"}
		}
		for _, route := range routes {
			t.Run(c.Name+"/"+route, func(t *testing.T) {
				got := c.deliver(t, pool, route)

				if reason := c.refusalFor(route); reason != "" {
					if got.message != nil || !regexp.MustCompile(reason).MatchString(got.refusal) || strings.Contains(got.refusal, "s3cret") {
						t.Fatalf("got %+v, want a refusal with %q", got, reason)
					}
					return
				}
				equal(t, got.refusal, "")
				body, attributes := *cmp.Or(c.Read.Body, &c.Body), c.Attributes
				if c.Read.Bytes != nil {
					body = string(c.Read.Bytes)
				}
				if c.Read.Attributes != nil {
					attributes = c.Read.Attributes
				}
				equal(t, string(got.message.Body), body)
				equal(t, toJSON(t, got.message.Attributes), toJSON(t, attributes))
				equal(t, [3]string{got.message.ID, got.message.Type, got.group}, [3]string{table.MessageID, attributes["message_type"], c.Read.Group})
			})
		}
	}
}

func TestNoSharedBatchOfEventsIsAcknowledged(t *testing.T) {
	for _, batch := range sharedRecords(t).Batches {
		result := invoke(t, batch.Input, time.Minute, func(context.Context, Received) error { return nil })
		if result.err == nil && len(result.reported) == 0 {
			t.Errorf("%s: it was acknowledged", batch.Name)
		}
	}
}

// refusalFor returns a pattern for the refusal, or "" if the copy must read the record.
func (c recordCase) refusalFor(route string) string {
	const anyWrapper = "SNS notification|from a bus|CloudEvent"
	hasID := c.Attributes["message_id"] != "" || strings.Contains(fmt.Sprint(c.Record["messageAttributes"]), "message_id")
	switch {
	case route != "polled" && route != "record" && !strings.HasSuffix(route, "sqs"):
		return "not an SQS event"
	case strings.HasSuffix(route, "sns sqs"):
		return "SNS notification"
	case strings.HasPrefix(route, "bus"):
		return "from a bus"
	case c.Attributes["ExtendedPayloadSize"] != "":
		return "in S3"
	case c.Unreadable != "":
		return "no attribute message_id|not a UUID|not valid base64|no body|cannot unmarshal|" + anyWrapper
	case !hasID:
		return anyWrapper
	case c.Attributes["content_type"] == "application/cloudevents+json", strings.HasPrefix(c.Name, "the relay's envelope"):
		return "CloudEvent"
	}
	return ""
}

func (c recordCase) deliver(t *testing.T, pool *pgxpool.Pool, route string) (got answer) {
	handle := func(ctx context.Context, message Received) error {
		return Handle(ctx, pool, newID(), message, func(pgx.Tx) error {
			got = answer{message: &message, group: MessageGroup(ctx)}
			return nil
		})
	}

	if route == "polled" {
		message, err := Read(c.Body, c.Attributes)
		if err == nil {
			err = handle(t.Context(), message)
		}
		if err != nil {
			got.refusal = err.Error()
		}
		return got
	}

	result := invoke(t, c.event(t, route), time.Minute, handle)
	if result.err != nil {
		got.refusal = result.err.Error()
	} else if len(result.reported) > 0 {
		got.refusal = result.log
	}
	return got
}

// event returns what Lambda gets after this route.
func (c recordCase) event(t *testing.T, route string) object {
	if route == "record" {
		return object{"Records": []object{c.Record}}
	}
	var record object
	body, attributes := c.Body, c.Attributes
	for _, step := range strings.Fields(route) {
		record = wrap(t, step, body, attributes, c.Binary)
		body, attributes = toJSON(t, record), nil
	}
	switch {
	case route == "sns":
		return object{"Records": []object{{"Sns": record}}}
	case strings.HasSuffix(route, "sqs"):
		return object{"Records": []object{record}}
	}
	return record
}

func wrap(t *testing.T, step, body string, attributes map[string]string, binary []string) object {
	var parsed object
	switch step {
	case "sqs":
		return sqsRecord(body, attributes, binary)
	case "sns":
		values := object{}
		for name, value := range attributes {
			values[name] = object{"Value": value}
		}
		return object{"Type": "Notification", "Message": body, "MessageAttributes": values}
	case "bus":
		var data any = body
		if strings.HasPrefix(body, "{") {
			data = json.RawMessage(body)
		}
		return object{"detail-type": "t", "detail": object{"metadata": attributes, "data": data}}
	case "bus_with_id":
		must(t, json.Unmarshal([]byte(body), &parsed))
		parsed["_outbox"] = attributes
		return object{"detail-type": "t", "detail": parsed}
	}
	equal(t, step, "detail")
	must(t, json.Unmarshal([]byte(body), &parsed))
	return parsed["detail"].(object)
}

func sqsRecord(body string, attributes map[string]string, binary []string) object {
	values := object{}
	for name, value := range attributes {
		if slices.Contains(binary, name) {
			values[name] = object{"binaryValue": []byte(value)}
		} else {
			values[name] = object{"stringValue": value}
		}
	}
	return object{"messageId": "1", "body": body, "messageAttributes": values}
}
