"""The base class of suites: facts for `run.py --list`, and `checks(run)`, which tests `run.broker` and returns a list of `Check`."""

import os
import subprocess
import threading
from dataclasses import dataclass
from pathlib import Path

from . import canaries, results
from .broker import Broker
from .build_options import QUICK_JAVA
from .cache import HERE, Cache
from .cluster import BROKERS
from .node_slots import WAITING_FILE, WEIGHTS
from .results import FAILED, Check, NotApplicable

# Only a program that hangs takes this long, also on a busy machine.
SECONDS_MAX = 1200
WAITS_FOR_SLOTS = "waits-for-slots"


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
            "JAVA_TOOL_OPTIONS": " ".join([*QUICK_JAVA, os.environ.get("JAVA_TOOL_OPTIONS", "")]),
            "NOT_RUN": ",".join(self.excused.left_out()),
            "PASSWORD": canaries.PASSWORD,
            "PYTHONPATH": str(HERE / "python"),
            WAITING_FILE: str(self.home / WAITS_FOR_SLOTS),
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

    def output(self, command, name="output", seconds_max=SECONDS_MAX, cwd=None, **environment):
        """Runs a program and keeps its output in `home/NAME.log`. Returns the output and the exit code."""
        log = self.home / f"{name}.log"
        with open(log, "wb") as out:
            process = subprocess.Popen([str(part) for part in command], stdin=subprocess.DEVNULL, stdout=out,
                                       stderr=subprocess.STDOUT, cwd=cwd, env=self.environment(**environment),
                                       start_new_session=True)
            if self.ends_in_time(process, seconds_max):
                code = process.returncode
            else:
                os.killpg(process.pid, 9)
                process.wait()
                code = f"killed after {seconds_max} s"
        return log.read_text(errors="replace"), code

    def ends_in_time(self, process, seconds_max):
        """The seconds in which the program only waits for slots do not count."""
        # `wait` with a timeout would poll.
        waiter = threading.Thread(target=process.wait, daemon=True)
        waiter.start()
        seconds = 0
        while waiter.is_alive() and seconds < seconds_max:
            waiter.join(1)
            if not (self.home / WAITS_FOR_SLOTS).exists():
                seconds += 1
        return not waiter.is_alive()


class Suite:
    name = client = version = language = exercises = None
    properties = {}
    port = None
    seconds_max = SECONDS_MAX
    # The suite mostly waits, so others may run at the same time, each on its own broker.
    waits_mostly = False
    # This is false for a suite whose program starts its nodes itself, or needs none.
    needs_broker = True
    # How many nodes such a program runs at once, unless it reserves their slots itself, as `operations/nodes.py` does.
    own_nodes = 0
    # The harness's brokers may log the ERROR lines that contain one of these texts.
    expected_errors = ()
    # The suite gets three brokers, and each kill or restart hits the next of them.
    is_for_clusters = False
    # The product of each broker, where Ottla is tested beside Apache Kafka. The first broker is the controller.
    products = ()

    def slots(self, product):
        if not self.needs_broker:
            return self.own_nodes * WEIGHTS[product]
        products = self.products or [product] * (BROKERS if self.is_for_clusters else 1)
        return sum(WEIGHTS["kafka" if product == "kafka" else own] for own in products)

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
