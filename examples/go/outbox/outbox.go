// Outbox relay 0.13.0, examples/go/outbox/outbox.go
// SPDX-License-Identifier: Apache-2.0
//
// Copy this file, and pgx.go or sql.go for your driver. It needs Go 1.27 or newer.

// Package outbox enqueues messages in your transaction, and handles each received message once.
package outbox

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"math/rand"
	"reflect"
	"regexp"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// Message is a message to enqueue. The first three fields are required.
type Message struct {
	Destination string
	Type        string
	Payload     any // A string, and any slice, array or buffer of bytes, is used as it is. An object becomes JSON.

	IdempotencyKey string // Names one event. A second message with this Destination, Type and key is dropped.
	Group          string
	Headers        map[string]string
	AvailableAt    time.Time
	ContentType    string
	CorrelationID  string
	Traceparent    string
	Tracestate     string
}

// Keep the casts. In its modes for poolers pgx sends no types, and bytes would be stored as hex.
const enqueueSQL = `SELECT outbox.enqueue(
	destination    => CAST($1 AS text),
	message_type   => CAST($2 AS text),
	payload        => CAST($3 AS %s),
	message_id     => CASE WHEN CAST($4 AS text) <> '' THEN outbox.message_id_for(CAST($2 AS text), CAST($4 AS text)) END,
	message_group  => NULLIF(CAST($5 AS text), ''),
	headers        => NULLIF(CAST($6 AS jsonb), 'null'),
	available_at   => CAST($7 AS timestamptz),
	content_type   => NULLIF(CAST($8 AS text), ''),
	correlation_id => NULLIF(CAST($9 AS text), ''),
	traceparent    => NULLIF(CAST($10 AS text), ''),
	tracestate     => NULLIF(CAST($11 AS text), ''))`

// SQL returns the statement that enqueues the message. Prefer Enqueue or EnqueueSQL, which take only a transaction.
func (m Message) SQL() (query string, args []any, err error) {
	payload, err := encodePayload(m.Payload, m.ContentType)
	if err != nil {
		return "", nil, fmt.Errorf("outbox: invalid payload: %w", err)
	}
	payloadType := "text"
	if _, isBytes := payload.([]byte); isBytes {
		payloadType = "bytea"
	}
	headers, err := json.Marshal(m.Headers)
	if err != nil {
		return "", nil, fmt.Errorf("outbox: invalid headers: %w", err)
	}
	var availableAt any
	if !m.AvailableAt.IsZero() {
		availableAt = m.AvailableAt
	}

	return fmt.Sprintf(enqueueSQL, payloadType), []any{
		m.Destination, m.Type, payload, m.IdempotencyKey, m.Group, string(headers), availableAt,
		m.ContentType, m.CorrelationID, m.Traceparent, m.Tracestate,
	}, nil
}

// encodePayload returns a string or a []byte.
func encodePayload(payload any, contentType string) (any, error) {
	switch text := payload.(type) {
	case string:
		return text, nil
	case json.RawMessage:
		return string(text), nil
	}

	value := reflect.ValueOf(payload)
	for value.Kind() == reflect.Pointer || value.Kind() == reflect.Interface {
		value = value.Elem()
	}
	if !value.IsValid() {
		return nil, errors.New("it is nil")
	}
	if !value.CanAddr() { // Only a pointer has all of the type's methods.
		copied := reflect.New(value.Type()).Elem()
		copied.Set(value)
		value = copied
	}
	pointer := value.Addr().Interface()

	wantsJSON := allowsJSON(contentType)
	if wantsJSON && definesJSON(value.Type()) {
		return marshal(pointer)
	}
	switch value.Kind() {
	case reflect.Slice, reflect.Array:
		if element := value.Type().Elem(); element.Kind() == reflect.Uint8 && !definesJSON(element) {
			return value.Bytes(), nil
		}
	case reflect.String:
		if !wantsJSON {
			return value.String(), nil
		}
		if jsonStart.MatchString(value.String()) && json.Valid([]byte(value.String())) {
			return nil, fmt.Errorf("the JSON in a %T would be quoted again: convert it to a string", payload)
		}
	}
	switch stream := pointer.(type) {
	case io.Reader, io.Writer:
		if buffer, ok := stream.(interface{ Bytes() []byte }); ok {
			return buffer.Bytes(), nil
		}
		return nil, fmt.Errorf("%T is a stream: pass its contents as a []byte or a string", payload)
	}

	if !wantsJSON {
		return nil, fmt.Errorf("%s needs a []byte or a string, not %T", contentType, payload)
	}
	if hidesItsFields(value.Type()) {
		return nil, fmt.Errorf("%T has no exported field, so it would be stored as {}", payload)
	}
	return marshal(payload)
}

