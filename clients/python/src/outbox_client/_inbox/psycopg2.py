"""psycopg2 lets a handler call `rollback()`, write, and `commit()`. That write has no inbox row, so each retry would repeat it.

So the connection begins read-only transactions while the inbox has it, and the inbox replaces the first with a normal one.
The driver keeps that setting in the client. It costs no round trip, and works through a pooler.
"""

from psycopg2 import extensions

from .._errors import NotCommitted, sqlstate_of
from .database import ENDED, Work
from .drivers import DriverCheckout

_BEGIN = {
    None: "BEGIN",
    extensions.ISOLATION_LEVEL_READ_UNCOMMITTED: "BEGIN ISOLATION LEVEL READ UNCOMMITTED",
    extensions.ISOLATION_LEVEL_READ_COMMITTED: "BEGIN ISOLATION LEVEL READ COMMITTED",
    extensions.ISOLATION_LEVEL_REPEATABLE_READ: "BEGIN ISOLATION LEVEL REPEATABLE READ",
    extensions.ISOLATION_LEVEL_SERIALIZABLE: "BEGIN ISOLATION LEVEL SERIALIZABLE",
}
_ACCESS = {None: "", True: " READ ONLY", False: " READ WRITE"}


class Psycopg2Checkout(DriverCheckout):
    async def finish(self, work: Work) -> None:
        try:
            await super().finish(work)
        except Exception as error:
            if sqlstate_of(error) == "25006" and not self._block.seems_open():  # It would look like a failover.
                raise NotCommitted(ENDED) from None
            raise
        if not self._block.seems_open():
            raise NotCommitted(ENDED)

    async def _configure(self) -> None:
        await super()._configure()
        connection = self.connection
        # SET TRANSACTION READ WRITE would override a database that an operator has made read-only.
        self._prefix = f"ROLLBACK; {_BEGIN[connection.isolation_level]}{_ACCESS[connection.readonly]}; "
        self._restore.callback(setattr, connection, "readonly", connection.readonly)
        connection.readonly = True
