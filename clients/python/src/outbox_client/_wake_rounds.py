"""The background thread that sends wakes. No wait here trusts the clock, because the application's tests may freeze or move it."""

import os
import threading
from time import monotonic
from weakref import WeakValueDictionary

from ._wake_queue import WakeQueue

_PAUSE_SECONDS = 0.05  # Twenty rounds a second. All commits during the pause share the next round.
_STEP_SECONDS = 0.05  # A timeout is counted down in steps of this length.


class Rounds:
    """Sends one process's wakes to one queue. Each round has one wake for every source that asked since the last round."""

    def __init__(self, queue: WakeQueue) -> None:
        self.queue = queue
        self.process_id = os.getpid()
        self._lock = threading.RLock()  # Reentrant, because a signal handler may flush.
        self._hurried = threading.Condition(self._lock)
        self._served = threading.Condition(self._lock)
        self._is_sending = False
        self._pending: set[str] = set()
        self._n_asked = self._n_urgent = self._n_served = 0
        self._next_round = 0.0
        _all_rounds[id(self)] = self

    def add(self, body: str) -> bool:
        """Returns False if Python can't start a thread."""
        with self._lock:
            if not self._is_sending:
                try:
                    # A daemon, because other daemons could keep it busy forever. The process flushes before it exits.
                    threading.Thread(target=self._serve, name="outbox-wake", daemon=True).start()
                except RuntimeError:
                    return False
                self._is_sending = True
            self._pending.add(body)
            self._n_asked += 1
            return True

    def hurry(self) -> int:
        """Skips the pause for all wakes so far, and returns their number."""
        with self._lock:
            if self._n_urgent < self._n_asked:
                self._n_urgent = self._n_asked
                self._hurried.notify_all()
            return self._n_asked

    def wait_for(self, n_wakes: int, timeout: float) -> float:
        """Waits until that many wakes are sent or have failed. Returns the rest of the timeout."""
        with self._lock:
            while timeout > 0 and self._n_served < n_wakes:
                if not self._served.wait(min(timeout, _STEP_SECONDS)):
                    timeout -= _STEP_SECONDS
        return timeout

    def _serve(self) -> None:
        while True:
            with self._lock:
                pause = min(self._next_round - monotonic(), _PAUSE_SECONDS)
                if pause > 0 and self._n_urgent <= self._n_served:
                    self._hurried.wait(pause)
                self._next_round = monotonic() + _PAUSE_SECONDS
                n_asked, bodies, self._pending = self._n_asked, self._pending, set()
            self.queue.send(list(bodies))
            with self._lock:
                self._n_served = n_asked
                self._served.notify_all()
                if self._n_asked == n_asked:
                    self._is_sending = False
                    return


# Weak, so that an application's own client is freed with its Outbox.
_all_rounds: WeakValueDictionary[int, Rounds] = WeakValueDictionary()


def rounds_of_this_process() -> list[Rounds]:
    """Unlike values(), valuerefs() is safe while another thread adds an entry."""
    return [rounds for reference in _all_rounds.valuerefs() if (rounds := reference()) and rounds.process_id == os.getpid()]
