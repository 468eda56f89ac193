"""The shape of a cluster: where its controllers run, and which log directories, racks and static configs its nodes have.

A shape has one word of each line of `WORDS`. A scenario gets any shape, unless it names the words that it can work with:

    @needs("combined", "2-dirs", "3-dirs")
    def a_voter_loses_one_of_its_disks(cluster):
"""

import random
import sys
from dataclasses import dataclass
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1]))

from harness.broker import TASK_THREADS

# The word `plain` stands for the first word of each line.
WORDS = {
    # The controllers run in the processes of brokers, at addresses of their own, or each at the address of a broker.
    "controllers": ("combined", "separate", "colocated"),
    "directories": ("1-dir", "2-dirs", "3-dirs"),
    "racks": ("no-racks", "2-racks", "3-racks"),
    "configs": ("equal-configs", "mixed-configs"),
}
# Static configs in which nodes may differ without any effect on their data. None is the default.
HARMLESS_KEYS = {
    "broker.heartbeat.interval.ms": [None, 500],
    "ottla.memory.bytes": [None, 64 << 20],
    "ottla.task.threads": [TASK_THREADS, TASK_THREADS, 1],
    "replica.fetch.max.bytes": [None, 64 << 10],
    "replica.fetch.wait.max.ms": [None, 100],
}


@dataclass(frozen=True)
class Shape:
    # This is None once a scenario has chosen its voters itself.
    controllers: str | None = "combined"
    directories: str = "1-dir"
    racks: str = "no-racks"
    configs: str = "equal-configs"
    # The name decides which node gets which of the mixed configs, so that the words are enough to repeat a run.
    scenario: str = ""

    @classmethod
    def draw(cls, scenario: str, seed: int, *limits: list[str]) -> Shape:
        """Each limit narrows the lines of which it has words, as far as the limits before it allow."""
        chosen = {}
        for line, choices in WORDS.items():
            for limit in map(parse, limits):
                choices = [word for word in choices if word in limit] or choices
            chosen[line] = random.Random(f"{seed} {scenario} {line}").choice(choices)
        return cls(**chosen, scenario=scenario)

    def __str__(self) -> str:
        return ",".join(filter(None, (getattr(self, line) for line in WORDS)))

    def log_dirs(self, data: Path) -> list[Path]:
        """Several directories are all below `data`, so that they are copied, restored and wiped together."""
        count = WORDS["directories"].index(self.directories) + 1
        return [data] if count == 1 else [data / f"disk-{number}" for number in range(count)]

    def keys(self, node_id: int) -> dict[str, object]:
        """Nodes with consecutive ids take the racks, and the values of each key, in turn."""
        keys: dict[str, object] = {}
        if self.racks != "no-racks":
            keys["broker.rack"] = f"rack-{node_id % int(self.racks[0])}"
        if self.configs == "mixed-configs":
            for key, values in HARMLESS_KEYS.items():
                keys[key] = values[(random.Random(f"{self.scenario} {key}").randrange(len(values)) + node_id) % len(values)]
        return keys


def parse(words: list[str]) -> set[str]:
    known = [word for choices in WORDS.values() for word in choices]
    if unknown := set(words) - {"plain", *known}:
        raise ValueError(f"a shape has no word {', '.join(sorted(unknown))}; there are plain, {', '.join(known)}")
    return set(words) | {choices[0] for choices in WORDS.values() if "plain" in words and not set(words) & set(choices)}


def needs(*words: str):
    """Limits the shapes of a scenario to those with one of these words, in each line of which it names any."""
    def limit(scenario):
        scenario.needs = list(words)
        return scenario

    return limit
