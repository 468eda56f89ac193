"""The suites of `packages/`, which install Ottla as its users do."""

import os
import tempfile

from .cache import HERE, NotHere, runtime
from .results import NOT_APPLICABLE, Check
from .suite import SECONDS_MAX, OurProgram


class Packages(OurProgram):
    """Runs a program of `packages/` with Ottla's binary and a temporary directory outside the checkout."""

    client = "confluent-kafka"
    version = "2.16.2"
    language = "Python"
    needs_broker = False
    own_nodes = 4

    def __init__(self, name, program, exercises, tools, seconds_max=SECONDS_MAX, needs_root=False):
        self.name, self.program, self.exercises = name, program, exercises
        self.tools, self.seconds_max, self.needs_root = tools, seconds_max, needs_root

    def prepare(self, cache):
        for command, package in self.tools.items():
            runtime(command, package)
        if self.needs_root and os.geteuid() != 0:
            raise NotHere("only root can install a Debian system into a directory")
        cache.with_python()

    def command(self, run):
        return [run.cache.with_python(), HERE / "packages" / self.program, run.ottla, self.work]

    def checks(self, run):
        if run.product != "ottla":
            return [Check(self.name, NOT_APPLICABLE, "it tests the packages of Ottla")]
        with tempfile.TemporaryDirectory(prefix="ottla-packages-") as self.work:
            return super().checks(run)


CARGO = {"cargo": "rustup, see rust-toolchain.toml"}
PACKAGING = CARGO | {"dpkg-deb": "dpkg", "readelf": "binutils", "strip": "binutils"}
MICROMAMBA = {"micromamba": "none; take it from conda-forge"}

PACKAGE_SUITES = [
    Packages("packages", "forms_checks.py", "the tarball, the command of the .deb's unit, the wheel's fixtures; checksums, "
             "licences, wrong input", PACKAGING),
    Packages("packages-workflow", "workflow_checks.py", "actionlint on the release workflow, and its last step; shellcheck on the .deb's "
             "scripts", MICROMAMBA),
    Packages("packages-debian", "debian_checks.py", "lintian; the .deb is installed, upgraded and purged in a new Debian system",
             PACKAGING | {"ip": "iproute2", "lintian": "lintian", "mmdebstrap": "mmdebstrap", "unshare": "util-linux"},
             needs_root=True),
    Packages("packages-portable", "portable_checks.py", "the portable release binary is built, and runs on glibc 2.17",
             PACKAGING | MICROMAMBA, seconds_max=3600),
    Packages("packages-arm64", "arm64_checks.py", "the portable binary for arm64 is cross-compiled, and runs under qemu on glibc 2.17",
             PACKAGING | MICROMAMBA | {"aarch64-linux-gnu-gcc": "gcc-aarch64-linux-gnu", "qemu-aarch64": "qemu-user", "rustup": "rustup"},
             seconds_max=1800),
    Packages("packages-cargo", "cargo_checks.py", "`cargo install --locked` from a path and from a git URL",
             CARGO | {"git": "git"}, seconds_max=3600),
]
