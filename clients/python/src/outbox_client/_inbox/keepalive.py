"""Lets the kernel end a connection that has gone silent, as after a failover. By default, that takes 15 minutes or more."""

import socket
from collections.abc import Generator
from contextlib import contextmanager, suppress
from functools import cache
from typing import Any
from weakref import WeakKeyDictionary

# Each system has only some of them. macOS calls the idle time TCP_KEEPALIVE.
_WANTED = {"TCP_KEEPIDLE": 10, "TCP_KEEPALIVE": 10, "TCP_KEEPINTVL": 2, "TCP_KEEPCNT": 3, "TCP_USER_TIMEOUT": 15_000}
_OPTIONS = {getattr(socket, name): value for name, value in _WANTED.items() if hasattr(socket, name)}
_USER_TIMEOUT = getattr(socket, "TCP_USER_TIMEOUT", None)
_LIBPQ_PARAMETERS = ("keepalives_idle", "keepalives_interval", "keepalives_count", "tcp_user_timeout")
_has_parameters: WeakKeyDictionary[object, bool] = WeakKeyDictionary()


@contextmanager
def noticing_silence(driver_connection: Any) -> Generator[None]:
    """Does nothing if the user has set any of the options.

    The keep-alives stay. TCP_USER_TIMEOUT doesn't, because it would also end the application's own large COPY while that waits for a lock.
    """
    before: dict[int, int] = {}
    with suppress(Exception), _socket_of(driver_connection) as tcp:  # It may be closed, or a Unix socket.
        found = {option: tcp.getsockopt(socket.IPPROTO_TCP, option) for option in _OPTIONS}
        if not _has_own_parameters(driver_connection) and all(found[it] in (_default_of(it), _OPTIONS[it]) for it in found):
            before = found
            tcp.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
            for option, value in _OPTIONS.items():
                tcp.setsockopt(socket.IPPROTO_TCP, option, value)
    try:
        yield
    finally:
        if _USER_TIMEOUT is not None and before:
            with suppress(Exception), _socket_of(driver_connection) as tcp:
                tcp.setsockopt(socket.IPPROTO_TCP, _USER_TIMEOUT, before[_USER_TIMEOUT])


def _is_libpq(driver_connection: Any) -> bool:
    return hasattr(driver_connection, "fileno")


def _has_own_parameters(driver_connection: Any) -> bool:
    """A zero in the URL leaves no trace on the socket. asyncpg has no such parameters."""
    if not _is_libpq(driver_connection):
        return False
    if driver_connection not in _has_parameters:
        info = driver_connection.info
        given = info.get_parameters() if hasattr(info, "get_parameters") else info.dsn_parameters
        _has_parameters[driver_connection] = given.get("keepalives") == "0" or any(name in given for name in _LIBPQ_PARAMETERS)
    return _has_parameters[driver_connection]


@contextmanager
def _socket_of(driver_connection: Any) -> Generator[socket.socket]:
    owner = driver_connection if _is_libpq(driver_connection) else driver_connection._transport.get_extra_info("socket")
    tcp = socket.socket(socket.AF_INET, socket.SOCK_STREAM, 0, owner.fileno())
    try:
        yield tcp
    finally:
        tcp.detach()


@cache
def _default_of(option: int) -> int:
    with socket.socket() as unused:
        return unused.getsockopt(socket.IPPROTO_TCP, option)
