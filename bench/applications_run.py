"""What the rows of `applications.py` share: the two builds, their clusters, and the rounds in which they take turns."""

from collections.abc import Callable, Iterator, Mapping
from contextlib import AbstractContextManager, ExitStack, contextmanager
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path

import perf_profile
import rounds
from harness.broker import Ottla
from harness.cache import Cache
from harness.cluster import Cluster
from local_cluster import Maker, pids_of
from named_loads import NO_WINDOW, Timing, Window, run_load
from programs import ROOT
from racked_cluster import racked_cluster
from rounds import Figures, Rounds, Subject

HOME = ROOT / "target/bench/applications"
# Each row has these two sides. The reference is the baseline's build, or the measured build without what the row adds.
REFERENCE, MEASURED = "reference", "measured"


@dataclass(frozen=True)
class Side:
    cluster: Cluster
    run_pass: Callable[[Window], Figures]


@dataclass
class Run:
    """The rows with one number of task threads."""

    binaries: Mapping[str, Path]
    generator: Path
    cache: Cache
    threads: int
    rounds: int
    timing: Timing
    with_profile: bool
    # The plain clusters run until this stack is closed.
    cleanup: ExitStack
    _plain: dict[str, Cluster] = field(default_factory=dict)  # The copies of a run share them.

    @property
    def properties(self) -> dict[str, str]:
        return {"ottla.task.threads": str(self.threads)}

    def plain(self, side: str) -> Cluster:
        """The cluster of one build that all rows without special needs share."""
        if side not in self._plain:
            self._plain[side] = self.cleanup.enter_context(self.new_cluster(side, HOME / f"plain-{side}"))
        return self._plain[side]

    def new_cluster(self, side: str, home: Path, properties: dict[str, str] | None = None) -> AbstractContextManager[Cluster]:
        return racked_cluster(partial(Ottla, self.binaries[side]), home, self.properties | (properties or {}))

    @contextmanager
    def new_clusters(self, home: Path, maker: Callable[[Path], Maker] = lambda binary: partial(Ottla, binary)) -> Iterator[dict[str, Cluster]]:
        """A cluster of each build. `maker` gets the build's binary."""
        with ExitStack() as cleanup:
            yield {side: cleanup.enter_context(racked_cluster(maker(binary), home / side, self.properties))
                   for side, binary in self.binaries.items()}

    def side(self, cluster: Cluster, *arguments: object, bootstrap: str = "") -> Side:
        """The arguments are those of `ottla bench run`."""
        return Side(cluster, lambda window: run_load(self.generator, cluster, self.timing, *arguments, bootstrap=bootstrap, window=window))

    def alternate(self, name: str, sides: Mapping[str, Side]) -> Rounds:
        found: Rounds = {side: [{} for _ in range(self.rounds)] for side in sides}
        subjects = {side: Subject(partial(of.run_pass, NO_WINDOW), list) for side, of in sides.items()}
        rounds.measure(name, subjects, found, is_cold=True)

        if self.with_profile:
            data = HOME / f"{name}-{self.threads}-threads.perf"
            sides[MEASURED].run_pass(perf_profile.recording(pids_of(sides[MEASURED].cluster), data))
            perf_profile.summarize(data)
        return found
