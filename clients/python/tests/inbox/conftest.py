from collections.abc import Callable, Iterator
from contextlib import closing
from random import Random
from typing import Any

import pytest

from .libraries import LIBRARIES, TABLE, Library
from .scoped import SCOPED

Effects = Callable[[], list[str]]

WITH_SCOPED: dict[str, Callable[[str, bool], Library]] = {**LIBRARIES, **SCOPED}


def only(*names: str) -> pytest.MarkDecorator:
    return pytest.mark.parametrize("name", names)


@pytest.fixture(params=LIBRARIES)
def name(request: pytest.FixtureRequest) -> str:
    return str(request.param)


@pytest.fixture
def library(name: str, producer_url: str) -> Iterator[Library]:
    with closing(WITH_SCOPED[name](producer_url, False)) as library:
        yield library


@pytest.fixture(autouse=True)
def seeded_cleaning(monkeypatch: pytest.MonkeyPatch) -> None:
    """An inbox cleans after one message in a hundred, by chance. With a seed, those are the same messages in every run."""
    monkeypatch.setattr("outbox_client._inbox.consumer._random", Random(1))


@pytest.fixture(autouse=True)
def effects(owner: Any) -> Effects:
    """The names of the committed rows, and the types of the enqueued messages."""
    owner.execute(f"{TABLE}; DELETE FROM effect")
    return lambda: sorted(row["name"] for row in owner.execute("SELECT name FROM effect UNION ALL SELECT message_type FROM outbox.message"))