var jsonStart = regexp.MustCompile(`^\s*[{\[]`)

func allowsJSON(contentType string) bool {
	mediaType, _, _ := strings.Cut(strings.ToLower(contentType), ";")
	return contentType == "" || strings.Contains(mediaType, "json") && !strings.Contains(mediaType, "bjson") // UBJSON is binary.
}

func definesJSON(kind reflect.Type) bool {
	switch reflect.New(kind).Interface().(type) {
	case json.Marshaler, encoding.TextMarshaler:
		return true
	}
	return false
}

func hidesItsFields(kind reflect.Type) bool {
	if kind.Kind() != reflect.Struct {
		return false
	}
	hasData := false
	for _, field := range reflect.VisibleFields(kind) {
		if field.IsExported() {
			return false
		}
		hasData = hasData || field.Type.Size() > 0
	}
	return hasData
}

func marshal(payload any) (string, error) {
	encoded, err := json.Marshal(payload)
	if string(encoded) == "null" {
		return "", errors.New("it is nil")
	}
	return string(encoded), err
}

// Received is a message from a queue.
type Received struct {
	ID         string // The attribute message_id. Unlike the id from SQS, it is the same in every duplicate.
	Type       string
	Body       []byte
	Attributes map[string]string
}

// NoHandler returns the error for a message of an unknown type. Return it from your handler, so that a duplicate still passes.
func NoHandler(message Received) error {
	return codedError{"no_handler", fmt.Errorf("outbox: no_handler: no handler for the message type %q", message.Type)}
}

// Read decodes the body and the message attributes of an SQS message. It refuses a body that only wraps the payload.
// In a consumer, prefer Deliver, because a message that Read refuses can't be given up.
func Read(body string, attributes map[string]string) (Received, error) {
	if err := refuseWrapped(body, attributes); err != nil {
		return Received{}, err
	}

	message := Received{
		ID:         attributes["message_id"],
		Type:       attributes["message_type"],
		Body:       []byte(body),
		Attributes: maps.Clone(attributes),
	}
	if id, err := canonicalID(message.ID); err == nil { // Handling refuses any other id.
		message.ID = id
	}
	if attributes["content_transfer_encoding"] == "base64" {
		decoded, err := base64.StdEncoding.DecodeString(body)
		if err != nil || base64.StdEncoding.EncodeToString(decoded) != body {
			return Received{}, unreadable("body", "the body is not valid base64")
		}
		message.Body = decoded
		delete(message.Attributes, "content_transfer_encoding")
	}
	return message, nil
}

var (
	busEvent     = regexp.MustCompile(`"detail-type"\s*:|"(metadata|_outbox)"\s*:\s*\{[^{}]*"message_id"`)
	notification = regexp.MustCompile(`"Type"\s*:\s*"Notification"`)
	// The relay's CloudEvents envelope. Beside eight headers, SQS has no room for its attribute content_type.
	envelope = regexp.MustCompile(`^\{"specversion":"1\.0","id":"([^"]*)","source":"(/outbox/|.*?"time":"[^"]*\.\d{6}Z")`)
)

