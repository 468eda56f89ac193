"""The one teardown of all nodes of a test. It fails on a panic, an unexpected exit, an undeclared ERROR line, or a secret in a log.

A test starts each node with `start`. Where a container engine or another program starts the node, the test names its log with `watch` or
`follow`, and passes on an exit with `note_unexpected_exit`.
"""

import os
import re
import subprocess
import threading
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Self

from . import canaries
from .configured_secrets import AUDIT_LOG, is_distinctive, secrets_in, with_named_files
from .node_process import NodeProcess
from .node_slots import Slots

# The level follows the time. A container engine or the journal may put more in front of both.
ERROR = re.compile(rb"Z ERROR (.*)")
PANIC = re.compile(rb"(?:panicked|has overflowed its stack).*\n?.*")
# The log limiter repeats an abridged line, which the log already has in full.
REPETITION = re.compile(r"suppressed \d+ lines like this one")
FOLLOW_POLL_SECONDS = 0.25
QUOTED_CHARS_MAX = 400
QUOTED_ERRORS_MAX = 3

# These are the errors that several scenarios declare.
SET_ASIDE = ("were truncated and set aside", "are still set aside")
STRAY_LOG = "a stray log is kept and not served"
# A node with an empty or older disk logs these if it is back before other leaders are elected.
REPLACED_DISK = ("another node says that this node leads the metadata quorum", "their log directory is not in log.dirs any more")
NOT_OWNER = "This cluster does not own the bucket"
# Whatever uses a log directory at the moment of its failure reports that too.
FAILED_DIRECTORY = ("the log directory goes offline", "the log directory is offline", "could not be closed cleanly", "No such file or directory",
                    "Log(Offline)", "their log directory is not in log.dirs any more")


@dataclass
class Log:
    """What one process has written. The file is kept open, because a test or a container engine may delete it."""

    node: str
    descriptor: int
    start: int = 0
    # This is set when the next process appends to the same file.
    end: int | None = None

    def read(self) -> bytes:
        with open(self.descriptor, "rb", closefd=False) as file:
            file.seek(self.start)
            return file.read(None if self.end is None else self.end - self.start)


