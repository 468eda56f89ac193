"""A cgroup in which the kernel holds one node to a limit of memory.

It is a child of the test's own cgroup, whose limits therefore still apply and whose settings are never changed.
"""

import os
import re
import tempfile
from pathlib import Path

ROOT = Path("/sys/fs/cgroup")


class MemoryCgroup:
    """Raises OSError if this machine does not allow it. Version 2 does only if the test's cgroup passes the memory controller on."""

    def __init__(self, limit_bytes: int) -> None:
        own = dict(line.split(":", 2)[1:] for line in Path("/proc/self/cgroup").read_text().splitlines())
        if "memory" in own:
            parent, self.events = ROOT / "memory" / own["memory"].lstrip("/"), "memory.oom_control"
            limit, swap, swap_bytes = "memory.limit_in_bytes", "memory.memsw.limit_in_bytes", limit_bytes
        else:
            parent, self.events = ROOT / own.get("", "").lstrip("/"), "memory.events"
            limit, swap, swap_bytes = "memory.max", "memory.swap.max", 0
        self.path = Path(tempfile.mkdtemp(prefix="ottla-test-", dir=parent))
        try:
            if not (self.path / limit).exists() or not os.access(parent / "cgroup.procs", os.W_OK):
                raise OSError(f"{parent} does not let this user limit the memory of a child")
            (self.path / limit).write_text(str(limit_bytes))
            if (self.path / swap).exists():
                (self.path / swap).write_text(str(swap_bytes))
        except OSError:
            self.remove()
            raise

    def command(self, words: list) -> list:
        """The command that runs these words in the cgroup, as the same process."""
        return ["/bin/sh", "-c", 'echo $$ > "$0" && exec "$@"', self.path / "cgroup.procs", *words]

    def has_killed(self) -> bool:
        return bool(re.search(r"^oom_kill [1-9]", (self.path / self.events).read_text(), re.MULTILINE))

    def remove(self) -> None:
        """Its processes must have ended."""
        self.path.rmdir()
