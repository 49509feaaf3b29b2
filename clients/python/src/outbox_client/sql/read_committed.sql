-- Under a SERIALIZABLE default, reading the inbox could abort other transactions.
SET TRANSACTION ISOLATION LEVEL READ COMMITTED
