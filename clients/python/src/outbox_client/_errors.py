"""The package's errors, and the database errors that become one of them."""

from typing import Any


class OutboxError(Exception):
    """The base of this package's errors. None of them quotes a payload."""


class NotInTransaction(OutboxError):
    """The call would have run outside the transaction that holds your other changes."""


class NotCommitted(OutboxError):
    """The block's code ran to its end, but the block could not commit its work."""


class SetupError(OutboxError):
    """The outbox's schema is missing or too old, the login may not use it, or the connection alters results."""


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


def is_aborted(error: BaseException) -> bool:
    """Whether a statement failed only because an earlier one had aborted the transaction."""
    return _diagnose(error)[0] == "25P02"


def is_from_postgres(error: BaseException) -> bool:
    """asyncpg also gives a SQLSTATE to an argument that it refuses itself, but no message."""
    sqlstate, text, _ = _diagnose(error)
    return bool(sqlstate and text)


def raise_as_ours(error: BaseException, role: str, how_to_install: str) -> None:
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
    if sqlstate in ("3F000", "42883", "42P01"):
        renamed = "If it was renamed or copied, run `outbox migrate`"
        raise SetupError(f"the outbox's schema is missing or too old, so {how_to_install} ({text}). {renamed}") from None
    if sqlstate == "42501":
        raise SetupError(f"{text}; the login needs: GRANT {role} TO your_login") from None


def _diagnose(error: Any) -> tuple[str, str, str | None]:
    """Returns the SQLSTATE, message and column of the driver's error, which Django and SQLAlchemy keep as the cause of theirs."""
    while error is not None:
        if diag := getattr(error, "diag", None):  # psycopg 3 and 2
            return diag.sqlstate or "", diag.message_primary, diag.column_name
        if hasattr(error, "column_name"):  # asyncpg
            return error.sqlstate or "", error.message, error.column_name
        error = error.__cause__
    return "", "", None
