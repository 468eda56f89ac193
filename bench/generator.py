"""Kafka's own load generators, in one JVM that stays warm. A new one would spend most of a pass compiling itself."""

import re
import subprocess
from dataclasses import dataclass
from pathlib import Path

from programs import ROOT

RECORD_BYTES = 1024
# The first records of a pass wait for connections and metadata, and do not count.
WARM_UP_SHARE = 0.1


@dataclass(frozen=True)
class Report:
    """What ProducerPerformance has printed about the records after its warm-up."""

    line: str

    @staticmethod
    def of(output: str) -> "Report":
        lines = [line for line in output.splitlines() if "steady state records sent" in line]
        if not lines:
            raise RuntimeError(f"ProducerPerformance has not finished: {output[-600:]}")
        return Report(lines[-1])

    def before(self, words: str) -> float:
        found = re.search(rf"([\d.]+) {re.escape(words)}", self.line)
        if found is None:
            raise RuntimeError(f"ProducerPerformance has printed no {words!r}: {self.line}")
        return float(found[1])

    def rate(self) -> float:
        return self.before("records/sec")

    def latencies(self, throughput: int) -> dict[str, float]:
        """The percentiles of a paced run. A broker that cannot keep the pace would show its queue, not its latency."""
        if self.rate() < throughput * 0.95:
            raise RuntimeError(f"{throughput} records a second are beyond the broker's capacity: {self.line}")
        return {f"p{percentile}, ms": self.before(f"ms {percentile}th") for percentile in ("50", "99", "99.9")}


class Generator:
    """The JVM ends with this process, which holds its input."""

    def __init__(self, tools: Path) -> None:
        command = ["java", "-Xmx1g", "-XX:+UseParallelGC", f"-Dlog4j2.configurationFile={ROOT}/tests-clients/java/log4j2.properties",
                   "-cp", f"{tools}/*", f"{ROOT}/bench/Generator.java"]
        self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)

    def run(self, tool: str, *arguments: object) -> str:
        assert self.process.stdin and self.process.stdout
        print(tool, *arguments, sep="\t", file=self.process.stdin, flush=True)
        output = ""
        for line in self.process.stdout:
            if line == "the tool has ended\n":
                return output
            output += line
        raise RuntimeError(f"{tool} has failed: {output[-600:]}")

    def produce(self, broker: list[str], topic: str, records: int, throughput: int, *properties: str) -> Report:
        """`broker` has the arguments by which the tool finds the broker. A throughput of -1 is as fast as possible."""
        return Report.of(self.run(
            "ProducerPerformance", *broker, "--topic", topic, "--num-records", records, "--record-size", RECORD_BYTES,
            "--warmup-records", int(records * WARM_UP_SHARE), "--throughput", throughput, "--command-property", "acks=all",
            *properties))
