"""A stand-in for a container engine. It unpacks the image with umoci, and runs it under bubblewrap.

The user, the variables, the working directory and the command come from the image. Each container has namespaces and a root
directory of its own. The whole test runs in its own network and mount namespaces, so nothing outside of them is changed.
"""

import atexit
import contextlib
import functools
import itertools
import json
import os
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import threading
from pathlib import Path

from nodes import NODE_VARIABLES, ROOT, TIMEOUT_SECONDS, Failed, expect, wait_until

# The variable says that the program runs in its namespaces, and whether it was started by root.
INSIDE = "OTTLA_TEST_CONTAINERS"
numbers, hosts_lock = itertools.count(2), threading.Lock()


def call(*command, **options):
    """Returns the output of a command that must succeed."""
    done = subprocess.run(list(map(str, command)), capture_output=True, text=True, check=False, **options)
    expect(done.returncode == 0, f"{' '.join(map(str, command))} has exited with {done.returncode}: {done.stdout} {done.stderr}")
    return done.stdout


def enter_namespaces():
    """Builds the image and the chart outside the checkout, and runs this program again inside new namespaces."""
    if INSIDE in os.environ:
        call("ip", "link", "set", "lo", "up")
        (work() / "hosts").write_text("127.0.0.1 localhost\n")
        call("mount", "--bind", work() / "hosts", "/etc/hosts")
        return
    directory = Path(tempfile.mkdtemp(prefix="ottla-containers-"))
    atexit.register(shutil.rmtree, directory, ignore_errors=True)
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    directory.chmod(0o755)
    given = "--ottla-binary" in sys.argv and sys.argv[sys.argv.index("--ottla-binary") + 1]
    binary = given or os.environ.get("OTTLA", ROOT / "target/debug/ottla")
    call(sys.executable, ROOT / "packaging/package.py", "--binary", binary, "--only", "image,chart", "--output", directory)
    is_root = os.geteuid() == 0
    (directory / "layout").mkdir()
    call("tar", "-xf", next(directory.glob("*.oci.tar")), "-C", directory / "layout")
    tag = call("umoci", "list", "--layout", directory / "layout").strip()
    call("umoci", "raw", "unpack", *([] if is_root else ["--rootless"]), "--image", f"{directory}/layout:{tag}", directory / "root")
    variables = os.environ | {INSIDE: json.dumps([str(directory), is_root]), "PATH": f"{os.environ['PATH']}:/usr/sbin:/sbin"}
    # All processes of a PID namespace end with its first one, so no container outlives the test.
    unshare = ["unshare", "--net", "--pid", "--mount-proc", "--kill-child", *([] if is_root else ["--map-root-user"])]
    sys.exit(subprocess.run([*unshare, sys.executable, *sys.argv], env=variables, check=False).returncode)


def work():
    """The directory that has the packages."""
    return Path(json.loads(os.environ[INSIDE])[0])


def is_real_root():
    """Only root can keep the owners of the image's files, and run a container as another user of the machine."""
    return json.loads(os.environ[INSIDE])[1]


@functools.cache
def image_settings():
    layout = work() / "layout"
    [manifest] = json.loads((layout / "manifest.json").read_text())
    return json.loads((layout / manifest["Config"]).read_text())["config"]


