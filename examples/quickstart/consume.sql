-- Writes one invoice, however often the message arrives. psql gets the variables body and message_id.
SELECT * FROM json_to_record(:'body') AS payload (id integer, amount integer) \gset
BEGIN;
SELECT outbox.receive('billing', :'message_id') AS is_new \gset
\if :is_new
    INSERT INTO invoice VALUES (:id, :amount);
    \echo billed order :id
\else
    \echo dropped a duplicate of order :id
\endif
COMMIT;
