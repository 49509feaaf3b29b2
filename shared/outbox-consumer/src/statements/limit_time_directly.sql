-- outbox.limit_time_directly
-- The same as limit_time.sql, for a login that may not call outbox.limit_time. RDS Proxy may pin the connection for it.
DO $$
DECLARE
    setting text;
    most    integer;
BEGIN
    FOR setting, most IN
        VALUES ('statement_timeout', {statement_ms}), ('lock_timeout', {lock_ms}), ('idle_in_transaction_session_timeout', {idle_ms})
    LOOP
        CONTINUE WHEN extract(epoch FROM current_setting(setting)::interval) * 1000 BETWEEN 1 AND most;
        EXECUTE format('SET LOCAL %I = %s', setting, most);
    END LOOP;
END
$$
