-- Where consumers record their failures. A success never touches this table: a failure is over once the inbox has the message's row.
-- It has no payload, group or error text, so an erasure has nothing to remove here.

-- A logical subscriber may have the table already (sql/upgrade/subscriber.sql).
CREATE TABLE IF NOT EXISTS outbox.inbox_failure (
    consumer        text NOT NULL,
    inbox_id        uuid NOT NULL,
    message_id      uuid NOT NULL,
    source          text,
    message_type    text,
    error_type      text,
    n_deliveries    integer,
    n_failures      integer NOT NULL DEFAULT 1,
    first_failed_at timestamptz NOT NULL DEFAULT now(),
    last_failed_at  timestamptz NOT NULL DEFAULT now(),
    started_at      timestamptz,
    classified_at   timestamptz NOT NULL DEFAULT now(),
    given_up_at     timestamptz,
    PRIMARY KEY (consumer, inbox_id)
);
COMMENT ON TABLE outbox.inbox_failure IS 'Messages that a consumer has failed. Read the view failing, which leaves out those that were handled later.';
COMMENT ON COLUMN outbox.inbox_failure.consumer IS 'Name of the consumer.';
COMMENT ON COLUMN outbox.inbox_failure.inbox_id IS 'The message''s key in outbox.inbox. It differs from message_id only if there is a source.';
COMMENT ON COLUMN outbox.inbox_failure.message_id IS 'As it was sent. If the message has none, the id that SQS gave it.';
COMMENT ON COLUMN outbox.inbox_failure.source IS 'The outbox that sent it, if its relay serves many.';
COMMENT ON COLUMN outbox.inbox_failure.message_type IS 'NULL if the message has none, or can''t be read.';
COMMENT ON COLUMN outbox.inbox_failure.error_type IS 'The last error''s class, SQLSTATE or code, never its text. NULL if no delivery has ended with an error, as after a crash.';
COMMENT ON COLUMN outbox.inbox_failure.n_deliveries IS 'As SQS counts them. It includes deliveries that were never tried, and a redrive resets it. NULL for a bus.';
COMMENT ON COLUMN outbox.inbox_failure.n_failures IS 'How many deliveries ended with an error, or began and were followed by another.';
COMMENT ON COLUMN outbox.inbox_failure.first_failed_at IS 'When the first recorded delivery failed or began.';
COMMENT ON COLUMN outbox.inbox_failure.last_failed_at IS 'When the last recorded delivery failed or began.';
COMMENT ON COLUMN outbox.inbox_failure.started_at IS 'When a delivery began that has reported no error. It is still running, has succeeded or has crashed.';
COMMENT ON COLUMN outbox.inbox_failure.classified_at IS 'Since when it fails with its present message_type and error_type. A confirmed give-up compares it with the time of its count.';
COMMENT ON COLUMN outbox.inbox_failure.given_up_at IS 'When an operator gave it up.';

-- Without statistics, the planner would take this index for lookups by key too. Only status repeats its last condition.
CREATE INDEX inbox_failure_open_idx ON outbox.inbox_failure (consumer, least(n_failures, 2), first_failed_at)
    WHERE given_up_at IS NULL AND n_failures >= 0;
COMMENT ON INDEX outbox.inbox_failure_open_idx IS 'Lets status read each consumer''s oldest failures, and the repeated ones apart from the rest.';

CREATE INDEX inbox_failure_message_idx ON outbox.inbox_failure (message_id, consumer);
COMMENT ON INDEX outbox.inbox_failure_message_idx IS 'Finds the failures of a message.';

-- After 28 days, a message has left both its queue and the dead-letter queue.
CREATE VIEW outbox.failing AS
SELECT f.consumer, f.inbox_id, f.message_id, f.source, f.message_type, f.error_type, f.n_deliveries, f.n_failures, f.first_failed_at,
       f.last_failed_at, f.started_at, f.classified_at
FROM outbox.inbox_failure AS f
WHERE f.given_up_at IS NULL
  AND f.last_failed_at > now() - interval '28 days'
  -- The OFFSET keeps it a lookup in the index.
  AND NOT EXISTS (SELECT FROM outbox.inbox AS i WHERE i.consumer = f.consumer AND i.message_id = f.inbox_id OFFSET 0);
COMMENT ON VIEW outbox.failing IS 'Messages that have failed in a consumer in the last 28 days, and were neither handled nor given up since. While n_failures is 0, a redelivery has only begun.';
