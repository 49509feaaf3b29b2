"""The message whose handler is running. A write through another connection would commit by itself, and again at each retry."""

from collections.abc import Callable, Mapping
from contextvars import ContextVar
from dataclasses import dataclass, field
from typing import Any

from ._errors import NotCommitted, is_aborted, is_forbidden_commit
from ._scopes import Caller, current_caller
from ._statements import plain_sql

Query = Callable[[str], object]  # Runs SQL on the other connection, and returns its first value.

_OTHER_CONNECTION = (
    "the handler wrote to the inbox's database through another connection, so a retry would repeat that write. "
    "Use the handler's own connection or session: in Flask, current_app.app_context() in place of create_app(), "
    "and in Django, the inbox's alias and async_to_sync in place of asyncio.run"
)


@dataclass
class Handling:
    """The handler's tasks inherit it, and so do threads that copy the context. They are free again once the handler has returned."""

    connection: object  # The inbox's own
    row: Mapping[str, Any] = field(default_factory=dict)  # The arguments of its `receive_for`
    database_id: str | None = None
    is_running: bool = False
    finisher: Caller | None = None  # After the handler, it still commits the sessions, whose listeners may write.
    refusal: NotCommitted | None = None
    tasks_of_commits: list[Any] = field(default_factory=list)  # Celery's tasks that a session's later rollback must not drop
    _database_ids: dict[object, object] = field(default_factory=dict)

    def is_other_connection(self, connection: object, query: Query) -> bool:
        """Whether it leads to the inbox's database. URLs can't tell, because of poolers and aliases."""
        if connection is self.connection:
            return False
        if connection not in self._database_ids:
            try:
                self._database_ids[connection] = query(plain_sql("database_id"))
            except Exception as error:
                if is_aborted(error):  # It can't write or commit.
                    return False
                raise
        return self._database_ids[connection] == self.database_id

    def refuse_writes(self, query: Query) -> None:
        """If that connection's transaction has written, this aborts it and fails the message."""
        try:
            query(plain_sql("refuse_writes"))
        except Exception as error:
            if is_forbidden_commit(error):
                self.refusal = NotCommitted(_OTHER_CONNECTION)
                self.check()
            if not is_aborted(error):
                raise

    def check(self) -> None:
        """The handler may have caught the refusal, and then that work is missing."""
        if self.refusal:
            raise self.refusal from None


being_handled: ContextVar[Handling | None] = ContextVar("outbox_client.being_handled", default=None)


def running_handler() -> Handling | None:
    handling = being_handled.get()
    return handling if handling and (handling.is_running or handling.finisher is current_caller()) else None
