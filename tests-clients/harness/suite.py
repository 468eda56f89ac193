"""The base class of suites: facts for `run.py --list`, and `checks(run)`, which tests `run.broker` and returns a list of `Check`."""

import os
import subprocess
from dataclasses import dataclass
from pathlib import Path

from . import canaries, results
from .broker import Broker
from .cache import HERE, Cache
from .results import FAILED, Check, NotApplicable


@dataclass
class Run:
    """The surroundings of one suite: a folder for its files, and a broker of its own if it needs one."""

    # This is "kafka" or "ottla".
    product: str
    cache: Cache
    home: Path
    excused: NotApplicable
    full: bool
    # The path of Ottla's binary, whose commands speak to any broker.
    ottla: Path
    broker: Broker | None = None
    control: str = ""

    def environment(self, **more):
        variables = {
            "BOOTSTRAP": "",
            "HOME_DIR": str(self.home),
            "NOT_RUN": ",".join(self.excused.left_out()),
            "PASSWORD": canaries.PASSWORD,
            "PYTHONPATH": str(HERE / "python"),
        }
        if self.broker:
            variables |= {
                "BOOTSTRAP": self.broker.bootstrap,
                "BROKER": self.broker.name,
                "BROKER_PID": str(self.broker.process.pid),
                "CONTROL": self.control,
                "CONTROLLER": getattr(self.broker, "controller", ""),
                "DATA": str(self.broker.data),
                "HTTP": self.broker.http,
            }
        return os.environ | variables | more

    def output(self, command, name="output", seconds_max=300, cwd=None, **environment):
        """Runs a program and keeps its output in `home/NAME.log`. Returns the output and the exit code."""
        log = self.home / f"{name}.log"
        with open(log, "wb") as out:
            process = subprocess.Popen([str(part) for part in command], stdin=subprocess.DEVNULL, stdout=out,
                                       stderr=subprocess.STDOUT, cwd=cwd, env=self.environment(**environment),
                                       start_new_session=True)
            try:
                code = process.wait(seconds_max)
            except subprocess.TimeoutExpired:
                os.killpg(process.pid, 9)
                process.wait()
                code = f"killed after {seconds_max} s"
        return log.read_text(errors="replace"), code


class Suite:
    name = client = version = language = exercises = None
    properties = {}
    port = None
    seconds_max = 300
    # The suite mostly waits, so others may run at the same time, each on its own broker.
    waits_mostly = False
    # This is false for a suite whose program starts its nodes itself, or needs none.
    needs_broker = True
    # The suite gets three brokers, and each kill or restart hits the next of them.
    is_for_clusters = False
    # The product of each broker, where Ottla is tested beside Apache Kafka. The first broker is the controller.
    products = ()

    def prepare(self, cache: Cache):
        """Fills the cache; raises NotHere when the machine lacks a runtime. Other processes may run the suite meanwhile."""

    def furnish(self, broker, cache: Cache):
        """Makes what the broker needs before its first start, such as keys or the files of its data directory."""

    def checks(self, run: Run):
        raise NotImplementedError


class OurProgram(Suite):
    """A suite whose program is in this repository and prints a line for each check."""

    def command(self, run):
        raise NotImplementedError

    def checks(self, run):
        text, code = run.output(self.command(run), seconds_max=self.seconds_max)
        checks = results.of_our_programs(text)
        failed = any(check.outcome == FAILED for check in checks)
        # The program ended early, or failed without naming a failed check.
        if "all checks done" not in text or (code != 0 and not failed):
            checks.append(Check("runs to its end", FAILED, f"exit {code}, see {run.home}"))
        return checks
