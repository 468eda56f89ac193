"""A temporary cluster, which is a process of `ottla dev`."""

import json
import os
import selectors
import subprocess
import tempfile
from collections.abc import Mapping
from dataclasses import dataclass
from importlib import metadata
from pathlib import Path
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from typing import Self

STOP_TIMEOUT_SECONDS = 30


class StartError(RuntimeError):
    """The cluster has not become ready. The text ends with Ottla's log."""


@dataclass(frozen=True)
class Broker:
    id: int
    #: The host and port for Kafka clients.
    address: str
    #: The URL of the web console and the HTTP API, unless they are switched off.
    console: str | None
    #: The URL below which /metrics and /health are served, unless they are switched off.
    http: str | None
    #: The id of the process when the cluster became ready. A cluster of several brokers restarts a killed one.
    pid: int
    #: The URL of the schema registry, unless its listener is switched off.
    registry: str | None = None
    #: The URL of the REST proxy, unless it is switched off.
    proxy: str | None = None


def binary() -> Path:
    """The path of the program `ottla` that was installed with this package."""
    recorded = [Path(str(file.locate())) for file in metadata.files("ottla") or [] if file.name == "ottla"]
    # `pip install --target` moves the program to this place after it has recorded another.
    for path in [Path(__file__).parent.parent / "bin/ottla", *recorded]:
        if path.is_file():
            return path.resolve()
    raise FileNotFoundError("the program `ottla` of this package is missing; install the wheel again")


class Cluster:
    """Starts brokers on free ports of localhost, with their data in a temporary directory, and waits until they serve.

    `config` has keys of Kafka's broker configuration. The cluster ends and its data is removed at `stop`, at the end of a
    `with` block, or when this process ends in any way.
    """

    def __init__(self, brokers: int = 1, config: Mapping[str, object] | None = None, timeout_seconds: float = 60) -> None:
        command = [str(binary()), "dev", "--ephemeral", "--port=0", "--ready-json", "--stop-with-stdin", "--strict",
                   f"--brokers={brokers}"]
        for key, value in (config or {}).items():
            command.append(f"--override={key}={str(value).lower() if isinstance(value, bool) else value}")
        # Such variables are meant for the application under test, or for a broker in a container.
        variables = {name: value for name, value in os.environ.items()
                     if not name.startswith("KAFKA_") and name != "CLUSTER_ID"}
        # A pipe would block the broker once it is full.
        self._log = tempfile.TemporaryFile()  # noqa: SIM115
        self._final_log = ""
        # A session of its own keeps Ctrl-C in a debugger from stopping the cluster.
        self._process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=self._log,
                                         env=variables, start_new_session=True)
        try:
            ready = self._wait_until_ready(timeout_seconds)
        except BaseException:
            self.stop()
            raise
        #: The value of `bootstrap.servers` for clients.
        self.bootstrap_servers: str = ready["bootstrap_servers"]
        self.cluster_id: str = ready["cluster_id"]
        #: The URL of the web console and the HTTP API, unless they are switched off.
        self.console: str | None = ready["console"]
        #: The value of `schema.registry.url` for serializers, unless the registry's listener is switched off.
        self.registry: str | None = ready["registry"]
        #: The URL of the REST proxy, unless it is switched off.
        self.proxy: str | None = ready["proxy"]
        #: The temporary directory. With several brokers, it also has their logs.
        self.data = Path(ready["data"])
        self.brokers = [Broker(one["id"], one["address"], one["console"], one["http"], one["pid"], one["registry"], one["proxy"])
                        for one in ready["brokers"]]

    def _wait_until_ready(self, timeout_seconds: float) -> Any:
        assert self._process.stdout is not None
        with selectors.DefaultSelector() as selector:
            selector.register(self._process.stdout, selectors.EVENT_READ)
            if not selector.select(timeout_seconds):
                raise StartError(f"Ottla is not ready after {timeout_seconds} s:\n{self.log()}")
        line = self._process.stdout.readline()
        if not line:
            raise StartError(f"Ottla has ended with exit code {self._process.wait()}:\n{self.log()}")
        return json.loads(line)

    def log(self) -> str:
        """What `ottla dev` has logged so far."""
        if self._log.closed:
            return self._final_log
        # The broker shares the file's position, so reading must not move it.
        descriptor = self._log.fileno()
        return os.pread(descriptor, os.fstat(descriptor).st_size, 0).decode(errors="replace")

    def stop(self) -> None:
        """Stops the brokers, and removes their data. A second call does nothing."""
        # Closing stdin would not be enough, since a forked process may hold the pipe open.
        self._process.terminate()
        try:
            self._process.wait(STOP_TIMEOUT_SECONDS)
        except subprocess.TimeoutExpired:
            self._process.kill()
            self._process.wait()
        self._final_log = self.log()
        for file in (self._process.stdin, self._process.stdout, self._log):
            if file is not None:
                file.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()
