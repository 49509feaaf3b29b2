-- The same as limit_time.sql, for schema version 23. RDS Proxy pins the connection for it.
SELECT current_setting('transaction_read_only') AS result
FROM (SELECT count(set_config(name, most, true)) AS n_lowered
      FROM (VALUES ('statement_timeout', $1::text), ('lock_timeout', $2::text), ('idle_in_transaction_session_timeout', $3::text))
          AS limits (name, most)
      WHERE extract(epoch FROM current_setting(name)::interval) * 1000 NOT BETWEEN 1 AND most::integer) AS lowered
WHERE n_lowered >= 0