class Network:
    """A bridge whose containers know each other by name. The test's own clients are on it too."""

    def __init__(self, cluster):
        self.cluster, self.number = cluster, next(numbers)
        self.home = work() / f"network-{self.number}"
        self.home.mkdir()
        self.hosts = self.home / "hosts"
        self.hosts.write_text("127.0.0.1 localhost\n")
        self.bridge = f"bridge{self.number}"
        ip(f"link add {self.bridge} type bridge", f"address add 10.78.{self.number}.1/24 dev {self.bridge}", f"link set {self.bridge} up")

    def set_name(self, name, addresses, also_for_clients=False):
        for path in (self.hosts, *([work() / "hosts"] if also_for_clients else [])):
            # The file is mounted, so it is overwritten in place. Padding keeps it from ever being empty or shorter.
            with hosts_lock, open(path, "r+") as hosts:
                old = hosts.read()
                kept = [line for line in old.splitlines() if line and not line.endswith(f" {name}")]
                hosts.seek(0)
                hosts.write("\n".join([*kept, *(f"{address} {name}" for address in addresses), ""]).ljust(len(old), "\n"))

    def directory(self, name, files=None):
        """Makes a directory to mount, with files that are given as texts or as paths to copy."""
        path = self.home / name
        path.mkdir(exist_ok=True)
        for file, content in (files or {}).items():
            (path / f".{file}").write_bytes(content.read_bytes() if isinstance(content, Path) else content.encode())
            (path / f".{file}").rename(path / file)
            self.cluster.teardown.add_settings(f"{file}={(path / file).read_text(errors='replace')}")
        return path

    def volume(self, name):
        """A directory that containers may write to, with the entry that a new ext4 file system has."""
        path = self.directory(name)
        path.chmod(0o777)
        (path / "lost+found").mkdir(0o700, exist_ok=True)
        return path


def ip(*commands, at=()):
    call(*at, "ip", "-batch", "-", input="\n".join(commands))


