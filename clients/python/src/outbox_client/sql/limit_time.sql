-- Gives Postgres the deadline, in milliseconds, so that it rolls back what a frozen function leaves open.
SELECT set_config('statement_timeout', {left}, true)
    || set_config('idle_in_transaction_session_timeout', {left}, true)
    || set_config('lock_timeout', {half}, true)
