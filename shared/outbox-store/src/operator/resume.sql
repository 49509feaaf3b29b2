-- outbox.resume
-- End a destination's pause and close its breaker, and record who asked for it and why.
--   $1 text     destination; * for the pause of all, which leaves those of single destinations
--   $2 text     actor
--   $3 text     reason
--   $4 boolean  whether to change nothing if it has a pause of another operator, or with another reason
-- Returns changed: false if it was neither, or such a pause stays.
-- The admin function appends its own name and a request id to the operator's name, so the comparison leaves those out. An event
-- without an operator leaves only the function's name, and owns no pause.
WITH resumed AS (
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
    WHERE state.name = $1
      AND (state.paused_at IS NOT NULL OR state.breaker_opened_at IS NOT NULL)
      AND (NOT $4::boolean OR state.paused_at IS NULL OR (
          SELECT state.pause_reason = $3
                 AND regexp_replace(state.paused_by, suffix, '') = regexp_replace($2, suffix, '')
                 AND $2 NOT LIKE 'admin function, request %'
          FROM (VALUES ('( via admin function)?, request [^ ]*$')) AS of_function (suffix)
      ))
    RETURNING state.name
),
audited AS (
    INSERT INTO outbox.audit (actor, action, selection, n_messages, reason)
    SELECT $2, 'resume', jsonb_build_object('destination', name), 0, $3
    FROM resumed
)
SELECT EXISTS (SELECT FROM resumed) AS changed
