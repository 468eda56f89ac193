"""No broker may tell a secret. The passwords that suites give to brokers are canaries: random, behind a mark that stands nowhere else.
Before the brokers stop, `shown` asks them for all that they show. Afterwards `told` looks for secrets in everything that was written.
"""

import base64
import os
import secrets
import struct
import subprocess
from pathlib import Path
from urllib.request import Request, urlopen

from .asking import BROKER, TOPIC, configs, metadata

MARK, MARK_OF_KEYS = "canary+password-", "canary+of-keys-"
# What secrets begin with. A suite that uses one with another beginning has to tell it to `remember`.
BEGINNINGS = {
    "a password": MARK,
    "the password of a key": MARK_OF_KEYS,
    "a signed token": base64.b64encode(b'{"alg": ').decode()[:10],
    "a private key": "MIGHAgEAMBMGByqGSM49AgEG",
}
# This password is also altered while a broker runs. Kafka writes altered configurations into the log of the metadata, and does not
# encrypt passwords there.
KEPT_IN_METADATA = "the password of a key"
METADATA_FOLDERS = {"__cluster_metadata-0", "metadata"}
# In the folder of the suite's files: the secrets that were told to `remember`, in base64, one a line.
REMEMBERED = "secrets.txt"
METRICS_SECONDS_MAX = 60

# In all suites: the password of every user, that of every node, and the key by which brokers make passwords of delegation tokens.
PASSWORD, NODE_PASSWORD, TOKEN_KEY = (MARK + secrets.token_hex(8) for _ in range(3))
# Opens the keys of certificates.
KEY_PASSWORD = MARK_OF_KEYS + secrets.token_hex(8)


def forms(secret: bytes):
    """The secret as it is, and as programs write bytes: in base64, in hexadecimal digits, as a list of numbers."""
    # `grep` takes a line for each pattern.
    yield max(secret.split(b"\n"), key=len)
    for before in range(3):
        # The characters at both ends are left out: they also depend on the bytes beside the secret.
        yield base64.b64encode(bytes(before) + secret)[(before * 8 + 5) // 6:(before + len(secret)) * 8 // 6]
    yield secret.hex().encode()
    yield ", ".join(map(str, secret)).encode()


def talkative(home: Path):
    """Properties by which a broker of Ottla writes everything that it can tell. `home` is the broker's own folder."""
    return {"environment.OTTLA_LOG": "trace", "ottla.audit.log": str(home / "audit.json")}


def remember(home, secret: bytes):
    """Notes a secret without a mark, such as one that a broker has made. `home` is the folder of the suite's files."""
    with open(Path(home) / REMEMBERED, "a") as file:
        file.write(base64.b64encode(secret).decode() + "\n")


def shown(broker):
    """Asks each broker for all that it shows: its metrics, and the configurations of brokers and topics. Writes them into files beside its
    log, where `told` finds them. Gives the sensitive keys that have a value, and brokers of which too little is known."""
    for node in broker.brokers:
        if node.process.poll() is not None:
            continue
        try:
            if node.http:
                (node.home / "metrics.txt").write_bytes(metrics(node))
                if b" DEBUG " not in (node.home / "broker.log").read_bytes():
                    yield f"{node.home.name} does not log everything"
            _, topics = metadata(node)
            resources = [(BROKER, node.settings["node.id"]), *((TOPIC, topic) for topic in topics)]
            described = list(configs(node, resources))
        except (OSError, struct.error) as error:
            yield f"{node.home.name} does not show its metrics and configurations: {error}"
            continue
        (node.home / "configs.txt").write_text("".join(f"{resource} {key} {values}\n" for resource, key, _, values in described))
        yield from (f"{node.home.name} shows the value of {key}" for _, key, is_sensitive, values in described if is_sensitive and values)


def metrics(node):
    login = node.settings.get("ottla.http.login", "")
    headers = {"Authorization": f"Basic {base64.b64encode(login.encode()).decode()}"} if login else {}
    with urlopen(Request(f"http://{node.http}/metrics", headers=headers), timeout=METRICS_SECONDS_MAX) as answer:
        return answer.read()


def told(broker, home: Path):
    """Where a secret is in the files of the brokers and of their suite. The secret itself is not in the answer. `broker` may be None."""
    remembered = home / REMEMBERED
    wanted = {name: beginning.encode() for name, beginning in BEGINNINGS.items()}
    for number, secret in enumerate(remembered.read_text().split() if remembered.exists() else [], 1):
        wanted[f"secret {number} of {REMEMBERED}"] = base64.b64decode(secret)
    written = list(home.glob("*.log"))
    for node in broker.brokers if broker else []:
        written += [node.data, *(path for path in node.home.iterdir() if path.suffix in (".json", ".log", ".txt"))]
    found = {(name, path.relative_to(home)): place for (name, path), place in places(written, wanted).items()}
    return [f"{name} is in {path}, line {line}, byte {byte}" for (name, path), (line, byte) in found.items()
            if not (name == KEPT_IN_METADATA and METADATA_FOLDERS & set(path.parts))]


def places(paths, wanted):
    """The first line and byte of each secret in each file. `paths` are files and folders."""
    # Without a path, grep would search the working directory.
    if not paths:
        return {}
    names = {form: name for name, secret in wanted.items() for form in forms(secret)}
    command = ["grep", "--recursive", "--text", "--only-matching", "--with-filename", "--null", "--line-number", "--byte-offset",
               "--fixed-strings", "--file=-", "--", *paths]
    searched = subprocess.run(command, input=b"\n".join(names), capture_output=True, env=os.environ | {"LC_ALL": "C"})
    if searched.returncode > 1:
        raise RuntimeError(f"the search for secrets has failed: {searched.stderr.decode(errors='replace')[-300:]}")
    found = {}
    for one in searched.stdout.split(b"\n")[:-1]:
        path, _, place = one.partition(b"\0")
        line, byte, secret = place.split(b":", 2)
        found.setdefault((names[secret], Path(path.decode())), (int(line), int(byte)))
    return found