func refuseWrapped(body string, attributes map[string]string) error {
	const cloudEvent = "the body is a CloudEvent: unwrap it, and set the attributes message_id and content_type from its fields"

	if attributes["message_id"] == "" {
		advice := "no attribute message_id: request all attributes. Behind a topic, only raw delivery has them"
		switch {
		case busEvent.MatchString(body):
			advice = "the body is an event from a bus: take the payload and the attributes from its detail"
		case notification.MatchString(body):
			advice = "the body is an SNS notification: turn on raw delivery for the subscription"
		case strings.Contains(body, `"specversion"`):
			advice = cloudEvent
		}
		return unreadable("no_message_id", advice)
	}
	if attributes["ExtendedPayloadSize"] != "" {
		return unreadable("body_in_s3", "the body is in S3: fetch it, and remove the attribute ExtendedPayloadSize")
	}
	switch attributes["content_type"] {
	case "application/cloudevents+json":
		return unreadable("body", cloudEvent)
	case "":
		if match := envelope.FindStringSubmatch(body); match != nil && match[1] == attributes["message_id"] {
			return unreadable("body", cloudEvent)
		}
	}
	return nil
}

func unreadable(code, reason string) error { return codedError{code, errors.New("outbox: " + reason)} }

var uuidPattern = regexp.MustCompile(`^(?:urn:uuid:|\{)?([[:xdigit:]]{8})-?([[:xdigit:]]{4})-?([[:xdigit:]]{4})-?([[:xdigit:]]{4})-?([[:xdigit:]]{12})\}?$`)

func canonicalID(id string) (string, error) {
	parts := uuidPattern.FindStringSubmatch(id)
	if parts == nil {
		return "", unreadable("message_id_not_uuid", "message_id is not a UUID: check whether another sender uses this queue")
	}
	return strings.ToLower(strings.Join(parts[1:], "-")), nil
}

// A Record is a message as SQS has delivered it.
type Record struct {
	SQSMessageID string
	ReceiveCount string // The system attribute ApproximateReceiveCount. Without it, a crash is not recorded.
	Body         string
	Attributes   map[string]string
}

// Deliver reads a record, and calls handle. In handle, pass ctx and the message on to Handle or HandleSQL.
// Delete the record from its queue only if Deliver returns nil. It has logged any error.
//
// An unreadable record reaches handle too, without an ID and a body. Handle then only records the failure, so that an operator
// can give the message up. Until then, Deliver returns an error, whatever handle returns.
func Deliver(ctx context.Context, record Record, handle func(context.Context, Received) error) error {
	delivery := newDelivery(ctx, record)
	err := delivery.run(ctx, handle)
	if err != nil {
		delivery.fail(ctx, err)
	}
	return err
}

// The rest of this file is for the other copied files.

const enqueuedSQL = `SELECT payload, headers || jsonb_build_object('message_id', message_id, 'message_type', message_type)
	FROM outbox.enqueued_in_transaction() WHERE destination = $1`

type row interface {
	Scan(targets ...any) error
}

type rows interface {
	row
	Next() bool
	Err() error
}

func readEnqueued(stored rows) ([]Received, error) {
	messages := []Received{}
	for stored.Next() {
		var body, headers string
		var attributes map[string]string
		if err := stored.Scan(&body, &headers); err != nil {
			return nil, err
		}
		if err := json.Unmarshal([]byte(headers), &attributes); err != nil {
			return nil, err
		}
		message, err := Read(body, attributes)
		if err != nil {
			return nil, err
		}
		messages = append(messages, message)
	}
	return messages, stored.Err()
}

// A session is a connection that is taken from a driver's pool for one message.
type session interface {
	// transact commits if work returns nil, and otherwise rolls back. Meanwhile, exec and queryRow use its transaction.
	transact(ctx context.Context, work func() error) error
	exec(ctx context.Context, query string, args ...any) error
	queryRow(ctx context.Context, query string, args ...any) row
	// queryOutside uses the connection after the transaction has ended.
	queryOutside(ctx context.Context, query string) row
	// queryAlone runs a query in a transaction of its own, at READ COMMITTED, and scans its one value.
	queryAlone(ctx context.Context, target any, query string, args ...any) error
	// discard closes the connection, so that the pool opens another.
	discard(ctx context.Context)
}

// A borrow takes a session from a driver's pool, and returns it after use.
type borrow func(ctx context.Context, use func(session) error) error

// With this key, lambda.go puts a function into the context that runs first in the message's transaction.
type prepareKey struct{}

