-- Gives Postgres the deadline, in milliseconds, so that it rolls back what a frozen function leaves open. It raises no timeout.
SELECT outbox.limit_time({left}::integer, {half}::integer, {left}::integer)::text
