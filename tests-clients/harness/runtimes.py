"""The suites of `runtimes/`, which run the packages under a real Docker engine, kubelet and systemd.

The runtimes are unpacked into the cache. Installing them would start services.
"""

import os
import shutil
import subprocess
from pathlib import Path

from .build_options import GO_VARIABLES, PIP_INSTALL
from .cache import HERE, Cache, NotHere, run, runtime
from .containers import HELM, with_conda_forge
from .operations import Operations
from .suite import Run

NEEDED = {"busybox": "busybox", "cargo": "rustup, see rust-toolchain.toml", "ip": "iproute2", "nc.openbsd": "netcat-openbsd",
          "nsenter": "util-linux", "readelf": "binutils", "strip": "binutils"}
MODULES = HERE / "runtimes/modules"


def with_debian(cache: Cache, name: str, *packages: str) -> Path:
    """Unpacks these packages, and those of their dependencies that the machine lacks. Returns their root directory."""
    apt_get, dpkg_deb, root = runtime("apt-get", "apt"), runtime("dpkg-deb", "dpkg"), cache.root / name

    def make() -> None:
        shutil.rmtree(root, ignore_errors=True)
        (root / "archives/partial").mkdir(parents=True)
        download = [apt_get, "install", "-qq", "--download-only", "--reinstall", "--no-install-recommends", "-o", "Acquire::Retries=3",
                    "-o", "Debug::NoLocking=1", "-o", f"Dir::Cache::archives={root}/archives", *packages]
        try:
            run(download)
        except RuntimeError:  # The lists of packages are missing, or name versions that the mirror has dropped.
            run([apt_get, "update", "-qq"])
            run(download)
        for package in root.glob("archives/*.deb"):
            run([dpkg_deb, "--extract", package, root])
        shutil.rmtree(root / "archives")
        # Debian's alternatives would make these links.
        if (root / "usr/sbin/xtables-nft-multi").exists():
            for program in ("iptables", "ip6tables"):
                (root / "usr/sbin" / program).symlink_to("xtables-nft-multi")

    cache.once(name, packages, make)
    return root


class Runtime(Operations):
    """Runs `runtimes/KIND_checks.py`."""

    seconds_max = 1500
    waits_mostly = False

    def __init__(self, kind: str, exercises: str, **attributes: object) -> None:
        super().__init__(kind, exercises, name=f"runtimes-{kind}", **attributes)

    def tools(self, cache: Cache) -> list[Path]:
        """Fills the cache, and returns the root directories of the programs that the suite needs."""
        return [with_debian(cache, "docker-engine", "containerd", "docker.io", "iptables", "runc")]

    def variables(self, _cache: Cache) -> list[str]:
        return []

    def prepare(self, cache: Cache) -> None:
        super().prepare(cache)
        for command, package in NEEDED.items():
            runtime(command, package)
        probe = [runtime("unshare", "util-linux"), "--cgroup", "--mount", "--net", "--pid", "--fork", "true"]
        if os.geteuid() != 0 or subprocess.run(probe, capture_output=True, check=False).returncode != 0:
            raise NotHere("only root, with the right to create namespaces, can start a container engine or systemd")
        if " cgroup2 " not in Path("/proc/self/mounts").read_text():
            raise NotHere("no cgroup file system of version 2 is mounted")
        self.tools(cache)
        self.variables(cache)

    def command(self, run: Run) -> list[str | Path]:
        modules = ":".join(str(HERE / folder) for folder in ("containers", "operations", "packages", "tiering"))
        return ["env", f"PYTHONPATH={modules}", *self.variables(run.cache),
                f"RUNTIME_TOOLS={':'.join(map(str, self.tools(run.cache)))}", run.cache.with_python(),
                HERE / "runtimes" / f"{self.kind}_checks.py", "--ottla-binary", run.ottla, "--home", run.home]


class Compose(Runtime):
    def tools(self, cache: Cache) -> list[Path]:
        return [*super().tools(cache), with_conda_forge(cache, "docker-compose", "docker-compose=5.5.1")]


