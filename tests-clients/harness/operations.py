"""The suites of `operations/`, in which an operator does something to a cluster of Ottla's nodes."""

import os
import shutil
import subprocess
import tempfile
from pathlib import Path

from .cache import HERE, NotHere, run, runtime
from .mit_kerberos import with_kerberos
from .results import NOT_APPLICABLE, Check
from .suite import OurProgram


class Operations(OurProgram):
    """Runs `operations/KIND.py`, which starts clusters of its own. Any attribute of a suite may be given by its name."""

    client = "confluent-kafka and Ottla's commands"
    version = "2.16.2"
    language = "Python, Rust"
    waits_mostly = True
    needs_broker = False

    def __init__(self, kind, exercises, **attributes):
        self.kind, self.name, self.exercises = kind, f"operations-{kind}", exercises
        vars(self).update(attributes)

    def prepare(self, cache):
        cache.with_python()

    def program(self):
        return HERE / "operations" / f"{self.kind}.py"

    def command(self, run):
        full = ["--full"] if run.full else []
        return [run.cache.with_python(), self.program(), "--ottla-binary", run.ottla, "--home", run.home, *full]

    def checks(self, run):
        if run.product != "ottla":
            return [Check(self.name, NOT_APPLICABLE, "it uses the commands and HTTP routes of Ottla")]
        return super().checks(run)


class RawOperations(Operations):
    """Also sends raw requests, by the schemas in Kafka's jar."""

    def prepare(self, cache):
        super().prepare(cache)
        cache.with_jars("clients")


class ToolOperations(Operations):
    """Also runs Kafka's tools, from the jars in the folder that the variable KAFKA_TOOLS names."""

    def prepare(self, cache):
        super().prepare(cache)
        cache.with_jars("tools")

    def command(self, run):
        return ["env", f"KAFKA_TOOLS={run.cache.jars('tools')}", *super().command(run)]


class NamespaceOperations(Operations):
    """Runs in namespaces of its own."""

    def prepare(self, cache):
        super().prepare(cache)
        runtime("hostname", "hostname")
        runtime("ip", "iproute2")
        runtime("nsenter", "util-linux")
        as_root = [] if os.geteuid() == 0 else ["--map-root-user"]
        probe = [runtime("unshare", "util-linux"), *as_root, "--net", "--uts", "--mount", "true"]
        if subprocess.run(probe, capture_output=True, check=False).returncode != 0:
            raise NotHere("this user may not create namespaces: allow user namespaces, or run the tests as root")


class MountOperations(Operations):
    """Mounts image files with ext4 and XFS in a mount namespace of its own."""

    def prepare(self, cache):
        super().prepare(cache)
        unshare = runtime("unshare", "util-linux")
        for kind, package in (("ext4", "e2fsprogs"), ("xfs", "xfsprogs")):
            mkfs = runtime(f"mkfs.{kind}", package)
            script = f'mkdir volume && truncate -s 320M image && "{mkfs}" -q image && mount -o loop image volume'
            with tempfile.TemporaryDirectory() as folder:
                probe = subprocess.run([unshare, "--mount", "sh", "-c", script], cwd=folder, capture_output=True, text=True, check=False)
            if probe.returncode != 0:
                raise NotHere(f"an image with {kind} cannot be mounted, which needs root and loop devices: {probe.stderr.strip()}")


class ProxyOperations(Operations):
    """Starts nginx in front of the console."""

    def prepare(self, cache):
        super().prepare(cache)
        runtime("nginx", "nginx")


class KerberosOperations(RawOperations):
    """Starts a KDC, at which Java, kcat and sarama log in too."""

    client, version, language = "kafka-clients, kcat, sarama and Ottla's commands", "4.4.0, 1.7.1 and 1.63.0", "Java, C, Go, Rust"

    def prepare(self, cache):
        super().prepare(cache)
        runtime("cc", "build-essential")
        runtime("kcat", "kcat")
        with_kerberos(cache)
        cache.with_go_program("kerberos")
        cache.with_java_programs()


class Guides(NamespaceOperations, ToolOperations):
    """Needs namespaces, and Kafka's tools for the commands that the guides name."""


class Schemathesis(Operations):
    client, version = "Schemathesis", "4.32.5"
    waits_mostly = False
    seconds_max = 1800

    def prepare(self, cache):
        super().prepare(cache)
        cache.with_environment("schemathesis", f"schemathesis=={self.version}")

    def command(self, run):
        return ["env", f"SCHEMATHESIS={run.cache.root / 'schemathesis/bin/schemathesis'}", *super().command(run)]


class Upgrade(Operations):
    """Upgrades from `release`. Its binary is built from the repository's history once, unless the variable OTTLA_OLD names one."""

    release = "c9a428c"
    seconds_max = 1800

    def prepare(self, cache):
        super().prepare(cache)
        cache.with_jars("clients")
        self.old_binary(cache)

    def command(self, run):
        return ["env", f"OTTLA_OLD={self.old_binary(run.cache)}", *super().command(run)]

    def old_binary(self, cache):
        if given := os.environ.get("OTTLA_OLD"):
            return Path(given).resolve()
        git = [runtime("git", "git"), "-C", HERE.parent]
        cargo = runtime("cargo", "rustup, see rust-toolchain.toml")
        binary, source = cache.root / f"ottla-{self.release}", cache.root / f"ottla-{self.release}-source"

        def make():
            if subprocess.run([*git, "cat-file", "-e", self.release], capture_output=True, check=False).returncode != 0:
                raise NotHere(f"this clone lacks commit {self.release}: run `git fetch --unshallow`, or set OTTLA_OLD to its binary")
            shutil.rmtree(source, ignore_errors=True)
            source.mkdir()
            run([*git, "archive", "-o", source / "source.tar", self.release])
            run(["tar", "-xf", "source.tar"], cwd=source)
            run([cargo, "build", "--locked", "-p", "ottla", "--target-dir", "target"], cwd=source)
            shutil.copy(source / "target/debug/ottla", binary)
            shutil.rmtree(source)

        cache.once(binary.name, [self.release], make)
        return binary
