"""The files of the container image: Ottla, the scripts of `image/root`, and a few programs of this Debian or Ubuntu machine."""

import re
from dataclasses import dataclass
from pathlib import Path, PurePosixPath

from .binary import machine
from .inputs import SOURCES, Inputs
from .tools import ROOT, Failure, MissingTool, run, tool

APPUSER = 1000
# As in apache/kafka, these belong to appuser and to the group root, which OpenShift gives its arbitrary users.
WRITABLE = ("bitnami", "etc/confluent/docker", "etc/kafka", "home/appuser", "mnt/shared/config", "opt/kafka", "tmp/kafka-logs",
            "tmp/kraft-combined-logs", "var/lib/kafka")
# A new volume gets the owner of its mount point, so each one that `etc/kafka/docker/volumes` knows is here.
EMPTY_DIRECTORIES = ("bitnami/kafka/data", "dev", "etc/kafka/secrets", "home/appuser", "mnt/shared/config", "proc", "root", "sys",
                     "tmp/kafka-logs", "tmp/kraft-combined-logs", "usr/sbin", "var/lib/kafka/data")
# Each program has its name in the image, its name on this machine, and its package. Debian's busybox lacks `nc -z`.
PROGRAMS = (("bash", "bash", "bash"), ("busybox", "busybox", "busybox"), ("nc", "nc.openbsd", "netcat-openbsd"))
# Ottla loads this library only for Kerberos, so `ldd` does not list it.
KERBEROS_LIBRARY = "libgssapi_krb5.so.2"
# `kafka-tool` stands in for those of the first line. For the others it names the command that replaces them.
KAFKA_TOOLS = ("kafka-broker-api-versions", "kafka-cluster", "kafka-storage", "kafka-topics",
               "kafka-acls", "kafka-configs", "kafka-console-consumer", "kafka-console-producer", "kafka-consumer-groups",
               "kafka-dump-log", "kafka-get-offsets", "kafka-leader-election", "kafka-metadata-quorum",
               "kafka-reassign-partitions", "kafka-server-start")
# The machine's own bundle may have private CAs, which must not reach an image.
PUBLIC_CAS = Path("/usr/share/ca-certificates/mozilla")


@dataclass(frozen=True)
class Link:
    target: str


# A directory is None.
Entry = bytes | Link | None


def entries(inputs: Inputs) -> dict[str, Entry]:
    """Maps each path to its content, in an order in which directories come before their files."""
    files: dict[str, Entry] = dict.fromkeys(EMPTY_DIRECTORIES)
    files |= {f"usr/bin/{applet}": Link("busybox") for applet in run(tool("busybox", "busybox"), "--list").split()}
    files |= system_files(inputs.binary)
    files |= {"bin": Link("usr/bin"), "usr/bin/sh": Link("bash")}
    # Confluent's image has the tools in /usr/bin and without `.sh`, and Bitnami's has them below /opt/bitnami.
    files |= {f"opt/kafka/bin/{name}{suffix}": Link("kafka-tool") for name in KAFKA_TOOLS for suffix in ("", ".sh")}
    files |= {f"usr/bin/{name}": Link("../../opt/kafka/bin/kafka-tool") for name in KAFKA_TOOLS}
    files["opt/bitnami/kafka/bin"] = Link("../../kafka/bin")
    files |= {
        "usr/bin/ottla": inputs.binary.read_bytes(),
        "usr/share/doc/ottla/LICENSE": (ROOT / "LICENSE").read_bytes(),
        "usr/share/doc/ottla/THIRD-PARTY-LICENSES": inputs.third_party_licences.read_bytes(),
    }
    own = SOURCES / "image/root"
    files |= {str(path.relative_to(own)): path.read_bytes() for path in own.rglob("*") if path.is_file()}
    directories: dict[str, Entry] = {str(parent): None for name in files for parent in PurePosixPath(name).parents[:-1]}
    return dict(sorted((directories | files).items()))


def owner_and_mode(name: str, entry: Entry) -> tuple[int, int]:
    is_executable = not isinstance(entry, bytes) or entry.startswith((b"#!", b"\x7fELF"))
    mode = 0o755 if is_executable else 0o644
    if any(PurePosixPath(name).is_relative_to(directory) for directory in WRITABLE):
        return APPUSER, mode | 0o020
    return 0, 0o1777 if name == "tmp" else mode


def system_files(ottla: Path) -> dict[str, Entry]:
    """The programs with their libraries, and for each package its licence and the record by which scanners know its version."""
    if not PUBLIC_CAS.is_dir():
        raise MissingTool(f"{PUBLIC_CAS} is missing (Debian: ca-certificates)")
    programs = {f"usr/bin/{name}": Path(tool(command, package)) for name, command, package in PROGRAMS}
    libraries = {path.lstrip("/"): Path(path) for program in (ottla, *programs.values()) for path in libraries_of(program)}
    kerberos = next(path for path in libraries.values() if path.name == "libc.so.6").with_name(KERBEROS_LIBRARY)
    if not kerberos.exists():
        raise MissingTool(f"{kerberos} is missing (Debian: libgssapi-krb5-2)")
    libraries |= {path.lstrip("/"): Path(path) for path in (str(kerberos), *libraries_of(kerberos))}
    copied = programs | libraries
    files: dict[str, Entry] = {name: path.read_bytes() for name, path in copied.items()}
    files["etc/ssl/certs/ca-certificates.crt"] = b"".join(path.read_bytes() for path in sorted(PUBLIC_CAS.glob("*.crt")))
    for package in {"ca-certificates", *packages_of(list(copied.values()))}:
        name = package.partition(":")[0]
        files[f"usr/share/doc/{name}/copyright"] = Path(f"/usr/share/doc/{name}/copyright").read_bytes()
        files[f"var/lib/dpkg/status.d/{name}"] = run("dpkg-query", "--status", package).encode()
    for path in (*Path("/usr/share/common-licenses").iterdir(), Path("/etc/os-release")):
        files[str(path.relative_to("/"))] = path.read_bytes()
    return files


def libraries_of(program: Path) -> list[str]:
    """Prefers the libraries of packages to others that the loader knows, such as the libgcc of a newer compiler."""
    listing = run(tool("ldd", "libc-bin"), program, env={"LD_LIBRARY_PATH": f"/lib/{machine()}-linux-gnu", "LD_PRELOAD": ""})
    if "not found" in listing:
        raise Failure(f"{program} needs a library that this machine lacks:\n{listing}")
    return re.findall(r"(/\S+) \(0x", listing)


def packages_of(paths: list[Path]) -> set[str]:
    """The packages that have installed these files. A package may list a file with or without `/usr`, since /lib is a link."""
    names = {str(path.resolve()).removeprefix("/usr") for path in paths}
    listing = run(tool("dpkg-query", "dpkg"), "--search", *(f"*{name}" for name in sorted(names)))
    found = (line.partition(": ") for line in listing.splitlines())
    return {package for package, _, path in found if path.removeprefix("/usr") in names and " " not in package}
