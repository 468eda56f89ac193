"""The Helm chart, as the archive that `helm package` would make of `chart/`."""

import gzip
from pathlib import Path

from .image import tar
from .image_files import Entry
from .inputs import GZIP_LEVEL, SOURCES, Inputs
from .tools import ROOT, Failure


def build(inputs: Inputs) -> list[Path]:
    source = SOURCES / "chart"
    lines = (source / "Chart.yaml").read_text().splitlines()
    for line in (f"version: {inputs.version}", f'appVersion: "{inputs.version}"'):
        if line not in lines:
            raise Failure(f"packaging/chart/Chart.yaml is not of this release; it needs the line {line}")
    files: dict[str, Entry] = {
        f"ottla/{path.relative_to(source)}": path.read_bytes() for path in sorted(source.rglob("*")) if path.is_file()
    }
    files["ottla/LICENSE"] = (ROOT / "LICENSE").read_bytes()
    path = inputs.dist / f"ottla-{inputs.version}.tgz"
    path.write_bytes(gzip.compress(tar(files, inputs.epoch_seconds), GZIP_LEVEL, mtime=0))
    return [path]