class Container:
    def __init__(self, network, name, variables=None, mounts=None, ports=None, user=None, is_read_only=False):
        """`mounts` maps paths in the container to directories, and `ports` maps ports of localhost to the container's."""
        self.name, self.network, self.process = name, network, None
        self.teardown = network.cluster.teardown
        number = next(numbers)
        self.address, self.root = f"10.78.{network.number}.{number}", network.home / f"root-{number}"
        self.log_path = network.cluster.home / f"{name}.log"
        # Only the small files are copied, since a container may change them.
        call("cp", "--archive", "--link", work() / "root", self.root)
        shutil.rmtree(self.root / "etc")
        call("cp", "--archive", work() / "root/etc", self.root / "etc")
        (self.root / "etc/hosts").touch()
        for path in mounts or {}:
            (self.root / path.lstrip("/")).mkdir(parents=True, exist_ok=True)
        network.set_name(name, [self.address])

        # This process keeps the network namespace while the container restarts.
        keeper = subprocess.Popen(["unshare", "--net", "sh", "-c", "echo; read -r _"], stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        network.cluster.defer(keeper.kill)
        network.cluster.defer(self.end, before_kill=True)
        expect(keeper.stdout.readline(), f"the network namespace of {name} could not be made")
        enter = ["nsenter", "--target", str(keeper.pid), "--net"]
        ip(f"link add port{number} type veth peer name eth0 netns {keeper.pid}", f"link set port{number} master {network.bridge} up")
        ip(f"address add {self.address}/24 dev eth0", "link set eth0 up", "link set lo up", at=enter)
        for published, port in (ports or {}).items():
            network.cluster.defer(publish(published, (self.address, port)))

        settings = image_settings()
        users = (line.split(":") for line in (self.root / "etc/passwd").read_text().splitlines())
        uid, gid = map(str, user or next(fields[2:4] for fields in users if fields[2] == settings["User"]))
        expect(uid != "0", "the container runs as root")
        variables = dict(text.split("=", 1) for text in settings["Env"]) | {"HOSTNAME": name} | NODE_VARIABLES | (variables or {})
        self.teardown.add_settings(*(f"{key}={value}" for key, value in variables.items()))
        self.sandbox = [
            *enter, *(["--setuid", uid, "--setgid", gid] if is_real_root() else []),
            "bwrap", "--unshare-user", "--uid", uid, "--gid", gid, "--unshare-pid", "--as-pid-1", "--unshare-uts", "--hostname", name,
            "--ro-bind" if is_read_only else "--bind", self.root, "/", "--dev", "/dev", "--proc", "/proc",
            "--ro-bind", network.hosts, "/etc/hosts", "--chdir", settings["WorkingDir"], "--clearenv",
            *(word for path, source in (mounts or {}).items() for word in ("--bind", source, path)),
            *(word for key, value in variables.items() for word in ("--setenv", key, str(value))),
        ]

    def start(self, command=None, keeps_stderr=True):
        # An engine lets the container's user open its own output again.
        self.log_path.touch()
        self.log_path.chmod(0o666)
        self.log_start = self.log_path.stat().st_size

        errors_path = self.log_path if keeps_stderr else self.log_path.with_suffix(".stderr.log")
        with open(errors_path, "ab") as errors:
            self.process = self.teardown.start(self.name, [*self.sandbox, *(command or image_settings()["Cmd"])], self.log_path, stderr=errors)
        self.teardown.watch(errors_path, self.name)
        return self

    def exits_with(self, code):
        """Declares that the container ends by itself, waits for that, and returns whether it has this exit code."""
        self.process.expect_exit(code)
        return self.process.wait(TIMEOUT_SECONDS) == code

    def attempt(self, *command):
        """Runs another process with the container's files, variables and network."""
        return subprocess.run([*self.sandbox, *command], stdin=subprocess.DEVNULL, capture_output=True, text=True,
                              timeout=TIMEOUT_SECONDS, check=False)

    def run_hook(self, command):
        """Runs another process, whose output goes to the container's log."""
        with open(self.log_path, "ab") as log:
            code = subprocess.call([*self.sandbox, *command], stdin=subprocess.DEVNULL, stdout=log, stderr=log, timeout=TIMEOUT_SECONDS)
        expect(code == 0, f"a hook of {self.name} has exited with {code}: {self.log()[-800:]}")

    def shell(self, line):
        return call(*self.sandbox, "/bin/sh", "-c", line, stdin=subprocess.DEVNULL, timeout=TIMEOUT_SECONDS)

    def log(self):
        """The output since the last start."""
        return self.log_path.read_bytes()[self.log_start:].decode(errors="replace")

    def wait_until(self, condition, what):
        def holds():
            if self.process.poll() is not None:
                raise Failed(f"{self.name} has exited with {self.process.returncode}: {self.log()[-800:]}")
            return condition()

        wait_until(holds, f"{self.name} {what}")

    def is_healthy(self):
        return self.attempt(*image_settings()["Healthcheck"]["Test"][1:]).returncode == 0

    def wait_until_healthy(self):
        self.wait_until(self.is_healthy, "is healthy")
        return self

    def send(self, number):
        """Signals the container's first process, as an engine does."""
        pid = self.process.pid
        for child in Path(f"/proc/{pid}/task/{pid}/children").read_text().split():
            os.kill(int(child), number)

    def stop(self):
        self.send(signal.SIGTERM)
        expect(self.exits_with(0), f"{self.name} has not stopped cleanly: {self.log()[-800:]}")

    def kill(self):
        self.network.cluster.may_set_aside = True
        self.end()

    def end(self):
        if self.process and self.process.poll() is None:
            self.send(signal.SIGKILL)
            self.exits_with(128 + signal.SIGKILL)


def publish(port, target):
    """Relays a port of localhost, as Docker's proxy does. Returns a function that ends this."""
    listener = socket.create_server(("127.0.0.1", port))

    def copy(source, sink):
        with contextlib.suppress(OSError):
            while data := source.recv(65536):
                sink.sendall(data)
        with contextlib.suppress(OSError):
            sink.shutdown(socket.SHUT_RDWR)

    def relay(client):
        with client, contextlib.suppress(OSError), socket.create_connection(target) as server:
            threading.Thread(target=copy, args=(client, server), daemon=True).start()
            copy(server, client)

    def accept():
        with contextlib.suppress(OSError):
            while True:
                threading.Thread(target=relay, args=(listener.accept()[0],), daemon=True).start()

    threading.Thread(target=accept, daemon=True).start()
    # Only a shutdown wakes the thread that waits in `accept`, and so frees the port.
    return lambda: listener.shutdown(socket.SHUT_RDWR)
