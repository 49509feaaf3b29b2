-- The same as limit_time.sql, for schema version 23. RDS Proxy pins the connection for it.
SELECT count(set_config(name, most, true))::text
FROM (VALUES ('statement_timeout', {left}), ('lock_timeout', {half}), ('idle_in_transaction_session_timeout', {left})) AS limits (name, most)
WHERE extract(epoch FROM current_setting(name)::interval) * 1000 NOT BETWEEN 1 AND most::integer
