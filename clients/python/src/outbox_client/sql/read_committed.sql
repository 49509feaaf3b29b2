-- Under a SERIALIZABLE default, the scan of purge_inbox could abort other transactions.
SET TRANSACTION ISOLATION LEVEL READ COMMITTED
