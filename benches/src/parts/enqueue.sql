-- A business table, and the outbox that a textbook has.
CREATE TABLE orders (
    id       bigserial PRIMARY KEY,
    customer integer NOT NULL,
    total    numeric NOT NULL
);

CREATE TABLE textbook (
    id           bigserial PRIMARY KEY,
    message_id   uuid NOT NULL UNIQUE DEFAULT gen_random_uuid(),
    destination  text NOT NULL,
    message_type text NOT NULL,
    payload      text NOT NULL,
    status       text NOT NULL DEFAULT 'pending',
    created_at   timestamptz NOT NULL DEFAULT now()
);
CREATE INDEX ON textbook (id) WHERE status = 'pending';
