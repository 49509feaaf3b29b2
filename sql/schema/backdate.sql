-- Keeps an event's original time when `outbox enqueue` reads it from an export.
--
-- A producer may not write created_at itself, because a message's age counts from greatest(created_at, available_at). A future time
-- would hide the message from the alarms, and a past one would make it overdue at once.

CREATE OR REPLACE FUNCTION outbox.backdate(ids bigint[], created_ats timestamptz[]) RETURNS void
LANGUAGE sql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off
AS $function$
    UPDATE outbox.message AS m
    SET created_at = created_ats[array_position(ids, coalesce(m.enqueued_as, m.id))], available_at = greatest(m.available_at, now())
    WHERE m.id = ANY (ids || ARRAY(SELECT moved.id FROM outbox.message AS moved WHERE moved.enqueued_as = ANY (ids)))
      AND m.created_at = now() -- The current transaction has enqueued it.
      AND m.claimed_by IS NULL
      AND created_ats[array_position(ids, coalesce(m.enqueued_as, m.id))] BETWEEN timestamptz 'epoch' AND now()
$function$;
COMMENT ON FUNCTION outbox.backdate IS 'Gives messages that the current transaction has enqueued an earlier created_at. Their age still counts from now. It ignores other messages, and times in the future or before 1970.';
