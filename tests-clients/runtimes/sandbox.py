"""Namespaces in which a container engine or systemd runs as root without changing the machine.

A sandbox has its own processes, mounts and cgroups, and a network without a route to the outside. Its /run is empty, so no socket
of the machine can be reached, and what it writes to /etc is discarded. Everything in it ends with the test.
"""

import os
import signal
import socket
import subprocess
import sys
import sysconfig
import tempfile
from pathlib import Path

import engine
from nodes import ROOT, wait_until

# The variable names the directory that has the packages and the data of the runtimes.
INSIDE = "OTTLA_TEST_SANDBOX"
HOST_NAME = "sandbox"
COMMAND_SECONDS_MAX = 400
# The kubelet ends unless it finds these values. It gets files that have them, and the machine keeps its own.
SYSCTLS = {"kernel/keys/root_maxbytes": 25_000_000, "kernel/keys/root_maxkeys": 1_000_000, "kernel/panic": 10, "kernel/panic_on_oops": 1,
           "vm/overcommit_memory": 1, "vm/panic_on_oom": 0}


def call(*command: object, **options: object) -> str:
    """Returns the output of a command that must succeed."""
    return engine.call(*command, timeout=COMMAND_SECONDS_MAX, **options)


def attempt(*command: object, **options: object) -> subprocess.CompletedProcess[str]:
    return subprocess.run(list(map(str, command)), capture_output=True, text=True, timeout=COMMAND_SECONDS_MAX, check=False, **options)


def argument(name: str) -> Path:
    return Path(sys.argv[sys.argv.index(name) + 1]).resolve()


def work() -> Path:
    return Path(os.environ[INSIDE])


def built(pattern: str) -> Path:
    [path] = (work() / "dist").glob(pattern)
    return path


def tool_paths(*places: str) -> list[str]:
    """These directories of the unpacked tools, as far as they exist."""
    return [str(path) for root in os.environ["RUNTIME_TOOLS"].split(":") for place in places if (path := Path(root, place)).is_dir()]


def enter(forms: str) -> None:
    """Builds these forms of packages, and runs this program again in a sandbox."""
    if INSIDE in os.environ:
        return isolate()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    with tempfile.TemporaryDirectory(prefix="ottla-sandbox-", ignore_cleanup_errors=True) as directory:
        Path(directory).chmod(0o755)
        call(sys.executable, ROOT / "packaging/package.py", "--binary", argument("--ottla-binary"), "--only", forms, "--output", f"{directory}/dist")
        # Below the test's own cgroup, the machine's limits still hold.
        cgroup = own_cgroup() / Path(directory).name
        cgroup.mkdir()
        join = ["sh", "-c", 'echo $$ >"$0/cgroup.procs" && exec "$@"', cgroup]
        unshare = ["unshare", "--cgroup", "--ipc", "--mount", "--net", "--pid", "--uts", "--mount-proc", "--kill-child"]
        # The first process of a PID namespace has to reap orphans, which bash does.
        init = ["bash", "-c", '"$@"; exit', "init"]
        try:
            done = subprocess.run([*join, *unshare, *init, sys.executable, *sys.argv], env=os.environ | {INSIDE: directory}, check=False)
        finally:
            wait_until(lambda: "populated 0" in (cgroup / "cgroup.events").read_text(), "the processes of the sandbox have ended")
            for path, _, _ in os.walk(cgroup, topdown=False):
                os.rmdir(path)
    sys.exit(done.returncode)


def own_cgroup() -> Path:
    mounts = [line.split() for line in Path("/proc/self/mounts").read_text().splitlines()]
    root = next(mount[1] for mount in mounts if mount[2] == "cgroup2")
    return Path(root + Path("/proc/self/cgroup").read_text().rpartition("0::")[2].strip())


def isolate() -> None:
    assert os.getppid() == 1, f"only this module may set {INSIDE}"
    os.environ["PATH"] += ":/usr/sbin:/sbin"
    # The machine may also have cgroups of version 1, which the kubelet refuses. The sandbox sees only its own of version 2.
    call("mount", "-t", "sysfs", "sysfs", "/sys")
    call("mount", "-t", "cgroup2", "cgroup2", "/sys/fs/cgroup")
    call("mount", "-t", "tmpfs", "-o", "mode=755", "tmpfs", "/run")
    for name, value in SYSCTLS.items():
        (file := work() / name.replace("/", ".")).write_text(f"{value}\n")
        call("mount", "--bind", file, f"/proc/sys/{name}")
    for part in ("fs", "kernel", "vm"):
        call("mount", "--rbind", "-o", "ro", f"/proc/sys/{part}", f"/proc/sys/{part}")
    discard_writes("/etc")
    for name, text in (("hosts", f"127.0.0.1 localhost {HOST_NAME}\n"), ("resolv.conf", "nameserver 127.0.0.1\n")):
        Path("/etc", name).unlink(missing_ok=True)
        Path("/etc", name).write_text(text)
    socket.sethostname(HOST_NAME)
    call("ip", "link", "set", "lo", "up")
    call("mount", "--make-rshared", "/")

    for name in [name for name in os.environ if name.lower().endswith("_proxy") or name.startswith(("DOCKER_", "COMPOSE_", "HELM_"))]:
        del os.environ[name]
    libraries = f"lib/{sysconfig.get_config_var('MULTIARCH')}"
    os.environ["PATH"] = ":".join([*tool_paths("usr/sbin", "usr/bin", "sbin", "bin"), os.environ["PATH"]])
    os.environ["LD_LIBRARY_PATH"] = ":".join(tool_paths(libraries, f"usr/{libraries}", f"usr/{libraries}/systemd"))
    if extensions := tool_paths(f"usr/{libraries}/xtables"):
        os.environ["XTABLES_LIBDIR"] = extensions[0]
    # The tools must find neither the user's clusters nor their credentials.
    os.environ["HOME"] = str(work())


def discard_writes(directory: str) -> None:
    upper, scratch = (tempfile.mkdtemp(dir=work()) for _ in range(2))
    Path(upper).chmod(0o755)
    call("mount", "-t", "overlay", "-o", f"lowerdir={directory},upperdir={upper},workdir={scratch}", "overlay", directory)


def oom_score() -> int:
    """Daemons lower their score by default, which even root may not be allowed to do."""
    return int(Path("/proc/self/oom_score_adj").read_text())


class Daemon:
    """A process that runs until the sandbox ends. Its log is in the suite's directory."""

    def __init__(self, program: str, *arguments: object) -> None:
        self.program, self.log = program, argument("--home") / f"{program}.txt"
        with open(self.log, "ab") as log:
            self.process = subprocess.Popen([program, *map(str, arguments)], cwd=work(), stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def wait_for(self, *command: object) -> None:
        """Waits until the command succeeds."""
        def succeeds() -> bool:
            assert self.process.poll() is None, f"{self.program} has ended: {self.log.read_text()[-2000:]}"
            return attempt(*command).returncode == 0

        wait_until(succeeds, f"{self.program} is up; see {self.log}", COMMAND_SECONDS_MAX)


def start_containerd(settings: str) -> None:
    (work() / "containerd.toml").write_text(f'version = 2\nroot = "{work()}/containerd"\n{settings}')
    Daemon("containerd", "--config", "containerd.toml").wait_for("ctr", "--connect-timeout=200ms", "version")
