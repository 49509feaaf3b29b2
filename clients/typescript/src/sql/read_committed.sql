-- Under a stricter default, a scan of the inbox could abort other consumers' transactions.
SET TRANSACTION ISOLATION LEVEL READ COMMITTED
