-- Makes an aborted transaction take statements again. After a plain ROLLBACK, a pooler could switch to another session.
ROLLBACK AND CHAIN
