-- What logins do besides reading whole tables, one statement in each line. Message 1 is pending, and message 3 is dead.

SELECT outbox.schema_version(), outbox.serves_since();
SELECT id, message_id, destination FROM outbox.message;
SELECT last_value FROM outbox.message_id_seq;

-- Producers
INSERT INTO outbox.message (destination, message_type, payload) VALUES ('ada', 't', 'p');
INSERT INTO outbox.message (destination, message_type, payload, message_group) VALUES ('ada', 't', repeat('p', 3000), 'g') RETURNING id;
SELECT outbox.enqueue('ada', 't', 'p');
SELECT outbox.enqueue('ada', 't', repeat('p', 3000), 'g', md5('once')::uuid, '{"a": "b"}') FROM generate_series(1, 2);
SELECT outbox.enqueue('ada', 't', jsonb_build_object('a', 1), 7);
SELECT outbox.enqueue_strict('ada', 't', 'p');
SELECT outbox.enqueue_many('[{"destination": "ada", "message_type": "t", "payload": "p"}]');
SELECT outbox.cancel(1), outbox.cancel('ada', md5('none')::uuid);
SELECT outbox.reschedule(1, now()), outbox.reschedule('ada', md5('none')::uuid, now());
SELECT outbox.lock_destination('ada');
SELECT outbox.ids_of(md5('none')::uuid);

-- Consumers
SELECT outbox.receive('billing', md5('once')::uuid);
INSERT INTO outbox.inbox (consumer, message_id) VALUES ('billing', md5('once')::uuid);

-- Relays
UPDATE outbox.message SET locked_until = now() + interval '1 minute', claim_token = gen_random_uuid(), attempts = attempts + 1 WHERE id = 1;
UPDATE outbox.message SET dispatched_at = now() WHERE id = 1;
UPDATE outbox.message SET last_error = 'refused';
INSERT INTO outbox.destination (name) VALUES ('ada');
INSERT INTO outbox.wake (due_at) VALUES (now());
SELECT outbox.record_run('relay', 'host', 1, NULL, '{}');
SELECT count(*) FROM outbox.bounds(NULL);

-- Operators
INSERT INTO outbox.audit (actor, action, selection, n_messages, reason) VALUES ('ada', 'note', '{}', 0, 'a test');
DELETE FROM outbox.message WHERE id = 3;
DELETE FROM outbox.inbox;
SELECT outbox.oldest_transaction();
SELECT outbox.next_ids();
