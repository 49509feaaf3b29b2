"""Which engine or connection a session uses. A session may route its reads to a replica, and its writes to the primary."""

from weakref import ref

from sqlalchemy import Column, Connection, Engine, Integer, MetaData, Table, update
from sqlalchemy.orm import Session

from .._errors import OutboxError, SetupError
from .sqlalchemy_transactions import Level, Owner, latest, level_of

# It never runs. Our statements are SELECTs that write, so a router is shown this one instead.
# It is an UPDATE, because the router in SQLAlchemy's manual takes an INSERT for a read.
ANY_WRITE = update(Table("outbox_client", MetaData(), Column("id", Integer)))

NO_BIND = (
    "the session can't choose a database for the outbox, so pass the connection that holds your change: "
    'session.connection(bind_arguments={"mapper": YourModel}), or with {"shard_id": ...} for a ShardedSession'
)


def writer_of(session: Session) -> Engine | Connection:
    """Call it only to use the outbox, because some routers keep all later reads on the primary."""
    try:
        return session.get_bind(clause=ANY_WRITE)
    except OutboxError:  # From an inbox's session
        raise
    except Exception:  # A router may know only its own tables, and still have a default.
        try:
            return session.get_bind()
        except Exception as error:
            raise SetupError(NO_BIND) from error


def bind_of(owner: Owner) -> Engine | Connection | None:
    """The bind that a Celery task has joined in the open transaction, or else the default one. It never asks for a write."""
    if isinstance(owner, Connection):
        return owner
    if (transaction := latest.get(owner)) and transaction.state == "open" and transaction.bind_of_tasks:
        return transaction.bind_of_tasks
    try:
        return owner.get_bind()
    except Exception:  # It has a bind for each table or shard, so its `get_bind` needs a model, and may fail in any way.
        return None


def bind_tasks_to(session: Session, bind: Engine | Connection) -> None:
    """Until its transaction ends, the session stands for its connection to this bind, whichever others it takes."""
    if not session.in_transaction():
        return
    level: object = level_of(session)
    latest[session].bind_of_tasks = bind
    while isinstance(level, Level):
        found = [ref(it) for it in level.connections if bind in (it, it.engine)]
        level.connection = found[0] if found else lambda: None
        level = level.parent