// An unavailableError means that the database could not be reached, or has become a replica.
type unavailableError struct{ error }

func (e unavailableError) Unwrap() error { return e.error }

// An earlyError happened before the handler's work, so its text has no payload.
type earlyError struct{ error }

func (e earlyError) Unwrap() error { return e.error }

// A codedError has a code for the log and the table of failures. Its text has no payload.
type codedError struct {
	code string
	error
}

var errCannotCommit = errors.New("outbox: cannot commit the handler's work")

func connectError(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return err
	}
	return unavailableError{earlyError{err}}
}

// A delivery is one record on its way through Deliver or Consume. Handle finds it in the context.
type delivery struct {
	record     Record
	deadline   time.Time
	message    Received
	unreadable error

	isGivenUp atomic.Bool
	// The call of Handle that is running or has failed. Consume reads it while a late handler is still running.
	attempt atomic.Pointer[attempt]
}

type deliveryKey struct{}

func newDelivery(ctx context.Context, record Record) *delivery {
	d := &delivery{record: record}
	d.deadline, _ = ctx.Deadline()
	if d.message, d.unreadable = readRecord(record); d.unreadable != nil {
		// Without an ID, no handler runs, even if the context is not passed on.
		d.message = Received{Type: record.Attributes["message_type"], Attributes: maps.Clone(record.Attributes)}
	}
	return d
}

func readRecord(record Record) (Received, error) {
	if record.Body == "" {
		return Received{}, unreadable("body", "the record has no body")
	}
	message, err := Read(record.Body, record.Attributes)
	if err == nil {
		_, err = canonicalID(message.ID)
	}
	return message, err
}

func (d *delivery) run(ctx context.Context, handle func(context.Context, Received) error) error {
	err := handle(context.WithValue(ctx, deliveryKey{}, d), d.message)
	if d.unreadable != nil && (err != nil || !d.isGivenUp.Load()) {
		return d.unreadable
	}
	return err
}

// fail reports a failure, unless Handle has done so. One that happened outside Handle can only be logged.
func (d *delivery) fail(ctx context.Context, err error) {
	if attempt := d.attempt.Load(); attempt != nil {
		attempt.fail(ctx, err)
	} else {
		d.newAttempt(nil, "", d.message).fail(ctx, cmp.Or(d.unreadable, err))
	}
}

// An attempt is one consumer's work on a delivery.
type attempt struct {
	delivery *delivery
	borrow   borrow
	consumer string

	messageID, messageType, source string // Each is empty if it is unknown.

	hasReachedHandler atomic.Bool
	reported          sync.Once
}

func (d *delivery) newAttempt(borrow borrow, consumer string, message Received) *attempt {
	a := &attempt{delivery: d, borrow: borrow, consumer: consumer, messageType: message.Type}
	if id, err := canonicalID(cmp.Or(message.ID, d.record.Attributes["message_id"])); err == nil {
		a.messageID, a.source = id, message.Attributes["outbox_source"]
	}
	return a
}

// A crash records nothing. So from this delivery on, a message is recorded before it is tried.
const suspectDelivery = 3

// handleMessage is Handle for any driver.
func handleMessage(ctx context.Context, borrow borrow, consumer string, message Received, handler func(session) error) (err error) {
	if strings.TrimSpace(consumer) == "" {
		return earlyError{errors.New(`outbox: consumer must be a name, such as "billing"`)}
	}
	d, ok := ctx.Value(deliveryKey{}).(*delivery)
	if !ok {
		d = &delivery{}
	}
	a := d.newAttempt(borrow, consumer, message)
	d.attempt.Store(a)

	hasReturned := false
	defer func() {
		if !hasReturned {
			a.fail(ctx, panicError())
		} else if err != nil {
			a.fail(ctx, err)
		} else {
			d.attempt.CompareAndSwap(a, nil)
		}
	}()
	err = a.run(ctx, message, handler)
	hasReturned = true
	return err
}

