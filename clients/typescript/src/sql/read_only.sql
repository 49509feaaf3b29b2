-- Returns 'on' if the server takes no writes, as the old writer after a failover.
SELECT current_setting('transaction_read_only') AS result
