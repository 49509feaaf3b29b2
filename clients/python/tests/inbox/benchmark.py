"""Measures `Inbox.handle`, with its cleaning, against `receive` in a transaction. The handler inserts one row."""

import time
from contextlib import closing

from outbox_client._coroutines import resolved, run_now

from .. import servers
from ..clients import wait
from .libraries import TABLE, WITH_POOLS, Library, new_record


def measure_inboxes(url: str, n_samples: int) -> dict[str, dict[str, float]]:
    servers.execute(url, TABLE)
    results = {}
    for name, make in WITH_POOLS.items():
        with closing(make(url, False)) as library:
            steps = _compare(library, n_samples)
            results[name] = wait(steps) if library.is_async else run_now(steps)
    return results


async def _compare(library: Library, n_samples: int) -> dict[str, float]:
    """The two ways take turns, so that the machine's load affects both. It compares totals, because a median would hide the cleaning."""
    inbox, handler = library.inbox(), library.native(library.write_body)
    await library.by_receive(new_record(), library.write_body)  # It connects.
    ours = theirs = 0.0
    for _ in range(n_samples):
        first, second = new_record(), new_record()
        start = time.perf_counter()
        await resolved(inbox.handle(first, handler))
        middle = time.perf_counter()
        await library.by_receive(second, library.write_body)
        ours += middle - start
        theirs += time.perf_counter() - middle
    return {"handle_microseconds": ours / n_samples * 1e6, "handle_vs_receive": ours / theirs}
