-- Cancelling and rescheduling, in the producer's transaction.
--
-- The row's lock decides a race with a relay. A claim skips a locked row and the rest of its group. If the claim was first, the
-- producer waits for that one statement and is too late. A message stays too late for good, because its target may have it after
-- an expired lease or a failed request. So nothing may clear claimed_by, not even a redrive.
--
-- The functions for producers look the row up with the caller's rights, so row security applies. Only change_unclaimed has the owner's
-- rights, and it needs both of the row's ids.
--
-- A call with a message id looks again after not_found. The transaction that it waited for may have replaced the message.

CREATE OR REPLACE FUNCTION outbox.change_unclaimed(id bigint, message_id uuid, is_cancel boolean, available_at timestamptz) RETURNS text
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off
AS $function$
#variable_conflict use_variable
BEGIN
    IF NOT isfinite(available_at) THEN
        RAISE invalid_parameter_value USING MESSAGE = format('not rescheduled: available_at is %s; allowed: a finite time', available_at),
            COLUMN = 'available_at', HINT = $$For example available_at => now() + interval '1 hour'$$;
    END IF;

    PERFORM FROM outbox.message AS m
    WHERE m.id = id AND m.message_id = message_id
      AND m.attempts = 0 AND num_nonnulls(m.claimed_by, m.claim_token, m.locked_until, m.first_failed_at, m.dispatched_at, m.dead_at) = 0
    FOR UPDATE;

    IF FOUND AND is_cancel THEN
        DELETE FROM outbox.message AS m WHERE m.id = id;
    ELSIF FOUND THEN -- With a past time, the message would count as overdue.
        UPDATE outbox.message AS m SET available_at = greatest(available_at, now()) WHERE m.id = id;
    END IF;
    -- Postgres keeps the lock on a row that a claim changed during the wait. That would block the relay's mark until the caller commits.
    IF NOT FOUND THEN
        PERFORM outbox.undo_block();
    END IF;
    RETURN CASE WHEN is_cancel THEN 'cancelled' ELSE 'rescheduled' END;
EXCEPTION WHEN SQLSTATE 'OB001' THEN
    PERFORM FROM outbox.message AS m WHERE m.id = id AND m.message_id = message_id;
    RETURN CASE WHEN FOUND THEN 'too_late' ELSE 'not_found' END;
END
$function$;
COMMENT ON FUNCTION outbox.change_unclaimed IS 'Part of outbox.cancel and outbox.reschedule: deletes or reschedules a message that no relay has ever claimed.';

CREATE OR REPLACE FUNCTION outbox.cancel(id bigint) RETURNS text
LANGUAGE sql SET enable_seqscan = off
RETURN CASE WHEN outbox.check_schema() IS NULL THEN
    coalesce((SELECT outbox.change_unclaimed(m.id, m.message_id, true, NULL) AS outcome
              FROM outbox.message AS m
              WHERE m.id = cancel.id),
             (SELECT outbox.change_unclaimed(m.id, m.message_id, true, NULL) AS outcome
              FROM outbox.message AS m
              WHERE m.enqueued_as = cancel.id), 'not_found')
END;
COMMENT ON FUNCTION outbox.cancel(bigint) IS
    'Deletes the message with the id that outbox.enqueue returned, unless a relay has ever claimed it. Returns cancelled, too_late or not_found.';

CREATE OR REPLACE FUNCTION outbox.do_cancel(destination text, message_id uuid) RETURNS text
LANGUAGE plpgsql SET enable_seqscan = off
AS $function$
DECLARE
    found_id bigint;
    outcome  text;
BEGIN
    LOOP
        SELECT m.id INTO found_id FROM outbox.message AS m
        WHERE m.message_id = do_cancel.message_id AND m.destination = do_cancel.destination COLLATE "C"
          AND m.id IS DISTINCT FROM found_id;
        outcome := outbox.cancel(found_id);
        EXIT WHEN outcome <> 'not_found' OR found_id IS NULL;
    END LOOP;
    RETURN outcome;
END
$function$;
COMMENT ON FUNCTION outbox.do_cancel IS 'Part of outbox.cancel: all but the check of the schema.';

CREATE OR REPLACE FUNCTION outbox.cancel(destination text, message_id uuid) RETURNS text
LANGUAGE sql
RETURN CASE WHEN outbox.check_schema() IS NULL THEN outbox.do_cancel(destination, message_id) END;
COMMENT ON FUNCTION outbox.cancel(text, uuid) IS 'outbox.cancel for a destination and a message id.';

CREATE OR REPLACE FUNCTION outbox.reschedule(id bigint, available_at timestamptz) RETURNS text
LANGUAGE sql SET enable_seqscan = off
RETURN CASE WHEN outbox.check_schema() IS NULL THEN
    coalesce((SELECT outbox.change_unclaimed(m.id, m.message_id, false, reschedule.available_at) AS outcome
              FROM outbox.message AS m
              WHERE m.id = reschedule.id),
             (SELECT outbox.change_unclaimed(m.id, m.message_id, false, reschedule.available_at) AS outcome
              FROM outbox.message AS m
              WHERE m.enqueued_as = reschedule.id), 'not_found')
END;
COMMENT ON FUNCTION outbox.reschedule(bigint, timestamptz) IS
    'Sets the earliest time to send a message, unless a relay has ever claimed it. NULL or a past time means now. Returns rescheduled, too_late or not_found.';

CREATE OR REPLACE FUNCTION outbox.do_reschedule(destination text, message_id uuid, available_at timestamptz) RETURNS text
LANGUAGE plpgsql SET enable_seqscan = off
AS $function$
DECLARE
    found_id bigint;
    outcome  text;
BEGIN
    LOOP
        SELECT m.id INTO found_id FROM outbox.message AS m
        WHERE m.message_id = do_reschedule.message_id AND m.destination = do_reschedule.destination COLLATE "C"
          AND m.id IS DISTINCT FROM found_id;
        outcome := outbox.reschedule(found_id, available_at);
        EXIT WHEN outcome <> 'not_found' OR found_id IS NULL;
    END LOOP;
    RETURN outcome;
END
$function$;
COMMENT ON FUNCTION outbox.do_reschedule IS 'Part of outbox.reschedule: all but the check of the schema.';

CREATE OR REPLACE FUNCTION outbox.reschedule(destination text, message_id uuid, available_at timestamptz) RETURNS text
LANGUAGE sql
RETURN CASE WHEN outbox.check_schema() IS NULL THEN outbox.do_reschedule(destination, message_id, available_at) END;
COMMENT ON FUNCTION outbox.reschedule(text, uuid, timestamptz) IS 'outbox.reschedule for a destination and a message id.';
