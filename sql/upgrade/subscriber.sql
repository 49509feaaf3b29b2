-- For a logical subscriber that waits at version 15 while its publisher upgrades. Its subscription would stop at the first row for a
-- table or column that it lacks. Migration 16 creates those of versions 16 to 19, and later ones belong here, with IF NOT EXISTS.
ALTER TABLE outbox.destination ADD COLUMN IF NOT EXISTS ordered_groups boolean NOT NULL DEFAULT true;
CREATE TABLE IF NOT EXISTS outbox.identity (
    id            uuid NOT NULL,
    first_used_at timestamptz NOT NULL DEFAULT now(),
    source        bytea,
    server        text NOT NULL,
    server_since  timestamptz NOT NULL DEFAULT pg_postmaster_start_time(),
    database_oid  oid NOT NULL,
    schema_name   bytea NOT NULL,
    table_oid     oid NOT NULL,
    created_ms    bigint,
    names         jsonb NOT NULL,
    unsure_ids    uuid[] NOT NULL,
    purge         jsonb,
    PRIMARY KEY (id)
);
CREATE TABLE IF NOT EXISTS outbox.place (
    id      uuid NOT NULL DEFAULT gen_random_uuid(),
    kind    text NOT NULL,
    address text NOT NULL,
    is_own  boolean NOT NULL DEFAULT true,
    PRIMARY KEY (id)
);
ALTER TABLE outbox.place ADD COLUMN IF NOT EXISTS stamp text, ADD COLUMN IF NOT EXISTS archived_until timestamptz;
CREATE TABLE IF NOT EXISTS outbox.archive_upload (
    id         uuid NOT NULL,
    expires_at timestamptz NOT NULL,
    PRIMARY KEY (id)
);
ALTER TABLE outbox.inbox ADD COLUMN IF NOT EXISTS expires_at timestamptz;
-- obstacles.sql recognises the column by this comment.
COMMENT ON COLUMN outbox.inbox.expires_at IS 'When the row may be purged. NULL means never.';
ALTER TABLE outbox.message ADD COLUMN IF NOT EXISTS enqueued_as bigint, ADD COLUMN IF NOT EXISTS enqueued_by bigint;
-- obstacles.sql recognises these two by their comments too.
COMMENT ON COLUMN outbox.message.enqueued_as IS 'The id that the enqueue returned, if the commit drew a new one. Otherwise NULL.';
COMMENT ON COLUMN outbox.message.enqueued_by IS 'The transaction that inserted it, if its commit had to check the order of the group. Ignore it.';
ALTER TABLE outbox.destination
    ADD COLUMN IF NOT EXISTS kept_target text, ADD COLUMN IF NOT EXISTS kept_stamp text, ADD COLUMN IF NOT EXISTS refused_target text,
    ADD COLUMN IF NOT EXISTS refused_at timestamptz, ADD COLUMN IF NOT EXISTS lacks_relay boolean NOT NULL DEFAULT false;
ALTER TABLE outbox.audit ADD COLUMN IF NOT EXISTS changed_ids int8multirange;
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
-- obstacles.sql recognises the table by this comment.
COMMENT ON TABLE outbox.inbox_failure IS 'Messages that a consumer has failed. Read the view failing, which leaves out those that were handled later.';
ALTER TABLE outbox.destination
    ADD COLUMN IF NOT EXISTS reaches_aws boolean NOT NULL DEFAULT false, ADD COLUMN IF NOT EXISTS refused_by text,
    ADD COLUMN IF NOT EXISTS refused_emulator boolean NOT NULL DEFAULT false, ADD COLUMN IF NOT EXISTS served_until timestamptz;
ALTER TABLE outbox.identity ADD COLUMN IF NOT EXISTS n_known integer NOT NULL DEFAULT 1;
