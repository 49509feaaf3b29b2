"""The package's errors, and the database errors that become one of them."""

from typing import Any

from ._schema import both_grants

RECEIVED_AGAIN = "the inbox has already recorded this message, so remove `receive` from its handler"


class OutboxError(Exception):
    """The base of this package's errors. None of them quotes a payload."""


class NotInTransaction(OutboxError):
    """The call would have run outside the transaction that holds your other changes."""


class NotCommitted(OutboxError):
    """The work of a block, a session or an inbox's handler could not be committed."""


class SetupError(OutboxError):
    """The outbox's schema is missing or too old, the login may not use it, or the connection is unsuitable."""


class MessageRefused(OutboxError):
    """The message could never be sent, so a retry won't help. `field` names the argument at fault, if it is known."""

    def __init__(self, text: str, field: str | None = None) -> None:
        super().__init__(text)
        self.field = field


class MessageIdConflict(MessageRefused):
    """The `message_id` already belongs to a message of another type."""


class UnreadableMessage(OutboxError):
    """A consumer's record holds no usable message. `code` names the cause, such as `no_message_id`."""

    def __init__(self, text: str, code: str) -> None:
        super().__init__(text, code)
        self.code = code

    def __str__(self) -> str:
        return str(self.args[0])


class NotJson(Exception):
    """Internal: why a value can't become JSON. It reaches the application as MessageRefused."""


def sqlstate_of(error: BaseException) -> str:
    """Empty unless it is a database error."""
    return _diagnose(error)[0]


def is_forbidden_commit(error: BaseException) -> bool:
    """Whether the guard of sql/receive_for.sql has raised it."""
    sqlstate, text, _ = _diagnose(error)
    return sqlstate == "42704" and "must not commit" in text


def is_aborted(error: BaseException) -> bool:
    """Whether a statement failed only because an earlier one had aborted the transaction."""
    return sqlstate_of(error) == "25P02"


def raise_as_ours(error: BaseException, role: str, schema: str, how_to_install: str) -> None:
    """Raises this package's error for a database error, if there is one. `role` is the one that the statement needs.

    The original is hidden, because its details and SQLAlchemy's list of parameters can quote the payload.
    """
    sqlstate, text, column = _diagnose(error)
    if sqlstate == "OB002":
        raise MessageIdConflict(text, "message_id") from None
    if sqlstate.startswith("22"):
        raise MessageRefused(text, column) from None
    if sqlstate == "OB003":
        raise SetupError(text) from None
    if sqlstate == "OB004":
        raise SetupError(RECEIVED_AGAIN) from None
    if sqlstate in ("3F000", "42883", "42P01"):
        renamed = "If it was renamed or copied, run `outbox migrate`"
        raise SetupError(f"the outbox's schema is missing or too old, so {how_to_install} ({text}). {renamed}") from None
    if sqlstate == "42501":
        raise SetupError(f"{text}; the login needs: {both_grants(role, schema)}") from None


def database_error_in(error: BaseException | None) -> Any:
    """Returns the driver's error, or None. Django and SQLAlchemy keep it as the cause of theirs."""
    seen = set()  # `raise error from error` makes a cycle.
    while error is not None and id(error) not in seen:
        details = getattr(error, "diag", error)  # psycopg 3 and 2 have `diag`, and asyncpg doesn't.
        if hasattr(details, "sqlstate") and hasattr(details, "column_name"):
            return error
        seen.add(id(error))
        error = error.__cause__
    return None


def _diagnose(error: BaseException) -> tuple[str, str, str | None]:
    """Returns the SQLSTATE, message and column of the driver's error."""
    found = database_error_in(error)
    if found is None:
        return "", "", None
    if diag := getattr(found, "diag", None):
        return diag.sqlstate or "", diag.message_primary, diag.column_name
    return found.sqlstate or "", found.message, found.column_name
