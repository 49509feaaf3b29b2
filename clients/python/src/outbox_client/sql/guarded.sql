-- Runs another statement in place of <call>, but only in the expected transaction. A null id accepts any.
-- Returns 'ended', or else the transaction's id, a colon and the statement's result.
SELECT CASE
    WHEN pg_current_xact_id()::text <> {transaction_id}
    THEN 'ended'
    ELSE pg_current_xact_id()::text || ':' || (<call>)
END
