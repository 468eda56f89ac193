"""Kafka's own load generators, in one JVM that stays warm. A new one would spend most of a pass compiling itself."""

import re
import subprocess
from pathlib import Path

from programs import ROOT

RECORD_BYTES = 1024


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

    def produce(self, bootstrap: str, topic: str, records: int) -> float:
        """Writes as fast as a producer with its defaults can, and returns the records a second."""
        output = self.run("ProducerPerformance", "--bootstrap-server", bootstrap, "--topic", topic, "--num-records", records,
                          "--record-size", RECORD_BYTES, "--throughput", -1)
        # Only the last line has percentiles. It counts the records that were acknowledged.
        found = re.search(rf"^{records} records sent, ([\d.]+) records/sec.* 99th", output, re.MULTILINE)
        if found is None:
            raise RuntimeError(f"ProducerPerformance has not written {records} records: {output[-600:]}")
        return float(found[1])

    def consume(self, bootstrap: str, topic: str, records: int) -> float:
        """Reads from the start of the topic, and returns the records a second without the time in which the group forms."""
        output = self.run("ConsumerPerformance", "--bootstrap-server", bootstrap, "--topic", topic, "--num-records", records, "--timeout", 60_000)
        names, values = (line.split(", ") for line in output.strip().splitlines()[-2:])
        return float(values[names.index("fetch.nMsg.sec")])

    def close(self) -> None:
        self.process.kill()
        self.process.communicate()
