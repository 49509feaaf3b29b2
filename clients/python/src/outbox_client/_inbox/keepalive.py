"""Lets the kernel end a connection that has gone silent, as after a failover. By default, that takes 15 minutes or more."""

import socket
from contextlib import suppress
from functools import cache
from typing import Any
from weakref import WeakSet

# Each system has only some of them. macOS calls the idle time TCP_KEEPALIVE.
_WANTED = {"TCP_KEEPIDLE": 10, "TCP_KEEPALIVE": 10, "TCP_KEEPINTVL": 2, "TCP_KEEPCNT": 3, "TCP_USER_TIMEOUT": 15_000}
_OPTIONS = {getattr(socket, name): value for name, value in _WANTED.items() if hasattr(socket, name)}
_seen: WeakSet[object] = WeakSet()


def notice_silence(driver_connection: Any) -> None:
    """Changes only options that still have the system's default."""
    if driver_connection in _seen:
        return
    with suppress(TypeError):  # An asyncpg pool makes a new wrapper each time.
        _seen.add(driver_connection)
    with suppress(Exception):  # It is closed, or a Unix socket.
        is_libpq = hasattr(driver_connection, "fileno")
        number = (driver_connection if is_libpq else driver_connection._transport.get_extra_info("socket")).fileno()
        with socket.fromfd(number, socket.AF_INET, socket.SOCK_STREAM) as tcp:
            for option, value in _OPTIONS.items():
                if tcp.getsockopt(socket.IPPROTO_TCP, option) == _default_of(option):
                    tcp.setsockopt(socket.IPPROTO_TCP, option, value)
            if not is_libpq:  # libpq turns them on, unless the user says otherwise.
                tcp.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)


@cache
def _default_of(option: int) -> int:
    with socket.socket() as unused:
        return unused.getsockopt(socket.IPPROTO_TCP, option)
