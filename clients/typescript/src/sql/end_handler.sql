-- Removes the guard of receive_for.sql. Fails if the transaction is aborted, or is no longer the same one.
CLOSE outbox_inbox