class Teardown:
    """As a context manager it calls `check` at the end."""

    def __init__(self) -> None:
        self.slots = Slots()
        self.processes: list[NodeProcess] = []
        self._logs: list[Log] = []
        self._latest_logs: dict[Path, Log] = {}
        self._audit_logs: set[Path] = set()
        self._followers: list[threading.Thread] = []
        self._expected_errors: set[tuple[str | None, str]] = set()
        self._secrets: set[str] = set()
        self._noted_faults: list[str] = []
        self._is_over = threading.Event()
        # Two threads that start nodes at once must not count on the same slot.
        self._starting = threading.Lock()

    def start(self, name: str, command: Sequence[object], log: Path, is_judged: bool = True, slots: int = 1, **options: Any) -> NodeProcess:
        """Starts a node that appends to `log`. Kafka and earlier releases are not judged. The options are those of `Popen`."""
        variables = options.get("env") or {}
        self.add_settings(*command, *(f"{key}={value}" for key, value in variables.items() if key.startswith("KAFKA_")))

        with self._starting, open(log, "ab") as output:
            self.slots.grow(slots + sum(process.slots for process in self.processes if process.poll() is None))
            assert not self._is_over.is_set(), f"{name} is started after the teardown"

            if earlier := self._latest_logs.pop(log, None):
                earlier.end = os.fstat(earlier.descriptor).st_size
            if is_judged:
                self.watch(log, name, output.tell())
            streams = {"stdin": subprocess.DEVNULL, "stdout": output, "stderr": output}
            process = NodeProcess(name, command, is_judged, slots, **streams | options)
            self.processes.append(process)
        return process

    def watch(self, log: Path, name: str | None = None, start: int = 0) -> None:
        """Adds a log that exists."""
        if log not in self._latest_logs:
            self._latest_logs[log] = Log(name or str(log), os.open(log, os.O_RDONLY), start)
            self._logs.append(self._latest_logs[log])

    def follow(self, directory: Path, pattern: str) -> None:
        """Adds the logs that match the pattern from now on. At least one must appear."""
        def look() -> None:
            has_found = is_over = False
            while not is_over:
                is_over = self._is_over.wait(FOLLOW_POLL_SECONDS)
                with suppress(FileNotFoundError):
                    for log in directory.glob(pattern):
                        self.watch(log)
                        has_found = True
            if not has_found:
                self._noted_faults.append(f"no node has had a log at {directory / pattern}")

        self._followers.append(threading.Thread(target=look, daemon=True))
        self._followers[-1].start()

    def adopt(self, directory: Path) -> None:
        """Adds a node that a program in another language or environment has run. The directory has its logs, and may have the files
        `expected-errors`, with one text in a line, and `unexpected-exit`, with the code."""
        for log in directory.glob("*.log"):
            self.watch(log, directory.name)
        if (errors := directory / "expected-errors").exists():
            self.expect_errors(*errors.read_text().splitlines(), node=directory.name)
        if (code := directory / "unexpected-exit").exists():
            self.note_unexpected_exit(directory.name, code.read_text())

    def expect_errors(self, *texts: str, node: str | None = None) -> None:
        """Allows the ERROR lines that contain one of the texts, on one node or on all."""
        assert all(texts), "an empty text would allow every error"
        self._expected_errors.update((node, text) for text in texts)

    def add_secrets(self, *secrets: str) -> None:
        self._secrets.update(filter(is_distinctive, map(str.strip, secrets)))

    def add_settings(self, *settings: object) -> None:
        """Adds the secrets among these arguments, properties or contents of files."""
        text = with_named_files("\n".join(map(str, settings)))
        self.add_secrets(*secrets_in(text))
        self._audit_logs.update(map(Path, AUDIT_LOG.findall(text)))

    def note_unexpected_exit(self, name: str, code: object) -> None:
        self._noted_faults.append(f"{name} has exited unexpectedly with {code}")

    def kill_all(self) -> None:
        for process in self.processes:
            process.kill()
        for process in self.processes:
            process.wait()

    def finish(self) -> list[str]:
        """Kills the nodes that still run, frees their slots, and describes each fault."""
        assert not self._is_over.is_set(), "the teardown runs twice"
        self._is_over.set()
        self.kill_all()
        self.slots.release()

        for follower in self._followers:
            follower.join()
        for path in filter(Path.is_file, self._audit_logs):
            self.watch(path)
        for process in self.processes:
            if process.is_judged and process.returncode not in process.expected_exits:
                self.note_unexpected_exit(process.name, process.returncode)

        faults = []
        for log in self._logs:
            faults += self._faults_in(log)
            os.close(log.descriptor)
        return faults + self._noted_faults

    def check(self) -> None:
        if faults := self.finish():
            raise AssertionError("; ".join(faults))

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.check()

    def _faults_in(self, log: Log) -> Iterator[str]:
        text = log.read()
        if panic := PANIC.search(text):
            yield f"{log.node} has a panic in its log: {quoted(panic[0].decode(errors='replace'))}"

        expected = [part for node, part in self._expected_errors if node in (None, log.node)]
        errors = dict.fromkeys(error.decode(errors="replace") for error in ERROR.findall(text))
        undeclared = [error for error in errors if not REPETITION.match(error) and not any(part in error for part in expected)]
        for error in undeclared[:QUOTED_ERRORS_MAX]:
            yield f"{log.node} has logged an undeclared ERROR: {quoted(error)}"

        marks = tuple(canaries.BEGINNINGS.values())
        for secret in (*marks, *(secret for secret in list(self._secrets) if not secret.startswith(marks))):
            if (position := max(map(text.find, canaries.forms(secret.encode())))) >= 0:
                yield f"{log.node} has a secret in its log, at byte {log.start + position}"


def quoted(text: str) -> str:
    return " ".join(text.split())[:QUOTED_CHARS_MAX]
