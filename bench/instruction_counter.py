"""Counts the instructions of a node by callgrind while its clocks stand still.

No timer fires during a count, so a slow or busy machine gets the same figure. `c/stopped_clock.c` is the part inside the node.
"""

import socket
import subprocess
import sys
from pathlib import Path

from programs import ROOT

sys.path.insert(0, str(ROOT / "tests-clients"))

from harness.broker import Ottla

TIMEOUT_SECONDS = 600
# When its clocks run again, a node finds that it has been silent for the whole count. That must not look like a failure.
LONG_TIMEOUTS = {"broker.session.timeout.ms": "3600000", "replica.lag.time.max.ms": "3600000", "replica.socket.timeout.ms": "3600000",
                 "ottla.replica.stall.timeout.ms": "0"}
# Idle task threads spin before they park, so with several of them a count would depend on the load of the machine.
ONE_TASK_THREAD = {"ottla.task.threads": "1"}


class StoppableNode(Ottla):
    """A node whose clocks can be stopped. Its binary must be linked dynamically."""

    def __init__(self, binary: Path, home: Path, properties: dict[str, str]) -> None:
        super().__init__(binary, home, LONG_TIMEOUTS | ONE_TASK_THREAD | properties)
        library = ROOT / "target" / "stopped_clock.so"
        library.parent.mkdir(exist_ok=True)
        subprocess.run(["cc", "-O2", "-Wall", "-shared", "-fPIC", "-pthread", "-o", library, ROOT / "bench/c/stopped_clock.c", "-ldl"], check=True)
        self.environment["LD_PRELOAD"] = str(library)

    def stop_clocks(self) -> None:
        self.tell(b"s")

    def resume_clocks(self) -> None:
        self.tell(b"r")

    def tell(self, command: bytes) -> None:
        assert self.process is not None, "the node has not been started"
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as channel:
            channel.settimeout(TIMEOUT_SECONDS)
            channel.bind("")
            channel.connect(f"\0stopped-clock-{self.process.pid}")
            channel.send(command)
            channel.recv(1)


class CountedNode(StoppableNode):
    """A node under callgrind, which counts only while the clocks are stopped."""

    def __init__(self, binary: Path, home: Path, properties: dict[str, str]) -> None:
        super().__init__(binary, home, properties)
        self.inside = ("valgrind", "--quiet", "--tool=callgrind", "--instr-atstart=no", "--vgdb=no",
                       f"--callgrind-out-file={home}/callgrind.out")  # type: ignore[assignment]

    def begin_count(self) -> None:
        self.tell(b"z")

    def end_count(self) -> str:
        """Returns callgrind's profile, and keeps it as the file `last-profile`."""
        self.tell(b"d")
        [dump] = self.home.glob("callgrind.out.*")
        return dump.replace(self.home / "last-profile").read_text(errors="replace")
