"""The Python wheel: the binary as the script `ottla`, and the package of `packaging/wheel` with its pytest fixtures."""

import base64
import hashlib
import stat
import time
import zipfile
from pathlib import Path

from .inputs import GZIP_LEVEL, SOURCES, SUMMARY, Inputs
from .tools import ROOT

METADATA = """\
Metadata-Version: 2.1
Name: ottla
Version: {version}
Summary: {summary}
License: Apache-2.0
Classifier: Framework :: Pytest
Classifier: Operating System :: POSIX :: Linux
Requires-Python: >=3.14
"""


def build(inputs: Inputs) -> list[Path]:
    # Python writes Cargo's version 1.0.0-rc.1 as 1.0.0rc1.
    release, _, prerelease = inputs.version.partition("-")
    version = release + prerelease.replace("alpha", "a").replace("beta", "b").replace(".", "")
    tag = f"py3-none-manylinux_{inputs.glibc[0]}_{inputs.glibc[1]}_{inputs.machine}"
    script, info = f"ottla-{version}.data/scripts/ottla", f"ottla-{version}.dist-info"
    files = {
        **{f"ottla/{path.name}": path.read_bytes() for path in sorted((SOURCES / "wheel/ottla").glob("*.py"))},
        "ottla/py.typed": b"",
        script: inputs.binary.read_bytes(),
        f"{info}/licenses/LICENSE": (ROOT / "LICENSE").read_bytes(),
        f"{info}/licenses/THIRD-PARTY-LICENSES": inputs.third_party_licences.read_bytes(),
        f"{info}/entry_points.txt": b"[pytest11]\nottla = ottla.pytest_plugin\n",
        f"{info}/METADATA": METADATA.format(version=version, summary=SUMMARY).encode(),
        f"{info}/WHEEL": f"Wheel-Version: 1.0\nGenerator: ottla\nRoot-Is-Purelib: false\nTag: {tag}\n".encode(),
    }
    record = [f"{name},sha256={digest(content)},{len(content)}\n" for name, content in files.items()]
    files[f"{info}/RECORD"] = "".join([*record, f"{info}/RECORD,,\n"]).encode()
    path = inputs.dist / f"ottla-{version}-{tag}.whl"
    with zipfile.ZipFile(path, "w") as archive:
        for name, content in files.items():
            member = zipfile.ZipInfo(name, time.gmtime(inputs.epoch_seconds)[:6])
            member.external_attr = (stat.S_IFREG | (0o755 if name == script else 0o644)) << 16
            archive.writestr(member, content, zipfile.ZIP_DEFLATED, GZIP_LEVEL)
    return [path]


def digest(content: bytes) -> str:
    return base64.urlsafe_b64encode(hashlib.sha256(content).digest()).rstrip(b"=").decode()
