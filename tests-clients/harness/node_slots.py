"""The limit on the nodes that the tests of one user run at once, in all processes. The Rust process tests share it.

A slot is a numbered file that is held with flock, so the slots of a killed test are free at once. A test waits for its slots before it
begins, and only while it holds the file `gate`. A test that has begun waits for more slots only for a limited time. Then it must free its
own and begin again, so tests cannot deadlock.
"""

import fcntl
import os
import threading
import time
from pathlib import Path
from typing import BinaryIO

NODES_PER_CORE = 16
# How many slots one node of each product takes.
WEIGHTS = {"kafka": 3, "ottla": 1}
# A cluster that grows looks for a slot more often than a test that waits to begin, and so usually gets the next one.
WAITING_POLL_SECONDS = 0.2
GROWING_POLL_SECONDS = 0.05
# The clients of a cluster that waits to grow run on, so this is well below their timeouts.
GROWING_SECONDS_MAX = 20.0
# This variable names a file that exists while the process does nothing but wait for slots. Its timeout pauses meanwhile.
WAITING_FILE = "OTTLA_TEST_WAITING_FILE"

# The lock guards all slots of this process, and the two sets.
_lock = threading.Lock()
_waiting: set[Slots] = set()
_running: set[Slots] = set()


class TooFewSlots(RuntimeError):
    """A test could not grow. It may begin again, and reserve `needed` slots."""

    def __init__(self, needed: int) -> None:
        super().__init__(f"the test needs {needed} slots for its nodes, and has not reserved them")
        self.needed = needed


class Slots:
    """The slots of one test. Before `reserve` and after `release` it takes none, so a benchmark has no limit."""

    def __init__(self) -> None:
        self.directory = Path(os.environ.get("TMPDIR") or "/tmp") / f"ottla-test-nodes-{outer_user_id()}"
        self.limit = int(os.environ.get("OTTLA_TEST_NODES") or NODES_PER_CORE * len(os.sched_getaffinity(0)))
        assert self.limit > 0, "OTTLA_TEST_NODES must be at least 1"
        self.growing_seconds_max = GROWING_SECONDS_MAX
        # len(_held) <= _wanted <= limit
        self._held: list[BinaryIO] = []
        self._wanted = 0

    def reserve(self, count: int) -> None:
        """Waits until the test has this many slots, or all that exist."""
        assert not self._wanted, "a test that has slots must not wait for more"
        if count == 0:
            return
        self.directory.mkdir(exist_ok=True)
        self._wanted = min(count, self.limit)

        self._join(_waiting)
        with open(self.directory / "gate", "ab") as gate:
            fcntl.flock(gate, fcntl.LOCK_EX)
            while not self._take_free():
                time.sleep(WAITING_POLL_SECONDS)
        self._join(_running)

    def grow(self, count: int) -> None:
        """Waits until the test has this many slots, or all that exist. Raises `TooFewSlots` if other tests keep them for too long."""
        with _lock:
            if not 0 < self._wanted < min(count, self.limit):
                return
            before = self._wanted
            self._wanted = min(count, self.limit)

        deadline = time.monotonic() + self.growing_seconds_max
        while not self._take_free():
            if time.monotonic() >= deadline:
                self.shrink(before)
                raise TooFewSlots(count)
            time.sleep(GROWING_POLL_SECONDS)

    def shrink(self, count: int) -> None:
        with _lock:
            self._wanted = min(self._wanted, count)
            while len(self._held) > self._wanted:
                self._held.pop().close()

    def release(self) -> None:
        self.shrink(0)
        self._join(set())

    def _take_free(self) -> bool:
        """Returns whether the test now has all slots that it wants."""
        with _lock:
            for number in range(self.limit):
                if len(self._held) == self._wanted:
                    break
                slot = open(self.directory / str(number), "ab", buffering=0)  # noqa: SIM115 - Closing it frees the slot.
                try:
                    fcntl.flock(slot, fcntl.LOCK_EX | fcntl.LOCK_NB)
                    self._held.append(slot)
                except BlockingIOError:
                    slot.close()
            return len(self._held) == self._wanted

    def _join(self, tests: set[Slots]) -> None:
        with _lock:
            _waiting.discard(self)
            _running.discard(self)
            tests.add(self)

            if path := os.environ.get(WAITING_FILE):
                if _waiting and not _running:
                    Path(path).touch()
                else:
                    Path(path).unlink(missing_ok=True)


def outer_user_id() -> int:
    """A test that is root only in a user namespace of its own shares the limit of the user who has started it."""
    mapping = Path("/proc/self/uid_map").read_text().split()
    return int(mapping[1]) if mapping[2:] == ["1"] else os.getuid()
