"""Completes SQLAlchemy's rows in a payload. Pydantic skips an attribute that is expired or deferred, and a new row has no id yet."""

import sys
from collections.abc import Iterable
from typing import Any

from ._errors import NotJson


def load_row(value: object, names: Iterable[str]) -> None:
    """Loads the named attributes if the value is a row. Raises NotJson if one has no value yet."""
    if "sqlalchemy.orm" not in sys.modules:
        return
    from sqlalchemy import exc, inspect, orm

    state: Any = inspect(value, raiseerr=False)
    if not isinstance(state, orm.InstanceState):
        return
    for name in (name for name in names if name in state.mapper.attrs):
        label = f"{type(value).__name__}.{name}"
        try:
            attribute = getattr(value, name)
        except exc.DBAPIError:
            raise
        except exc.SQLAlchemyError as error:
            raise NotJson(f"{label} can't be loaded ({type(error).__name__}); load the row in the session that enqueues") from None
        if attribute is None and not state.has_identity and _is_set_by_flush(state, name):
            raise NotJson(f"{label} has no value yet; add the row to the session and flush it first")
        if name not in state.dict and hasattr(value, "model_dump"):
            raise NotJson(f"{label} was never set")


def _is_set_by_flush(state: Any, name: str) -> bool:
    mapper = state.mapper
    linked = {column for link in mapper.relationships if state.dict.get(link.key) is not None for column in link.local_columns}
    return any(
        column.primary_key
        or column in linked
        or column is mapper.version_id_col
        or any(getattr(column, default, None) is not None for default in ("default", "server_default"))
        for column in getattr(mapper.attrs[name], "columns", ())
    )
