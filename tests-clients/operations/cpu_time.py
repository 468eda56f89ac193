"""The processor time of a node. Two such times have the same ratio on a slow or busy machine as on an idle one."""

import ctypes
import time

from nodes import Node, expect_equal


def cpu_seconds(node: Node) -> float:
    clock = ctypes.c_int()
    error = ctypes.CDLL(None).clock_getcpuclockid(node.process.pid, ctypes.byref(clock))
    expect_equal(error, 0, f"the error of finding the clock of node {node.id}")
    return time.clock_gettime(clock.value)
