"""The fixture `outbox_relay`. pytest loads this module when the wheel is installed."""

from collections.abc import Iterator

import pytest

from . import Relay


@pytest.fixture
def outbox_relay_config() -> Relay:
    """Override this fixture to return your Relay, not yet started."""
    # DATABASE_URL is no safe default: a real database would lose its pending messages to the emulator.
    raise pytest.UsageError(
        "define a fixture outbox_relay_config in conftest.py that returns "
        "outbox_relay.Relay(database_url=..., endpoint_url=..., destinations=...)"
    )


@pytest.fixture
def outbox_relay(outbox_relay_config: Relay) -> Iterator[Relay]:
    """A real relay that runs during the test, on a migrated database. Call its drain() before you read a queue."""
    with outbox_relay_config as relay:
        yield relay
