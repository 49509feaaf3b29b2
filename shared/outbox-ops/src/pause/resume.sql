-- outbox.resume
-- End a destination's pause and close its breaker, and record who asked for it and why.
--   $1 text     destination; * for the pause of all, which leaves those of single destinations
--   $2 text     actor
--   $3 text     reason
--   $4 text     which pause it may end: any, own (the actor's), mine (the actor's, with this reason) or none
--   $5 text     also the pause that began at this time, as destination_states shows it; or NULL
-- Returns changed: false if it was neither paused nor open, or if another pause stays. Then the breaker stays open too.
-- The admin function appends its own name and a request id to the operator's name, so the comparison leaves those out. An event
-- without an operator leaves only the function's name, and owns no pause.
-- The audit row has breaker_only if there was no pause to end.
WITH before AS MATERIALIZED (
    SELECT paused_at FROM outbox.destination WHERE name = $1 FOR NO KEY UPDATE
),
resumed AS (
    UPDATE outbox.destination AS state
    SET paused_at = NULL,
        paused_by = NULL,
        pause_reason = NULL,
        failed_requests = 0,
        last_error_code = NULL,
        breaker_opened_at = NULL,
        probe_at = NULL,
        failed_probes = 0,
        probe_token = NULL
    FROM before
    WHERE state.name = $1
      AND (state.paused_at IS NOT NULL OR state.breaker_opened_at IS NOT NULL)
      AND (state.paused_at IS NULL
           OR $4::text = 'any'
           OR (to_json(state.paused_at AT TIME ZONE 'UTC') #>> '{}') || 'Z' = $5::text
           OR ($4 = 'own' OR $4 = 'mine' AND state.pause_reason = $3) AND (
               SELECT regexp_replace(state.paused_by, suffix, '') = regexp_replace($2, suffix, '')
                      AND $2 NOT LIKE 'admin function, request %'
               FROM (VALUES ('( via admin function)?, request [^ ]*$')) AS of_function (suffix)
           ))
    RETURNING state.name, CASE WHEN before.paused_at IS NULL THEN true END AS breaker_only
),
audited AS (
    INSERT INTO outbox.audit (actor, action, selection, n_messages, reason)
    SELECT $2, 'resume', jsonb_strip_nulls(jsonb_build_object('destination', name, 'breaker_only', breaker_only)), 0, $3
    FROM resumed
)
SELECT EXISTS (SELECT FROM resumed) AS changed
