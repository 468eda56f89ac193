"""Measures for how long the machine has not run the test, for scenarios in which a ticket, a token or a session expires on the real clock."""

import threading
import time
from collections.abc import Callable
from functools import wraps
from typing import Any, Self

from .node_slots import TooFewSlots

TICK_SECONDS = 0.1

Scenario = Callable[[Any], None]


class Stalled(Exception):
    """A scenario has failed after a stall that a correct node need not outlast."""


class StallMeter:
    """Finds the longest delay of a thread that only sleeps. Tickets and tokens expire by the wall clock, so it reads that."""

    def __init__(self, clock: Callable[[], float] = time.time) -> None:
        self.longest_seconds = 0.0
        self._clock = clock
        self._last_tick = clock()
        self._is_over = threading.Event()
        self._thread = threading.Thread(target=self._measure, daemon=True)

    def __enter__(self) -> Self:
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._is_over.set()
        self._thread.join()

    def _measure(self) -> None:
        is_over = False
        while not is_over:
            is_over = self._is_over.wait(TICK_SECONDS)
            now = self._clock()
            self.longest_seconds = max(self.longest_seconds, now - self._last_tick)
            self._last_tick = now


def repeated_after_stall(seconds: float, clock: Callable[[], float] = time.time) -> Callable[[Scenario], Scenario]:
    """If the scenario fails, and the machine has stalled for this long meanwhile, `nodes.run` begins it again."""
    def decorate(scenario: Scenario) -> Scenario:
        @wraps(scenario)
        def measured(cluster: Any) -> None:
            meter = StallMeter(clock)
            try:
                with meter:
                    scenario(cluster)
            except TooFewSlots:
                raise
            except Exception as error:
                if meter.longest_seconds < seconds:
                    raise
                raise Stalled(f"after a stall of {meter.longest_seconds:.1f} s: {error!r}") from error

        return measured

    return decorate
