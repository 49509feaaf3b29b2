-- Removes the guard of receive_for.sql. It fails with 25P02 if an error has aborted the transaction, and with 34000 if that has ended.
CLOSE outbox_inbox
