"""The process of a node. It remembers which exits the test has caused or declared, so that the teardown can tell any other."""

import signal
import subprocess
from collections.abc import Sequence
from typing import Any

# A node that has not installed its handlers yet is ended by the signal itself.
EXITS_BY_SIGNAL = {signal.SIGKILL: {-signal.SIGKILL}, signal.SIGTERM: {0, -signal.SIGTERM}, signal.SIGINT: {0, -signal.SIGINT}}
# A node exits with 1 if it cannot start or go on, and with 2 if its configuration is wrong.
REFUSALS = (1, 2)


class NodeProcess(subprocess.Popen):
    def __init__(self, name: str, command: Sequence[object], is_judged: bool, slots: int, **options: Any) -> None:
        self.name = name
        self.is_judged = is_judged
        self.slots = slots
        self.expected_exits: set[int] = set()
        super().__init__([str(word) for word in command], **options)

    def send_signal(self, number: int) -> None:
        """`kill` and `terminate` call this too. A signal does not excuse an exit that came before it."""
        if self.poll() is None:
            self.expect_exit(*EXITS_BY_SIGNAL.get(number, ()))
            super().send_signal(number)

    def expect_exit(self, *codes: int) -> None:
        self.expected_exits.update(codes)
