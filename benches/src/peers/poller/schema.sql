CREATE TABLE polled (
    id           bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    message_id   uuid NOT NULL UNIQUE DEFAULT gen_random_uuid(),
    payload      text NOT NULL,
    state        text NOT NULL DEFAULT 'new',
    attempts     integer NOT NULL DEFAULT 0,
    leased_until timestamptz,
    sent_at      timestamptz
);
CREATE INDEX ON polled (id) WHERE state <> 'sent';

CREATE FUNCTION bench_enqueue(body text, group_name text) RETURNS void
LANGUAGE sql
AS $$ INSERT INTO polled (payload) VALUES (body) $$;

-- The table has no statistics yet, and a bad plan for the poller would flatter the relay.
SET enable_seqscan = off;
SET enable_bitmapscan = off;
-- Its plans are kept, like the relay's.
SET plan_cache_mode = force_generic_plan;