class Docker(Compose):
    def tools(self, cache: Cache) -> list[Path]:
        return [*super().tools(cache), with_debian(cache, "skopeo", "skopeo")]


class Testcontainers(Runtime):
    """The variable TESTCONTAINERS_LANGUAGE names the directory in which the program of that language is built."""

    def variables(self, cache: Cache) -> list[str]:
        def built(language: str, *commands: list[str]) -> Path:
            source, home = MODULES / language, cache.root / f"testcontainers-{language}"

            def make() -> None:
                shutil.rmtree(home, ignore_errors=True)
                shutil.copytree(source, home)
                for command in commands:
                    run(command, cwd=home, env=os.environ | GO_VARIABLES)

            cache.once(home.name, sorted(path for path in source.rglob("*") if path.is_file()), make)
            return home

        jars = cache.with_jars("testcontainers")
        homes = {
            "GO": built("go", [runtime("go", "golang-go"), "build", "-o", "module"], ["go", "vet"]),
            "JAVA": built("java", [runtime("javac", "openjdk-25-jdk-headless"), "-cp", f"{jars}/*", "Start.java"], ["ln", "-s", str(jars), "jars"]),
            "NODE": built("node", [runtime("npm", "npm"), "ci", "--ignore-scripts", "--no-audit", "--no-fund", "--silent"]),
            "PYTHON": built("python", [runtime("python3", "python3-venv"), "-m", "venv", "venv"],
                            ["venv/bin/pip", *PIP_INSTALL, "-r", "requirements.txt"]),
            "RUST": built("rust", ["cargo", "build", "--locked", "--target-dir", "target"]),
        }
        return [f"TESTCONTAINERS_{language}={home}" for language, home in homes.items()]


class Kubernetes(Runtime):
    def tools(self, cache: Cache) -> list[Path]:
        runtime("openssl", "openssl")
        kubernetes = [f"kubernetes-{part}=1.34.3" for part in ("client", "node", "server")]
        return [*super().tools(cache), with_debian(cache, "cni-plugins", "containernetworking-plugins"),
                with_conda_forge(cache, "kubernetes", *kubernetes, "coredns=1.8.4", "etcd=3.4.16", HELM)]


class Strimzi(Kubernetes):
    """The variable KAFKA_JARS names the directory with the Kafka that the pods run before the takeover."""

    def variables(self, cache: Cache) -> list[str]:
        return [f"KAFKA_JARS={cache.with_jars('broker-for-strimzi')}"]


class Systemd(Runtime):
    """The variable DEBIAN_SYSTEM names the archive of a system to boot."""

    def tools(self, cache: Cache) -> list[Path]:
        return [with_debian(cache, "systemd-nspawn", "libsystemd-shared", "systemd-container")]

    def variables(self, cache: Cache) -> list[str]:
        archive = cache.root / "debian-system.tar"
        arguments = ["--quiet", "--variant=essential", "--include=adduser,dbus,systemd,systemd-sysv", "bookworm"]
        cache.once(archive.stem, arguments, lambda: run([runtime("mmdebstrap", "mmdebstrap"), *arguments, archive]))
        return [f"DEBIAN_SYSTEM={archive}"]


RUNTIME_SUITES = [
    Compose("compose", "the compose file under a Docker engine: new containers find the data", waits_mostly=True),
    Docker("docker", "the image under a Docker engine: the volumes of public compose files, an init container, a killed node, the image index"),
    Testcontainers("testcontainers", "the modules for Java (three classes), Go, Python, Node.js and Rust start the image"),
    Kubernetes("kubernetes", "the chart on a kubelet: good and bad upgrades under a producer, zones, the documented steps, OpenShift's rules"),
    Strimzi("strimzi", "the image in pods like Strimzi's: a new cluster and its changes; a takeover of Kafka 4.3, the way back, and the finish"),
    Systemd("systemd", "the .deb under systemd: start, crash, wrong configuration, upgrade, boot without peers, purge"),
]
