"""Builds the measured programs, and knows where cargo puts them."""

import os
import subprocess
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
RELEASE = Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target")) / "release"


def build(*packages):
    """Builds packages in release mode, by one command, or their common crates would be built twice."""
    subprocess.run(["cargo", "build", "--quiet", "--release", *(f"--package={package}" for package in packages)], cwd=ROOT, check=True)
