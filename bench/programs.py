"""Builds the measured binary, and knows where cargo puts it."""

import os
import subprocess
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
RELEASE = Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target")) / "release"


def build():
    subprocess.run(["cargo", "build", "--quiet", "--release", "--package=ottla"], cwd=ROOT, check=True)
