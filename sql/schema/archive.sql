-- What the purge has archived. A replay reads it to know whether the table still has its whole range.

ALTER TABLE outbox.place ADD COLUMN IF NOT EXISTS archived_until timestamptz;
COMMENT ON COLUMN outbox.place.archived_until IS 'For an archive: the latest time of sending among its messages. -infinity if that is unknown, and NULL before the first upload.';

-- A row without a stamp was copied from another database, and the purge of 0.12.0 leaves only its runs. Neither proves an archive unused.
-- How far that purge has archived is estimated from those runs, which lack has_recorded_reach.
CREATE OR REPLACE VIEW outbox.archive_state AS
SELECT p.address,
       greatest(max(p.archived_until), (
           SELECT max(r.ended_at - coalesce((r.report ->> 'retention_seconds')::numeric, 0) * interval '1 second')
           FROM outbox.run AS r
           WHERE r.function = 'purge' AND r.report ->> 'archive' = p.address AND r.report -> 'archived' > '0'
             AND r.report -> 'has_recorded_reach' IS NULL
       )) AS archived_until,
       bool_and(p.archived_until IS NULL AND p.stamp IS NOT NULL AND p.is_own) AND NOT EXISTS (
           SELECT FROM outbox.run AS r WHERE r.function = 'purge' AND r.report ->> 'archive' = p.address AND r.report -> 'archived' > '0'
       ) AS is_unused
FROM outbox.place AS p
WHERE p.kind = 'archive'
GROUP BY p.address;
COMMENT ON VIEW outbox.archive_state IS 'How far each archive reaches, and whether the purge has never stored an object there.';

CREATE OR REPLACE FUNCTION outbox.record_archived(address text, sent_until timestamptz) RETURNS void
LANGUAGE sql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $function$
    UPDATE outbox.place AS p SET archived_until = sent_until
    WHERE p.kind = 'archive' AND p.address = record_archived.address AND (p.archived_until >= sent_until) IS NOT TRUE
$function$;
COMMENT ON FUNCTION outbox.record_archived IS 'Records that this archive has a message that was sent at that time. The purge calls it before it deletes the rows.';
