"""Runs a real outbox relay in your tests, against your Postgres and an AWS emulator such as LocalStack.

with Relay(database_url=..., endpoint_url=..., destinations={"orders": queue_url}) as relay:
    place_order()
    relay.drain()
"""

from ._program import RelayError, find_program
from ._relay import Relay

__all__ = ["Relay", "RelayError", "find_program"]
