-- outbox.unfinished_places
-- List the places in S3 where unfinished erasures of this group or correlation id have left copies.
--   $1 text  the group or correlation id, or NULL for all unfinished erasures
-- Returns one row for each such audit row. It is confirmed if it was written in this database, since its server started.
SELECT ARRAY(SELECT jsonb_array_elements_text(selection #> '{unfinished, archives}')) AS archives,
       ARRAY(SELECT jsonb_array_elements_text(selection #> '{unfinished, bodies}')) AS bodies,
       selection #>> '{unfinished, stamp}' IS NOT DISTINCT FROM (SELECT stamp FROM outbox.identity_history) AS is_confirmed
FROM outbox.audit
WHERE action = 'erase' AND selection -> 'unfinished' IS NOT NULL
  AND ($1::text IS NULL
       OR encode(sha256(convert_to($1, 'UTF8')), 'hex') IN (selection ->> 'message_group_sha256', selection ->> 'correlation_id_sha256'))
