"""The suite that runs the programs of `examples/` by the commands of docs/examples.md. Only the broker's address is changed."""

import os
import re
import shutil
import subprocess

from .build_options import GO_VARIABLES
from .cache import HERE, runtime
from .results import FAILED, PASSED, Check
from .suite import Suite

EXAMPLES = HERE.parent / "examples"
PAGE = HERE.parent / "docs/examples.md"


class Examples(Suite):
    name = "examples"
    client = "confluent-kafka, kafka-clients, franz-go and kafkajs"
    version = "as above"
    language = "four"
    exercises = "each program of examples/ writes, reads in a group and commits, as docs/examples.md says"

    def prepare(self, cache):
        cache.with_python()
        cache.with_jars("clients")
        runtime("javac", "openjdk-25-jdk-headless")
        cache.with_go_program("franz")  # This fetches and compiles the modules that `go run` needs.
        cache.with_node()

    def checks(self, run):
        page = PAGE.read_text()
        commands = dict(re.findall(r"^\|.*\(\.\./examples/(.+?)\).*\| `([^`]+)` \|$", page, re.MULTILINE))
        printed = [line.split(" ", 1) for line in page.split("```")[1].strip().splitlines()]
        directory = self.directory_with_clients(run)
        variables = run.environment(PATH=f"{run.cache.with_python().parent}:{os.environ['PATH']}",
                                    KAFKA_BOOTSTRAP_SERVERS=run.broker.bootstrap, **GO_VARIABLES)

        def output(*words):
            return subprocess.run(words, cwd=directory, env=variables, capture_output=True, text=True, timeout=self.seconds_max, check=True).stdout

        def problem(program, runs_before):
            if program.name not in commands:
                return "docs/examples.md does not say how to run it"
            (directory / program.name).write_text(program.read_text().replace("localhost:9092", run.broker.bootstrap))
            try:
                if program.suffix == ".go":
                    output("go", "vet", program.name)
                found = output("sh", "-c", f"exec {commands[program.name]}").splitlines()
            except subprocess.SubprocessError as error:
                return f"{error} {(error.stderr or '')[-500:]}"
            if unread := output(run.ottla, "consume", "greetings", "--group", "readers", "--exit"):
                return f"it has not committed {unread!r}"
            expected = [f"{int(offset) + runs_before * len(printed)} {value}" for offset, value in printed]
            return "" if found == expected else f"expected {expected}, found {found}"

        output(run.ottla, *re.search(r"`ottla (topic create .+?)`", page)[1].split())
        programs = sorted(path for path in EXAMPLES.iterdir() if path.is_file() and path.name != "tsconfig.json")
        problems = {program.name: problem(program, index) for index, program in enumerate(programs)}
        return [Check(name, FAILED if reason else PASSED, reason) for name, reason in problems.items()]

    @property
    def properties(self):
        """The harness gives a topic four partitions, and `ottla dev` one."""
        return {"num.partitions": "1"}

    @staticmethod
    def directory_with_clients(run):
        """Makes what the page's column "Get the client" does, from the cache and with the versions that the other suites test."""
        directory = run.home / "programs"
        directory.mkdir()
        (directory / "lib").symlink_to(run.cache.jars("clients"))
        (directory / "node_modules").symlink_to(run.cache.with_node())
        for name in ("go.mod", "go.sum"):
            shutil.copy(HERE / "go" / name, directory)
        return directory
