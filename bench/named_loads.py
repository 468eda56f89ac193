"""Runs one of the loads of `ottla bench run` on a cluster, and adds the brokers' CPU time to its report."""

import json
import subprocess
import threading
from contextlib import AbstractContextManager, ExitStack, nullcontext
from dataclasses import dataclass
from pathlib import Path

from harness.cluster import Cluster
from local_cluster import pids_of
from observed import cpu_seconds
from raw_requests import wait_until
from rounds import Figures, compiler_seconds

LOADS = ("bulk", "keyed", "zstd", "stream", "services", "transactions")
RATE, CPU, MEDIAN, P99 = "records a second", "CPU for a record, µs", "median, ms", "p99, ms"
KEPT_RATE, COMPILING = "kept the rate", "share of the CPU time in the JVM's compilers"
GENERATOR_CORES = "cores that the generator took"
# A pass may take this much longer than its load, to create its topic and to wait for its last records.
EXTRA_SECONDS_MAX = 180

# A window is entered when the warm-up of a pass ends, and left when its measurement ends.
Window = AbstractContextManager[object]
NO_WINDOW: Window = nullcontext()


class LoadFailed(RuntimeError):
    """The generator has ended with an error, or has measured nothing."""


@dataclass(frozen=True)
class Timing:
    warm_up_seconds: float
    seconds: float

    def at_least(self, least: Timing) -> Timing:
        return Timing(max(self.warm_up_seconds, least.warm_up_seconds), max(self.seconds, least.seconds))


def run_load(generator: Path, cluster: Cluster, timing: Timing, *arguments: object, bootstrap: str = "", window: Window = NO_WINDOW) -> Figures:
    """The arguments are the load's name and its options. The pass ends once the files of its topic are gone."""
    command = [str(word) for word in (
        generator, "bench", "run", *arguments, "-b", bootstrap or cluster.bootstrap, "-o", "json",
        "--warm-up", f"{timing.warm_up_seconds * 1000:.0f}ms", "--duration", f"{timing.seconds * 1000:.0f}ms")]
    pids = pids_of(cluster)
    lines: list[str] = []
    samples: list[tuple[float, float, dict[str, float]]] = []

    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as process, ExitStack() as cleanup:
        assert process.stdout and process.stderr
        watchdog = threading.Timer(timing.warm_up_seconds + timing.seconds + EXTRA_SECONDS_MAX, process.terminate)
        watchdog.start()
        cleanup.callback(watchdog.cancel)
        cleanup.callback(process.terminate)  # Unlike a kill, this lets the generator delete its topic.

        measurement = cleanup.enter_context(ExitStack())
        for line in process.stderr:
            lines.append(line)
            if line.startswith(("Measuring", "Measured")):
                samples.append((sum(map(cpu_seconds, pids)), cpu_seconds(process.pid), compiler_seconds(pids)))
            if line.startswith("Measuring"):
                measurement.enter_context(window)
            elif line.startswith("Measured"):
                measurement.close()
        output = process.stdout.read()
        process.wait()

    if process.returncode != 0 or len(samples) != 2:
        raise LoadFailed(f"`{' '.join(command)}` has ended with {process.returncode}:\n{''.join(lines[-5:])}")
    [report] = json.loads(output)
    wait_until("the topic's files are gone", lambda: not any(cluster.data.glob(f"*/data/{report['topic']}-*")), poll_seconds=0.05)

    if not report["records_produced"]:
        raise LoadFailed(f"`{' '.join(command)}` has measured no record")

    (cpu_before, generator_before, compilers_before), (cpu_after, generator_after, compilers_after) = samples
    spent = cpu_after - cpu_before
    figures = {RATE: report["records_per_s"], CPU: spent / report["records_produced"] * 1e6,
               GENERATOR_CORES: (generator_after - generator_before) / report["seconds"]}

    if latency := report["end_to_end_ms"] or report["transaction_ms"] or report["acknowledgement_ms"]:
        figures |= {MEDIAN: latency["p50"], P99: latency["p99"]}
    if report["kept_rate"] is not None:
        figures[KEPT_RATE] = float(report["kept_rate"])
    if compilers_after:
        figures[COMPILING] = sum(seconds - compilers_before.get(thread, 0) for thread, seconds in compilers_after.items()) / spent
    return figures
