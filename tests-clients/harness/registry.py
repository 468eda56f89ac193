"""The suites of `registry/`, which use the schema registry."""

import os
import shutil
from pathlib import Path

from .build_options import GO_VARIABLES, PIP_INSTALL
from .cache import HERE, PYTHON, Cache, run, runtime
from .operations import NamespaceOperations, Operations
from .results import NOT_RUN, Check
from .suite import Run

DIRECTORY = HERE / "registry"


def with_serializers(cache: Cache) -> None:
    """Installs what Confluent's serializers for Python need, apart from the packages of all other suites."""
    python, requirements, packages = cache.with_python(), DIRECTORY / "requirements.txt", cache.root / "registry-python"

    def make() -> None:
        shutil.rmtree(packages, ignore_errors=True)
        run([python, "-m", "pip", *PIP_INSTALL, "--no-deps", "--target", packages, "-r", requirements])

    cache.once(packages.name, [PYTHON, requirements], make)


def with_go_serializers(cache: Cache) -> Path:
    """They are a module of their own, so that no other suite fetches their dependencies."""
    go, source, program = runtime("go", "golang-go"), DIRECTORY / "go", cache.go / "registry"
    runtime("cc", "build-essential")
    variables = os.environ | GO_VARIABLES | {"CGO_ENABLED": "1"}

    def make() -> None:
        run([go, "build", "-o", program, "."], cwd=source, env=variables)
        run([go, "vet", "."], cwd=source, env=variables)

    cache.once("go-registry", sorted(source.iterdir()), make)
    return program


def with_node_serializers(cache: Cache) -> Path:
    (cache.root / "registry").mkdir(exist_ok=True)
    return cache.npm_packages("registry/node")


class Registry(Operations):
    """Runs `registry/KIND.py`."""

    def __init__(self, kind: str, exercises: str, **attributes: object) -> None:
        super().__init__(kind, exercises, **{"name": f"registry-{kind}"} | attributes)

    def program(self) -> Path:
        return DIRECTORY / f"{self.kind}.py"


class Guide(Registry, NamespaceOperations):
    """Needs the ports of `ottla dev`."""


class Serializers(Registry):
    def prepare(self, cache: Cache) -> None:
        with_serializers(cache)

    def variables(self, cache: Cache) -> list[str]:
        return ["REGISTRY_GO=", "NODE_PATH="]

    def command(self, run: Run) -> list[object]:
        return ["env", *self.variables(run.cache), *super().command(run)]


class AllSerializers(Serializers):
    client, version = "Confluent's serializers for Python, Go and JavaScript, and franz-go's sr", "2.16.2, 2.16.1, 1.10.1 and 1.9.0"
    language = "Python, Go, JavaScript"

    def prepare(self, cache: Cache) -> None:
        super().prepare(cache)
        self.variables(cache)

    def variables(self, cache: Cache) -> list[str]:
        return [f"REGISTRY_GO={with_go_serializers(cache)}", f"NODE_PATH={with_node_serializers(cache)}"]


class AvroFlights(Serializers):
    waits_mostly = False

    def prepare(self, cache: Cache) -> None:
        super().prepare(cache)
        cache.with_node()


class KarapaceTakeover(Registry):
    client, version, language = "Karapace", "6.2.0", "Python"

    def checks(self, run: Run) -> list[Check]:
        if run.product == "ottla" and "KARAPACE_PYTHON" not in os.environ:
            return [Check(self.name, NOT_RUN, "Karapace is in no package registry; set KARAPACE_PYTHON to a Python that has it")]
        return super().checks(run)


REGISTRY_SUITES = [
    Serializers("serializers", "Avro, Protobuf and JSON Schema with references, between Python's serializers and the commands"),
    AllSerializers("serializers", "the same between five clients, each of which reads what each has written", name="registry-languages"),
    AllSerializers("public_protos", "public .proto files are registered, and found by their descriptors from Python, Go and JavaScript"),
    AvroFlights("avro_flights", "real flights as Avro, across a change of their schema and a SIGKILL"),
    Registry("bad_input", "harmful schemas, files of all editors, broken records, and the bug reports of other registries"),
    Registry("other_registries", "records in the forms of Confluent's registry and Redpanda, and unreadable ones; claim and release"),
    KarapaceTakeover("karapace_takeover", "the topic of a running Karapace is served, taken over and given back"),
    Registry("faults", "registrations on three brokers during moves, a rolling restart, a killed leader, and a stuck and a full disk"),
    Guide("guide", "docs/schemas.md word for word, with the output that it shows"),
]
