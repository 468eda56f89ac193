"""The container image, as one archive that is both an OCI image layout and the format of `docker save`."""

import gzip
import hashlib
import io
import json
import re
import tarfile
from datetime import UTC, datetime
from pathlib import Path

from . import image_files
from .image_files import Entry, Link
from .inputs import GZIP_LEVEL, SOURCES, SUMMARY, Inputs
from .tools import Failure

MEDIA_TYPE = "application/vnd.oci.image"
HEALTHCHECK_TIMES = {"interval": "Interval", "timeout": "Timeout", "start-period": "StartPeriod"}


def build(inputs: Inputs) -> list[Path]:
    name = f"ottla:{inputs.version}"
    compose = (SOURCES / "image/compose.yaml").read_text()
    if f"image: {name}\n" not in compose:
        raise Failure(f"packaging/image/compose.yaml does not use the image {name}; change its version")

    blobs: dict[str, Entry] = {}

    def add_blob(kind: str, content: bytes) -> tuple[str, dict[str, object]]:
        digest = hashlib.sha256(content).hexdigest()
        blobs[f"blobs/sha256/{digest}"] = content
        return f"blobs/sha256/{digest}", {"mediaType": f"{MEDIA_TYPE}.{kind}", "digest": f"sha256:{digest}", "size": len(content)}

    files = tar(image_files.entries(inputs), inputs.epoch_seconds)
    layer_path, layer = add_blob("layer.v1.tar+gzip", gzip.compress(files, GZIP_LEVEL, mtime=0))
    config_path, config = add_blob("config.v1+json", encoded(configuration(inputs, files)))
    _, manifest = add_blob("manifest.v1+json", encoded(
        {"schemaVersion": 2, "mediaType": f"{MEDIA_TYPE}.manifest.v1+json", "config": config, "layers": [layer]}))
    # These are the annotations that `docker save` writes.
    names = {"io.containerd.image.name": f"docker.io/library/{name}", "org.opencontainers.image.ref.name": inputs.version}
    index = {"schemaVersion": 2, "mediaType": f"{MEDIA_TYPE}.index.v1+json", "manifests": [manifest | {"annotations": names}]}

    path = inputs.dist / f"ottla-{inputs.version}-{inputs.architecture}.oci.tar"
    path.write_bytes(tar({
        "oci-layout": encoded({"imageLayoutVersion": "1.0.0"}),
        "index.json": encoded(index),
        "manifest.json": encoded([{"Config": config_path, "RepoTags": [name], "Layers": [layer_path]}]),
        "blobs": None,
        "blobs/sha256": None,
        **blobs,
    }, inputs.epoch_seconds))
    compose_path = inputs.dist / "compose.yaml"
    compose_path.write_text(compose)
    return [path, compose_path]


def configuration(inputs: Inputs, layer: bytes) -> dict[str, object]:
    created = datetime.fromtimestamp(inputs.epoch_seconds, UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
    labels = {"title": "Ottla", "description": SUMMARY, "version": inputs.version}
    return {
        "created": created,
        "architecture": inputs.architecture,
        "os": "linux",
        "config": settings() | {"Labels": {f"org.opencontainers.image.{key}": value for key, value in labels.items()}},
        "rootfs": {"type": "layers", "diff_ids": [f"sha256:{hashlib.sha256(layer).hexdigest()}"]},
        "history": [{"created": created, "created_by": "cargo xtask package"}],
    }


def settings() -> dict[str, object]:
    """Translates the last stage of the Containerfile, so that both ways to build the image give the same settings."""
    stage = (SOURCES / "image/Containerfile").read_text().rpartition("\nFROM scratch\n")[2]
    found: dict[str, object] = {}
    for line in stage.splitlines():
        match line.split(" ", 1):
            case ["#", _] | ["COPY", "--from=build /rootfs /"]:
                pass
            case ["CMD", words]:
                found["Cmd"] = json.loads(words)
            case ["ENV", variables] if "Env" not in found:
                found["Env"] = variables.split()
            case ["EXPOSE", ports] if "ExposedPorts" not in found:
                found["ExposedPorts"] = {f"{port}/tcp": {} for port in ports.split()}
            case ["HEALTHCHECK", text]:
                found["Healthcheck"] = healthcheck(text)
            case ["USER", user]:
                found["User"] = user
            case ["VOLUME", paths] if "Volumes" not in found:
                found["Volumes"] = {path: {} for path in json.loads(paths)}
            case ["WORKDIR", directory]:
                found["WorkingDir"] = directory
            case _:
                raise Failure(f"packaging/forms/image.py cannot translate this line of the Containerfile: {line}")
    return found


def healthcheck(text: str) -> dict[str, object]:
    """Docker's extension of the configuration, with times in nanoseconds. Engines that do not know it ignore it."""
    options, _, command = text.partition(" CMD ")
    check: dict[str, object] = {"Test": ["CMD", *json.loads(command)]}
    for name, number in re.findall(r"--([a-z-]+)=(\d+)", options):
        check |= {"Retries": int(number)} if name == "retries" else {HEALTHCHECK_TIMES[name]: int(number) * 10**9}
    return check


def tar(entries: dict[str, Entry], epoch_seconds: int) -> bytes:
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w") as archive:
        for name, entry in entries.items():
            member = tarfile.TarInfo(name)
            member.mtime = epoch_seconds
            member.uid, member.mode = image_files.owner_and_mode(name, entry)
            if isinstance(entry, Link):
                member.type, member.linkname = tarfile.SYMTYPE, entry.target
            elif entry is None:
                member.type = tarfile.DIRTYPE
            else:
                member.size = len(entry)
            archive.addfile(member, io.BytesIO(entry) if isinstance(entry, bytes) else None)
    return buffer.getvalue()


def encoded(document: object) -> bytes:
    return json.dumps(document, separators=(",", ":")).encode()
