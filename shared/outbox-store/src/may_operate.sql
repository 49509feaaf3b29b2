-- outbox.may_operate
-- Check whether the login can make an operator's changes. Each of them writes an audit row.
-- Returns may_operate.
SELECT current_setting('transaction_read_only') = 'off' AND has_any_column_privilege('outbox.audit', 'INSERT') AS may_operate
