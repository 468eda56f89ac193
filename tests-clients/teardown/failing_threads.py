"""A test in which each kind of thread raises an exception. The first argument names its harness: `checks` or `nodes`."""

import json
import sys
from pathlib import Path
from threading import Thread

sys.path.append(str(Path(__file__).resolve().parents[1] / "operations"))

import checks
import nodes


class WithoutSlots(nodes.Cluster):
    """This cluster starts no node, so it does not wait for slots."""

    first_slots = 0


def fail(kind: type[Exception]) -> None:
    raise kind("planted")


def run_threads(assertion: type[Exception]) -> None:
    for thread in (
        Thread(name="load", target=fail, args=[BufferError]),
        Thread(name="asserting-daemon", target=fail, args=[assertion], daemon=True),
        Thread(name="relay", target=fail, args=[IndexError], daemon=True),
        Thread(name="library", target=json.loads, args=[""]),
    ):
        thread.start()
        thread.join()


def scenario(_cluster: nodes.Cluster) -> None:
    run_threads(nodes.Failed)


if __name__ == "__main__":
    if sys.argv.pop(1) == "nodes":
        nodes.run(scenario, cluster_type=WithoutSlots)
    else:
        checks.run([("check", lambda: run_threads(AssertionError))])
