-- Sets three time limits for this transaction, in milliseconds. Returns the same as read_only.sql, which saves a round trip.
SELECT current_setting('transaction_read_only') AS result
FROM set_config('statement_timeout', $1::text, true) AS for_statement,
     set_config('lock_timeout', $2::text, true) AS for_lock,
     set_config('idle_in_transaction_session_timeout', $3::text, true) AS for_pause
