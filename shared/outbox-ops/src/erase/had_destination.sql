-- outbox.had_destination
-- Report whether an earlier erasure or any message has this destination. It may read the whole table, so try
-- knows_destination.sql first.
--   $1 text  destination
-- Returns known.
SELECT EXISTS (
           SELECT FROM outbox.audit
           WHERE action = 'erase' AND selection ->> 'destination' = $1::text AND NOT selection ? 'is_destination_unknown'
       ) OR EXISTS (SELECT FROM outbox.message WHERE destination = $1) AS known
