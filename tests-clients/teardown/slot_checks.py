"""Checks the limit on nodes. Each check has a directory with three slots of its own."""

import fcntl
import os
import threading
from pathlib import Path

from checks import eventually
from harness.cache import HERE
from harness.node_slots import WAITING_FILE, Slots
from harness.results import NotApplicable
from harness.suite import Run


def slots_in(directory: Path) -> Slots:
    slots = Slots()
    slots.directory = directory
    slots.limit = 3
    return slots


def a_test_waits_for_slots_and_a_growing_cluster_does_not(directory: Path) -> None:
    running = slots_in(directory)
    running.reserve(1)
    running.grow(2)

    later = slots_in(directory)
    waiting = threading.Thread(target=later.reserve, args=[2], daemon=True)
    waiting.start()
    eventually((directory / "2").exists, "the second test has tried the last slot")
    waiting.join(0.5)
    assert waiting.is_alive(), "two tests have four of three slots"

    running.grow(3)
    running.release()
    waiting.join()
    later.release()

    # A test that wants more slots than exist gets all, which shows that none has been lost.
    largest = slots_in(directory)
    largest.reserve(100)
    largest.release()


def a_timeout_pauses_only_while_its_program_waits_for_slots(directory: Path) -> None:
    directory.mkdir()
    run = Run("ottla", None, directory, NotApplicable(HERE / "not_applicable.toml", "ottla", None), False, Path())
    waiting_file = Path(run.environment()[WAITING_FILE])
    waiting_file.touch()
    assert run.output(["sleep", "1.5"], seconds_max=1)[1] == 0
    waiting_file.unlink()
    assert run.output(["sleep", "600"], seconds_max=1)[1] == "killed after 1 s"


def a_program_says_that_it_waits_for_slots(directory: Path) -> None:
    directory.mkdir()
    slots = slots_in(directory)
    waiting_file = Path(os.environ[WAITING_FILE])
    waiting = threading.Thread(target=slots.reserve, args=[1], daemon=True)
    with open(directory / "gate", "w") as gate:
        fcntl.flock(gate, fcntl.LOCK_EX)
        waiting.start()
        eventually(waiting_file.exists, "the file says that the program waits")

    waiting.join()
    assert not waiting_file.exists(), "the timeout of a running test is paused"
    slots.release()


CHECKS = [a_test_waits_for_slots_and_a_growing_cluster_does_not, a_timeout_pauses_only_while_its_program_waits_for_slots,
          a_program_says_that_it_waits_for_slots]
