"""A distributed worker of Kafka Connect, which makes its own compacted topics, and its REST interface."""

import json
import subprocess
import urllib.error
import urllib.request

from checks import BOOTSTRAP, eventually, unique

START_SECONDS_MAX = 300


class Worker:
    def __init__(self, home, jars, log4j, port, **more):
        home.mkdir(parents=True)
        self.home, self.jars, self.log4j = home, jars, log4j
        self.rest = f"http://127.0.0.1:{port}"
        group = unique("connect")
        settings = {
            "bootstrap.servers": BOOTSTRAP,
            "group.id": group,
            "listeners": self.rest,
            "key.converter": "org.apache.kafka.connect.storage.StringConverter",
            "value.converter": "org.apache.kafka.connect.storage.StringConverter",
            "config.storage.topic": f"{group}-configs",
            "offset.storage.topic": f"{group}-offsets",
            "offset.storage.partitions": "5",
            "status.storage.topic": f"{group}-status",
            "offset.flush.interval.ms": "500",
            # By default the worker searches all classes for connectors, which takes longer than the rest of its start.
            "plugin.discovery": "service_load",
            # A killed worker is given up soon, and its tasks are not reserved for it.
            "session.timeout.ms": "6000",
            "heartbeat.interval.ms": "1000",
            "scheduled.rebalance.max.delay.ms": "0",
            "consumer.session.timeout.ms": "6000",
        }
        for topic in ("config", "offset", "status"):
            settings[f"{topic}.storage.replication.factor"] = "-1"  # The broker's default.
        settings |= more
        (home / "worker.properties").write_text("".join(f"{key}={value}\n" for key, value in settings.items()))

    def start(self):
        with open(self.home / "worker.log", "ab") as log:
            self.process = subprocess.Popen(
                ["java", "-Xmx512m", "-XX:TieredStopAtLevel=1", f"-Dlog4j2.configurationFile={self.log4j}", "-cp",
                 f"{self.jars}/*", "org.apache.kafka.connect.cli.ConnectDistributed", self.home / "worker.properties"],
                stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        eventually(lambda: self.answers() or self.process.poll() is not None, "the worker answers", START_SECONDS_MAX)
        assert self.process.poll() is None, f"the worker ends with {self.process.returncode}, see {self.home}/worker.log"

    def answers(self):
        try:
            return self.ask("GET", "/connectors") is not None
        except (OSError, urllib.error.URLError):
            return False

    def ask(self, method, path, body=None):
        request = urllib.request.Request(self.rest + path, json.dumps(body).encode() if body is not None else None,
                                         {"Content-Type": "application/json"}, method=method)
        with urllib.request.urlopen(request, timeout=90) as answer:
            text = answer.read()
        return json.loads(text) if text else {}

    def connect(self, name, kind, **config):
        config = {"connector.class": f"org.apache.kafka.connect.file.FileStream{kind}Connector", "tasks.max": "1"} | config
        # For a moment after its start the worker has no leader, and answers 409.
        def asked():
            try:
                return self.ask("PUT", f"/connectors/{name}/config", config)
            except urllib.error.HTTPError as error:
                assert error.code in (404, 409, 500), error.read()
        eventually(asked, f"{name} is taken", 60)
        eventually(lambda: self.states(name) == ["RUNNING", "RUNNING"], f"{name} runs", 60)

    def states(self, name):
        """The states of a connector and its tasks."""
        try:
            status = self.ask("GET", f"/connectors/{name}/status")
        except urllib.error.HTTPError:
            return []
        return [status["connector"]["state"], *(task["state"] for task in status["tasks"])]

    def kill(self):
        self.process.kill()
        self.process.wait()
