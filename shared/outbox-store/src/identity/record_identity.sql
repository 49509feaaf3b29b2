-- outbox.record_identity
-- Record a first use, a move, a new name or a copy.
--   $1 uuid, $2 bytea                    the id and the source that the caller has read
--   $3 uuid, $4 bytea                    the new id and source
--   $5 text, $6 oid, $7 bytea, $8 oid    its server, database, schema and table
--   $9 bigint, $10 jsonb, $11 uuid[]     created_ms, names and unsure_ids
--   $12 text[]                           places that no longer count as its own
--   $13 text[]                           places that may be its own
-- Returns recorded. It is false if somebody else was first, and NULL if the database takes no writes.
SELECT CASE WHEN current_setting('transaction_read_only') = 'off' THEN
    outbox.record_identity($1::uuid, $2::bytea, $3::uuid, $4::bytea, $5::text, $6::oid, $7::bytea, $8::oid, $9::bigint, $10::jsonb,
                           $11::uuid[], $12::text[], $13::text[])
END AS recorded