func (a *attempt) run(ctx context.Context, message Received, handler func(session) error) error {
	if _, err := canonicalID(message.ID); err != nil {
		// An unreadable message never gets as far as its inbox row. Only this call finds that it was given up.
		err = cmp.Or(a.delivery.unreadable, err)
		if errorType, _ := a.describe(err); !a.note(ctx, errorType) {
			return err
		}
		a.delivery.isGivenUp.Store(true)
		return nil
	}
	if a.receiveCount() >= suspectDelivery && a.note(ctx, "") {
		return nil
	}

	return a.borrow(ctx, func(db session) error {
		return handleOnce(ctx, db, a.consumer, inboxID(a.source, a.messageID), func() error {
			a.hasReachedHandler.Store(true)
			return handler(db)
		})
	})
}

// receiveCount returns 0 if it is unknown.
func (a *attempt) receiveCount() int64 {
	count, _ := strconv.ParseInt(a.delivery.record.ReceiveCount, 10, 32)
	return count
}

// inboxID includes the source, because two outboxes may use the same message id.
func inboxID(source, messageID string) string {
	if source == "" || source == "default" {
		return messageID
	}
	hash := sha256.Sum256([]byte(source + ":" + messageID))
	return hex.EncodeToString(hash[:16])
}

// panicError must be called while the goroutine panics. It leaves out the panic's value, which may quote the payload.
func panicError() error { return codedError{"panic", fmt.Errorf("panic\n%s", debug.Stack())} }

// fail logs and records the attempt's first failure. A second call waits for the first.
func (a *attempt) fail(ctx context.Context, err error) {
	a.reported.Do(func() {
		errorType, text := a.describe(err)
		a.log(ctx, slog.LevelError, "message failed", errorType, text)

		// Before the handler, the database is away or another delivery has the message. A shutdown is no fault of the message either.
		if a.hasReachedHandler.Load() && !errors.Is(ctx.Err(), context.Canceled) {
			a.note(ctx, errorType)
		}
	})
}

// describe returns an error's type and a text for the log. The text of a handler's error may quote the payload, so it is left out.
func (a *attempt) describe(err error) (errorType, text string) {
	if coded, ok := errors.AsType[codedError](err); ok {
		return coded.code, coded.Error()
	}
	if early, ok := errors.AsType[earlyError](err); ok {
		return cmp.Or(sqlState(err), "connection"), early.Error()
	}
	switch deadline := a.delivery.deadline; {
	case !deadline.IsZero() && !time.Now().Before(deadline):
		return "out_of_time", "deadline reached: raise the timeout or lower the batch size"
	case errors.Is(err, context.DeadlineExceeded):
		return "timeout", "the handler's own timeout expired"
	case sqlState(err) != "":
		return sqlState(err), "SQLSTATE " + sqlState(err)
	case errors.Is(err, errCannotCommit):
		return "statement", errCannotCommit.Error() + ": check for an ignored error or open rows"
	}
	for errors.Unwrap(err) != nil {
		err = errors.Unwrap(err)
	}
	return fmt.Sprintf("%T", err), "text hidden, as it may quote the payload"
}

func (a *attempt) log(ctx context.Context, level slog.Level, event, errorType, text string) {
	fields := []slog.Attr{
		slog.String("consumer", a.consumer),
		slog.String("messaging.message.id", a.delivery.record.SQSMessageID),
		slog.String("outbox.message.id", a.messageID),
		slog.String("message_type", a.messageType),
		slog.String("receive_count", a.delivery.record.ReceiveCount),
		slog.String("error.type", errorType),
		slog.String("error", text),
	}
	slog.LogAttrs(ctx, level, event, slices.DeleteFunc(fields, func(field slog.Attr) bool { return field.Value.String() == "" })...)
}

// The limits end what a frozen function leaves open.
const noteFailureSQL = `SELECT outbox.note_failure(
	consumer     => CAST($1 AS text),
	inbox_id     => CAST($2 AS uuid),
	message_id   => CAST($3 AS uuid),
	source       => NULLIF(CAST($4 AS text), ''),
	message_type => NULLIF(CAST($5 AS text), ''),
	error_type   => NULLIF(CAST($6 AS text), ''),
	n_deliveries => NULLIF(CAST($7 AS integer), 0),
	is_ignored   => false,
	transport_id => CAST(NULLIF(CAST($8 AS text), '') AS uuid))
	FROM outbox.limit_time(statement_ms => 1000, lock_ms => 500, idle_ms => 5000)`

