"""lock.py DESCRIPTOR PATH: locks a file that the calling shell holds open. macOS has no program flock.

Prints "locked", or "removed" if PATH is no longer that file. The lock lasts until the shell closes the descriptor.
"""

import fcntl
import os
import signal
import sys

WAIT_MINUTES = 15


def lock(descriptor: int) -> None:
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        print("Another up or down of this checkout is running: waiting for it.", file=sys.stderr, flush=True)
        signal.signal(signal.SIGINT, signal.SIG_DFL)
        signal.signal(signal.SIGALRM, lambda *_: sys.exit(f"It has not ended within {WAIT_MINUTES} minutes."))
        signal.alarm(WAIT_MINUTES * 60)
        fcntl.flock(descriptor, fcntl.LOCK_EX)


def main(descriptor: int, path: str) -> None:
    lock(descriptor)
    is_same = os.path.exists(path) and os.path.samestat(os.fstat(descriptor), os.stat(path))
    print("locked" if is_same else "removed")


if __name__ == "__main__":
    main(int(sys.argv[1]), sys.argv[2])
