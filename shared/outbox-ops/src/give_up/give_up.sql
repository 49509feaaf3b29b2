-- outbox.give_up
-- Give up those of these messages that are still failing, with an audit row.
--   $1 text    the consumer
--   $2 uuid[]  their inbox ids
--   $3 text    who
--   $4 jsonb   the selection, for the audit
--   $5 text    why
-- Returns how many it gave up, and how many it left because a handler is working on them.
SELECT n_given_up, n_busy FROM outbox.give_up($1::text, $2::uuid[], $3::text, $4::jsonb, $5::text)
