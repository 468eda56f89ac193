"""Many short sequences of random requests, whose coordinator moves in the middle: the first halves of all sequences are played, the broker
is stopped and started again, and the second halves go on with the state that it has kept.

A seed makes the same requests for both products, and Kafka's answers are recorded. To keep the transcripts small, they leave out empty
fields, the error code 0 and error messages.
"""

import os
import random
import time
import urllib.request
from concurrent.futures import ThreadPoolExecutor

from connection import attempts
from share_scenes import LOADS
from transcript import Scene

SEQUENCES = 300
# The number of sequences in a scene. A scene is compared and reported as a whole.
TOGETHER = 30
STEPS_OF_A_HALF = 8
# `SEEDS=301-600` plays other seeds, to hunt for differences. Record them on Kafka with REWRITE=1 first, and do not commit that.
FIRST, LAST = map(int, os.environ.get("SEEDS", f"1-{SEQUENCES}").split("-"))
# Lists whose order matters. Others are sorted here, since many come out of Kafka's hash maps.
ORDERED = {"acquiredRecords", "stateBatches"}


def restart():
    request = urllib.request.Request(f"{os.environ['CONTROL']}/stop-and-restart", method="POST")
    with urllib.request.urlopen(request, timeout=120) as answer:
        assert answer.status == 200


def until_loaded(scene, groups):
    """Waits by DescribeGroups until coordinators have loaded. Heartbeats succeed even while they load."""
    with scene.connect() as connection:
        for _ in attempts():
            described = connection.ask("DescribeGroups", 6, {"groups": groups})["groups"]
            if not any(group["errorCode"] in LOADS for group in described):
                return
            time.sleep(0.02)
    raise AssertionError("the coordinators of groups do not load")


def brief(value, name="", usual=None):
    """Leaves out empty fields, and fields that have their value in `usual`."""
    usual = usual or {}
    if isinstance(value, dict):
        return {key: brief(inner, key, usual) for key, inner in value.items()
                if inner not in ("", b"", []) and inner is not False and (key, inner) != ("errorCode", 0) and not key.endswith("rrorMessage")
                and not (key in usual and inner == usual[key])}
    if isinstance(value, list):
        inner = [brief(inner, "", usual) for inner in value]
        return inner if name in ORDERED else sorted(inner, key=str)
    return value


class Sequence:
    """One sequence. Between its halves it keeps everything that its clients know."""

    # The number of sequences that are played at the same time. They do not touch each other.
    at_once = 8
    # The transcript leaves out a field that has this value.
    usual = {}

    def __init__(self, seed):
        self.seed, self.random, self.step, self.scene = seed, random.Random(seed), 0, None

    def half(self, address, schemas):
        """Plays the next half and returns its lines. Unpredictable values keep their names through both halves."""
        self.scene = self.scene or Scene(address, schemas)
        self.scene.lines = []
        for _ in range(STEPS_OF_A_HALF):
            self.play()
        self.rests()
        return self.scene.lines

    def play(self):
        """Does the next step."""
        raise NotImplementedError

    def rests(self):
        """Ends each half."""

    def pick(self, *choices):
        return self.random.choice(choices)

    def is_one_in(self, count):
        return self.random.randrange(count) == 0

    def note(self, what, answer):
        self.step += 1
        self.scene.note(f"{self.seed}.{self.step} {what}", brief(answer, usual=self.usual))


def scenes(kind, make, prepare, moves=True):
    """The scenes of a kind of sequences. `make(seed)` makes a `Sequence`. `prepare(scene)` runs first, and again after the restart. Without
    `moves` there are only first halves."""
    sequences = {}

    def half(name, first):
        def scene(scene):
            if (name, first) == ("begun", FIRST):
                prepare(scene)
            seeds = range(first, min(first + TOGETHER, LAST + 1))
            played = [sequences.get(seed) or sequences.setdefault(seed, make(seed)) for seed in seeds]
            with ThreadPoolExecutor(make.at_once) as threads:
                for lines in threads.map(lambda sequence: sequence.half(scene.address, scene.schemas), played):
                    scene.lines += lines
        scene.__name__ = f"{kind}_{first}_{name}"
        return scene

    def moved(scene):
        restart()
        prepare(scene)

    moved.__name__ = f"{kind}_moved"

    starts = range(FIRST, LAST + 1, TOGETHER)
    begun = [half("begun", first) for first in starts]
    return [*begun, moved, *(half("moved", first) for first in starts)] if moves else begun
