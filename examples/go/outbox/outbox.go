// Package outbox enqueues messages in your transaction, and handles each received message once.
// Copy this file into your project. It needs only pgx 5.
package outbox

import (
	"context"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgtype"
	"github.com/jackc/pgx/v5/pgxpool"
)

// Message is a message to enqueue. The first three fields are required.
type Message struct {
	Destination string
	Type        string
	Payload     any // A []byte, string or json.RawMessage is used as it is. Anything else becomes JSON.

	IdempotencyKey string // With Type, it gives the message its id. A destination takes each id once.
	Group          string
	Headers        map[string]string
	AvailableAt    time.Time
	ContentType    string
	CorrelationID  string
	Traceparent    string
	Tracestate     string
}

// Enqueue stores a message, which the relay sends if tx commits.
func Enqueue(ctx context.Context, tx pgx.Tx, message Message) error {
	query, args, err := message.SQL()
	if err != nil {
		return err
	}
	_, err = tx.Exec(ctx, query, args...)
	return err
}

// Keep the casts. In its modes for poolers pgx sends no types, and bytes would be stored as hex.
const enqueueSQL = `SELECT outbox.enqueue_strict(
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

// SQL returns the statement that Enqueue runs, for a transaction of database/sql or GORM.
func (m Message) SQL() (query string, args []any, err error) {
	payload, sqlType, err := m.encodePayload()
	if err != nil {
		return "", nil, fmt.Errorf("outbox: invalid payload: %w", err)
	}
	headers, err := json.Marshal(m.Headers)
	if err != nil {
		return "", nil, fmt.Errorf("outbox: invalid headers: %w", err)
	}
	availableAt := pgtype.Timestamptz{Time: m.AvailableAt, Valid: !m.AvailableAt.IsZero()}

	return fmt.Sprintf(enqueueSQL, sqlType), []any{
		m.Destination, m.Type, payload, m.IdempotencyKey, m.Group, string(headers), availableAt,
		m.ContentType, m.CorrelationID, m.Traceparent, m.Tracestate,
	}, nil
}

func (m Message) encodePayload() (value any, sqlType string, err error) {
	switch payload := m.Payload.(type) {
	case []byte:
		return payload, "bytea", nil
	case string:
		return payload, "text", nil
	case json.RawMessage:
		return string(payload), "text", nil
	}

	if m.ContentType != "" && !strings.Contains(strings.ToLower(m.ContentType), "json") {
		return nil, "", fmt.Errorf("%s needs a []byte or a string, not %T", m.ContentType, m.Payload)
	}
	encoded, err := json.Marshal(m.Payload)
	if string(encoded) == "null" {
		return nil, "", errors.New("it is nil")
	}
	return string(encoded), "text", err
}

// Enqueued returns the messages that tx has enqueued, with their headers as attributes.
// Use it only in tests, because it scans the whole table.
func Enqueued(ctx context.Context, tx pgx.Tx, destination string) ([]Received, error) {
	rows, err := tx.Query(ctx, `
		SELECT payload, headers || jsonb_build_object('message_id', message_id, 'message_type', message_type)
		FROM outbox.enqueued_in_transaction() WHERE destination = $1`, destination)
	if err != nil {
		return nil, err
	}
	return pgx.CollectRows(rows, func(row pgx.CollectableRow) (Received, error) {
		var body string
		var attributes map[string]string
		if err := row.Scan(&body, &attributes); err != nil {
			return Received{}, err
		}
		return Read(body, attributes)
	})
}

// Received is a message from a queue.
type Received struct {
	ID         string // The attribute message_id. Unlike the id from SQS, it is the same in every duplicate.
	Type       string
	Body       []byte
	Attributes map[string]string
}

// Read decodes the body and the message attributes of an SQS message.
func Read(body string, attributes map[string]string) (Received, error) {
	if attributes["message_id"] == "" {
		return Received{}, errors.New("outbox: no attribute message_id: request all attributes, and use raw delivery behind a topic")
	}
	if attributes["ExtendedPayloadSize"] != "" {
		return Received{}, errors.New("outbox: the body is in S3: fetch it, and remove the attribute ExtendedPayloadSize")
	}
	if attributes["content_type"] == "application/cloudevents+json" {
		return Received{}, errors.New("outbox: the body is a CloudEvent: unwrap it, and remove the attribute content_type")
	}

	message := Received{
		ID:         attributes["message_id"],
		Type:       attributes["message_type"],
		Body:       []byte(body),
		Attributes: maps.Clone(attributes),
	}
	if attributes["content_transfer_encoding"] == "base64" {
		decoded, err := base64.StdEncoding.DecodeString(body)
		if err != nil {
			return Received{}, fmt.Errorf("outbox: invalid body: %w", err)
		}
		message.Body = decoded
		delete(message.Attributes, "content_transfer_encoding")
	}
	return message, nil
}

// inboxID includes the source, because two outboxes may use the same message id.
func (r Received) inboxID() (pgtype.UUID, error) {
	var id pgtype.UUID
	if id.Scan(r.ID) != nil {
		return id, errors.New("outbox: message_id is not a UUID")
	}
	if source := r.Attributes["outbox_source"]; source != "" && source != "default" {
		hash := sha256.Sum256([]byte(source + ":" + id.String()))
		copy(id.Bytes[:], hash[:])
	}
	return id, nil
}

// The guard makes any commit fail until CLOSE outbox_inbox, so a handler cannot commit half of its work.
const receiveSQL = `SELECT outbox.receive_for(CAST($1 AS text), CAST($2 AS uuid), interval '70 days', guard => true)`

// Handle runs handler in a new transaction, unless this consumer has already handled the message.
// It returns nil only if the handler's work is committed, now or earlier. Only then delete the message.
func Handle(ctx context.Context, pool *pgxpool.Pool, consumer string, message Received, handler func(pgx.Tx) error) error {
	if strings.TrimSpace(consumer) == "" {
		return errors.New(`outbox: consumer must be a name, such as "billing"`)
	}
	id, err := message.inboxID()
	if err != nil {
		return err
	}

	tx, err := pool.Begin(ctx)
	if err != nil {
		return err
	}
	defer func() { _ = tx.Rollback(ctx) }() // If that fails, pgx closes the connection.

	var isNew bool
	if err := tx.QueryRow(ctx, receiveSQL, consumer, id).Scan(&isNew); err != nil {
		return err
	}
	if !isNew {
		return nil
	}

	if err := handler(tx); err != nil {
		return err
	}
	if _, err := tx.Exec(ctx, "CLOSE outbox_inbox"); err != nil {
		return fmt.Errorf("outbox: cannot commit the handler's work: %w", err)
	}
	if err := tx.Commit(ctx); err != nil {
		return err
	}

	if rand.IntN(100) == 0 {
		purgeInbox(ctx, pool)
	}
	return nil
}

// purgeInbox deletes some expired inbox rows. It never fails a message.
func purgeInbox(ctx context.Context, pool *pgxpool.Pool) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()

	err := pgx.BeginTxFunc(ctx, pool, pgx.TxOptions{IsoLevel: pgx.ReadCommitted}, func(tx pgx.Tx) error {
		_, err := tx.Exec(ctx, "SELECT outbox.purge_inbox()")
		return err
	})
	if err != nil {
		slog.WarnContext(ctx, "could not delete expired inbox rows", "error", err)
	}
}
