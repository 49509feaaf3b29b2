-- outbox.erase
-- Remove the payloads and headers of dispatched and dead messages, with an audit row.
--   $1 bigint[]  ids
--   $2 text      actor
--   $3 text      reason
--   $4 uuid      the operation, which joins its audit rows
--   $5 jsonb     the other filters, as sought.rs records them
--   $6 text      the message group, or NULL
--   $7 text      the correlation id, or NULL
--   $8 jsonb     unless NULL, it marks the erasure as unfinished, with the places and originals that the next one needs
-- Returns the ids of the messages that it changed.
-- The places get this database's stamp, so that a copy of the audit doesn't count as the operator's word.
-- judges_replays tells an erasure by id from those of 0.12.0 and earlier, which finished without asking possible_copies.sql.
-- The audit outlives the messages, so it gets only a digest of the group or correlation id, which may name a person.
SELECT unnest(outbox.erase($1::bigint[], $2::text, $5::jsonb || jsonb_strip_nulls(jsonb_build_object(
    'operation', $4::uuid,
    'judges_replays', CASE WHEN $5::jsonb -> 'messages' IS NOT NULL THEN true END,
    'unfinished', $8::jsonb || (SELECT jsonb_build_object('stamp', CASE WHEN $8::jsonb <> '{}' THEN stamp END) FROM outbox.identity_history),
    'message_group_sha256', encode(sha256(convert_to($6::text, 'UTF8')), 'hex'),
    'correlation_id_sha256', encode(sha256(convert_to($7::text, 'UTF8')), 'hex')
)), $3::text)) AS id
