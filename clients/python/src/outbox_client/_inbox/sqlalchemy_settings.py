"""Follows the settings, such as a tenant for row security, that sessions change on the inbox's connection.

A setting belongs to the whole transaction in Postgres, but each session expects its own.
"""

import re
from collections.abc import Mapping, Sequence
from contextlib import closing

from sqlalchemy import Connection
from sqlalchemy.orm import Session

from .._adapters.sqlalchemy_transactions import without_preamble
from .._statements import statement
from .sqlalchemy_session import style_of

Values = dict[str, str]  # The name of each setting, and its value or else the statement that changed it

_SET = re.compile(r"(?:\A|;)\s*SET\s+(?:LOCAL\s+|SESSION\s+)?\"?([\w.]+)", re.IGNORECASE)
_SET_CONFIG = re.compile(r"\bset_config\s*\(\s*(?:'(?P<name>[^']*)'|%\((?P<key>\w+)\)s|\$(?P<position>\d+))?", re.IGNORECASE)
_TIMEOUT = re.compile(r"\w+_timeout", re.IGNORECASE)


def settings_in(sql: str, parameters: object) -> Values:
    """The settings that a statement changes. Timeouts are left out, because they don't change what a query returns."""
    names = _SET.findall(without_preamble(sql)) + [_name_in(call, parameters) for call in _SET_CONFIG.finditer(sql)]
    return {name.lower(): f"{sql} {parameters}" for name in names if not _TIMEOUT.fullmatch(name)}


def held_values(connection: Connection, changed: Values) -> Values:
    """Reads them from Postgres, because two statements that differ may set the same tenant."""
    values = {}
    with closing(connection.connection.cursor()) as cursor:
        for name, sql in changed.items():
            cursor.execute(*statement("setting", {"name": name}, "", style_of(connection)))
            value = cursor.fetchall()[0][0]
            values[name] = sql if value is None else value
    return values


def _name_in(call: re.Match[str], parameters: object) -> str:
    """The first argument of `set_config` is a literal or a parameter. For any other, the name is empty."""
    if call["key"] and isinstance(parameters, Mapping):
        return str(parameters.get(call["key"], ""))
    if call["position"] and isinstance(parameters, Sequence):
        return str(dict(enumerate(parameters, 1)).get(int(call["position"]), ""))
    return call["name"] or ""


class Settings:
    def __init__(self) -> None:
        self.in_force: Values = {}  # It is replaced and never changed, so a savepoint can keep it.
        self._expected: dict[Session, Values] = {}  # What each session has set in its open transaction

    def change(self, session: Session, changed: Values) -> None:
        self.in_force = self.in_force | changed
        self._expected[session] = self._expected.get(session, {}) | changed

    def are_as_expected(self, session: Session) -> bool:
        return _includes(self.in_force, self._expected.get(session, {}))

    def would_undo_others(self, session: Session, earlier: Values) -> bool:
        """Whether a rollback to those values would take a setting from another session."""
        others = (expected for other, expected in self._expected.items() if other is not session)
        return earlier is not self.in_force and any(_includes(self.in_force, it) and not _includes(earlier, it) for it in others)

    def roll_back(self, session: Session, earlier: Values) -> None:
        self.in_force = earlier
        self._expected[session] = {name: earlier[name] for name in self._expected.get(session, {}) if name in earlier}

    def forget(self, session: Session) -> None:
        self._expected.pop(session, None)


def _includes(whole: Values, part: Values) -> bool:
    return part.items() <= whole.items()
