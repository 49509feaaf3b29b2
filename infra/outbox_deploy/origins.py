"""Who wrote each parameter in samconfig.toml. The file records that with a checksum, so an edit makes a value the team's."""

import hashlib
from enum import StrEnum


class Origin(StrEnum):
    # This command wrote it. A live stack's value wins.
    SAVED = "saved"
    # A person wrote it. It wins over the stack.
    TEAM = "team"
    # It is from a file without the record, or the stack hasn't taken it yet. It wins, but a terminal asks first.
    UNKNOWN = "unknown"


def read(record: list[str] | None, parameters: dict[str, str], account: str) -> dict[str, Origin]:
    if record is None:
        return dict.fromkeys(parameters, Origin.UNKNOWN)
    return {
        name: next((origin for origin in Origin if entry(name, origin, value, account) in record), Origin.TEAM)
        for name, value in parameters.items()
    }


def record(origins: dict[str, Origin], parameters: dict[str, str], account: str) -> list[str]:
    return [entry(name, origin, parameters[name], account) for name, origin in origins.items() if origin != Origin.TEAM]


def entry(name: str, origin: Origin, value: str, account: str) -> str:
    """The account is part of it, so that staging's file still stops a deploy to a stack of the same name in production."""
    checksum = hashlib.sha256(" ".join([account, *value.splitlines()]).encode()).hexdigest()
    return f"{name} {origin} {checksum[:8]}"
