"""Which engine or connection a session uses. A session may route its reads to a replica, and its writes to the primary."""

from sqlalchemy import Column, Connection, Engine, Integer, MetaData, Table, update
from sqlalchemy.orm import Session

from .._errors import OutboxError, SetupError

# It never runs. Our statements are SELECTs that write, so a router is shown this one instead.
# It is an UPDATE, because the router in SQLAlchemy's manual takes an INSERT for a read.
ANY_WRITE = update(Table("outbox_client", MetaData(), Column("id", Integer)))

WHAT_TO_PASS = (
    'pass the connection that holds your change: session.connection(bind_arguments={"mapper": YourModel}), '
    'with {"bind": primary} for a router, or with {"shard_id": ...} for a ShardedSession'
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
            raise SetupError(f"the session can't choose a database for the outbox, so {WHAT_TO_PASS}") from error
