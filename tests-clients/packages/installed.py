"""What the checks of packages share: building packages, starting an installed Ottla, and a real client for it.

Each program gets two arguments: Ottla's binary, and a temporary directory outside the checkout.
"""

import configparser
import json
import os
import select
import shlex
import signal
import socket
import subprocess
import sys
from contextlib import contextmanager
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1]))

from checks import eventually, unique
from confluent_kafka import Consumer, Producer
from harness.teardown import Teardown

ROOT = Path(__file__).resolve().parents[2]
BINARY, WORK = (Path(argument) for argument in sys.argv[1:3])
NODE_LOG = WORK / "node.log"
SECONDS_MAX = 60
# An installed program must depend neither on the harness nor on the checkout.
VARIABLES = {"PATH": "/usr/sbin:/usr/bin:/sbin:/bin", "TMPDIR": str(WORK), "LC_ALL": "C.UTF-8", "KAFKA_OTTLA_TASK_THREADS": "4"}
sys.path.append(str(ROOT / "packaging"))


def output(*command, code=0, cwd=WORK, env=None):
    """Runs a command that must end with this exit code, and returns all that it has printed."""
    done = subprocess.run([str(word) for word in command], cwd=cwd, env=env, stdin=subprocess.DEVNULL,
                          stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)
    assert done.returncode == code, f"{command[0]} has ended with {done.returncode}: {done.stdout[-3000:]}"
    return done.stdout


def package(*arguments, dist=WORK / "dist", **options):
    """Runs the program behind `cargo xtask package`."""
    return output(sys.executable, ROOT / "packaging/package.py", "--output", dist, *arguments, **options)


def built(pattern):
    [path] = (WORK / "dist").glob(pattern)
    return path


def unpacked_tarball():
    (WORK / "unpacked").mkdir(exist_ok=True)
    output("tar", "-xzf", built("*-linux.tar.gz"), "-C", WORK / "unpacked")
    [directory] = (WORK / "unpacked").iterdir()
    return directory


@contextmanager
def running(command, ends_by=signal.SIGTERM, **options):
    """Starts a broker that logs to NODE_LOG. After SIGTERM at the end it must stop cleanly."""
    NODE_LOG.unlink(missing_ok=True)
    with Teardown() as teardown:
        process = teardown.start("the broker", command, NODE_LOG, **{"cwd": WORK, "env": VARIABLES} | options)
        try:
            yield process
            process.send_signal(ends_by)
            assert process.wait(SECONDS_MAX) == 0 or ends_by == signal.SIGKILL, f"exit code {process.returncode} after SIGTERM"
        finally:
            print(NODE_LOG.read_text(), end="", file=sys.stderr)


@contextmanager
def dev(*program, arguments=()):
    """Runs `ottla dev`, and gives its line of JSON."""
    command = [*program, "dev", "--ephemeral", "--port", "0", "--ready-json", "--stop-with-stdin", *arguments]
    with running(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        assert select.select([process.stdout], [], [], SECONDS_MAX)[0], "the broker does not become ready"
        yield json.loads(process.stdout.readline())


def service_of(root):
    """The section [Service] of the unit that is installed below `root`, with the words of ExecStart."""
    unit = configparser.ConfigParser(interpolation=None)
    unit.read_string((root / "usr/lib/systemd/system/ottla.service").read_text())
    assert unit["Service"]["Type"] == "notify"
    return unit["Service"], shlex.split(unit["Service"]["ExecStart"])


@contextmanager
def as_service(command, socket_path, named=None, **options):
    """Starts a broker as systemd does, and waits for its notification. It knows the socket by the path `named`."""
    socket_path.unlink(missing_ok=True)
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        manager.bind(str(socket_path))
        socket_path.chmod(0o666)
        manager.settimeout(SECONDS_MAX)
        with running(command, env=VARIABLES | {"NOTIFY_SOCKET": str(named or socket_path)}, **options) as process:
            assert manager.recv(256).startswith(b"STATUS=")
            assert manager.recv(256) == b"READY=1\nSTATUS="
            yield process
        assert manager.recv(64) == b"STOPPING=1"


def write(bootstrap, topic, **settings):
    """Writes compressed records in a transaction, and returns their values."""
    values = [os.urandom(8).hex().encode() * 20 for _ in range(100)]
    producer = Producer({"bootstrap.servers": bootstrap, "transactional.id": topic, "compression.type": "zstd", **settings})
    producer.init_transactions(SECONDS_MAX)
    producer.list_topics(topic, SECONDS_MAX)
    producer.begin_transaction()
    for value in values:
        producer.produce(topic, value, partition=0)
    producer.commit_transaction(SECONDS_MAX)
    return values


def expect_records(bootstrap, topic, values, **settings):
    """A new group must read exactly these values."""
    group = {"group.id": unique(os.urandom(4).hex()), "group.protocol": "consumer", "auto.offset.reset": "earliest"}
    consumer, read = Consumer({"bootstrap.servers": bootstrap, **group, **settings}), []
    try:
        consumer.subscribe([topic])
        eventually(lambda: len(read) >= len(values), "all records are read", SECONDS_MAX,
                   between=lambda: read.extend(record.value() for record in consumer.consume(len(values), 0.1)))
        assert read == values
        consumer.commit(asynchronous=False)
    finally:
        consumer.close()


def serves_a_client(bootstrap, **settings):
    topic = unique(os.urandom(4).hex())
    expect_records(bootstrap, topic, write(bootstrap, topic, **settings), **settings)