// note records a failure, and returns whether the message is finished or given up. It never fails a message.
func (a *attempt) note(ctx context.Context, errorType string) (isFinished bool) {
	// A message without a message_id blocks its FIFO group too. It is given up by the id from SQS.
	sqsID, _ := canonicalID(a.delivery.record.SQSMessageID)
	id, err := canonicalID(cmp.Or(a.messageID, sqsID))
	if err != nil {
		return false
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
	defer cancel()

	err = a.borrow(ctx, func(db session) error {
		return db.queryAlone(ctx, &isFinished, noteFailureSQL,
			a.consumer, inboxID(a.source, id), id, storable(a.source), storable(a.messageType), storable(errorType), a.receiveCount(), sqsID)
	})
	if err != nil {
		a.log(ctx, slog.LevelWarn, "could not record a failure", cmp.Or(sqlState(err), "connection"), err.Error())
		return false
	}
	return isFinished
}

// storable replaces what Postgres refuses in a text.
func storable(text string) string {
	return strings.ToValidUTF8(strings.ReplaceAll(text, "\x00", "?"), "?")
}

// handleOnce returns nil only if the handler's work is committed, now or earlier.
func handleOnce(ctx context.Context, db session, consumer, id string, handler func() error) error {
	err := db.transact(ctx, func() error {
		isNew, err := receive(ctx, db, consumer, id)
		if err != nil {
			return earlyError{err}
		}
		if !isNew {
			return nil
		}
		if err := handler(); err != nil {
			return err
		}
		if err := db.exec(ctx, "CLOSE outbox_inbox"); err != nil {
			return fmt.Errorf("%w: %w", errCannotCommit, err)
		}
		return nil
	})
	if err != nil {
		return discardIfUnusable(ctx, db, err)
	}
	if rand.Intn(100) == 0 {
		purgeInbox(ctx, db)
	}
	return nil
}

// The guard makes any commit fail until CLOSE outbox_inbox, so a handler cannot commit half of its work.
const receiveSQL = `SELECT outbox.receive_for(CAST($1 AS text), CAST($2 AS uuid), interval '70 days', guard => true)`

func receive(ctx context.Context, db session, consumer, id string) (isNew bool, err error) {
	if prepare, ok := ctx.Value(prepareKey{}).(func(context.Context, session) error); ok {
		if err := prepare(ctx, db); err != nil {
			return false, err
		}
	}
	err = db.queryRow(ctx, receiveSQL, consumer, id).Scan(&isNew)
	return isNew, err
}

// After a failover, a pool would keep its connections to the old primary, and every message would fail.
func discardIfUnusable(ctx context.Context, db session, failure error) error {
	if ctx.Err() != nil { // The driver decides what a cancellation leaves of its connection.
		return failure
	}
	var readOnly string
	if err := db.queryOutside(ctx, "SHOW transaction_read_only").Scan(&readOnly); err == nil && readOnly == "off" {
		return failure
	}
	db.discard(ctx)

	// A driver also gives up a sound connection if the handler cancels a query, or ends the transaction.
	isCancelled := errors.Is(failure, context.DeadlineExceeded) || errors.Is(failure, context.Canceled) || sqlState(failure) == "57014"
	if isCancelled || errors.Is(failure, errCannotCommit) {
		return failure
	}
	return unavailableError{failure}
}

func sqlState(err error) string {
	var databaseError interface{ SQLState() string }
	if errors.As(err, &databaseError) {
		return databaseError.SQLState()
	}
	return ""
}

// purgeInbox deletes some expired inbox rows. It never fails a message.
func purgeInbox(ctx context.Context, db session) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()

	if err := db.queryAlone(ctx, new(int), "SELECT outbox.purge_inbox()"); err != nil {
		slog.WarnContext(ctx, "could not delete expired inbox rows", "error", err)
	}
}
