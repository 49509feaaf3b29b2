-- The end of a backlog of $n_messages: its first $n_purged are gone, and have left their entries in the table and its indexes.
ALTER TABLE $schema.message DISABLE TRIGGER message_inserted;
INSERT INTO $schema.message (message_id, destination, message_type, payload)
SELECT lpad(to_hex(i), 32, '0')::uuid, 'bench', 'bench.made.v1', '{}' FROM generate_series(1, $n_messages) AS i;
ALTER TABLE $schema.message ENABLE ALWAYS TRIGGER message_inserted;
DELETE FROM $schema.message WHERE id <= $n_purged;
