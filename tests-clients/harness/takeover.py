"""The suites of `takeover/`, in which Ottla replaces the nodes of a cluster of Apache Kafka."""

from .cache import HERE
from .kafka_releases import java_of
from .operations import Operations


class Takeover(Operations):
    """Runs `takeover/SCRIPT.py`: the scenarios whose names contain one of `words`, or all. Only `releases` of Kafka are fetched."""

    waits_mostly = False
    seconds_max = 1800
    words = ()

    def __init__(self, script, releases, exercises, **attributes):
        super().__init__(script, exercises, **{"name": f"takeover-{script}", "releases": releases} | attributes)

    def prepare(self, cache):
        super().prepare(cache)
        for release in self.releases:
            java_of(cache, release)

    def program(self):
        return HERE / "takeover" / f"{self.kind}.py"

    def command(self, run):
        return [*super().command(run), *self.words]


TAKEOVER_SUITES = [
    Takeover("check", ["3.9"], "`ottla takeover check` and the check at a start, against clean, misconfigured and secured clusters"),
    Takeover("beside_kafka", ["3.9"], "`ottla takeover status`, `wait` and `finish`, other commands and the console beside Kafka 3.9"),
    Takeover("refusals", ["3.9"], "one node: each program beside the other, killed, and on the other's or half-converted directories",
             words=["neither_program"]),
    Takeover("refusals", ["3.9", "4.4"], "one node at a time: snapshots of the metadata both ways, separate roles, an empty directory",
             name="takeover-single-nodes", words=["the_snapshots", "separate_nodes"]),
]
