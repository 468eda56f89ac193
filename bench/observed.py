"""Processor time and memory of a process, as the kernel counts them."""

import os
import time
from pathlib import Path

TICKS = os.sysconf("SC_CLK_TCK")


def cpu_seconds(pid):
    """The processor time of the whole process, with threads that have ended, to the nanosecond."""
    # This is the id that clock_getcpuclockid(3) returns, a function that Python lacks.
    return time.clock_gettime(~pid << 3 | 2)


def memory_mib(pid, what):
    """The resident memory: now (`VmRSS`), or its maximum (`VmHWM`)."""
    for line in Path(f"/proc/{pid}/status").read_text().splitlines():
        if line.startswith(what):
            return int(line.split()[1]) / 1024
    raise RuntimeError(f"no {what}")
