-- outbox.reroute
-- Send messages to another destination, and record who asked for it and why.
--   $1 bigint[] ids
--   $2 text     the destination
--   $3 bigint   for dead messages: latest dead_at to select, in microseconds since 1970; NULL for pending ones
--   $4 boolean  whether to take pending messages that a relay has tried, too
--   $5 text     actor
--   $6 jsonb    the selection as asked, for the audit
--   $7 text     reason
-- Returns n_messages, and n_there: how many stay because the destination has their message id already.
-- Waits for no lock: a locked row stays.
SELECT n_rerouted AS n_messages, n_there
FROM outbox.reroute($1::bigint[], $2::text, timestamptz 'epoch' + $3::bigint * interval '1 microsecond', $4::boolean,
                    $5::text, $6::jsonb, $7::text)
