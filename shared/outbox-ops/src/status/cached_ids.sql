-- outbox.cached_ids
-- Look up how many message ids each session reserves at once.
-- Returns n_ids.
SELECT coalesce(max(seqcache), 1) AS n_ids FROM pg_catalog.pg_sequence WHERE seqrelid = to_regclass('outbox.message_id_seq')
