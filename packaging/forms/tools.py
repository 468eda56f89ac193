"""Finds and runs the programs that packaging needs."""

import fcntl
import os
import shlex
import shutil
import subprocess
from collections.abc import Mapping
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
TARGET = ROOT / os.environ.get("CARGO_TARGET_DIR", "target")
CACHE = TARGET / "cache"


class Failure(Exception):
    """A package cannot be built. The text gives the cause and the remedy."""


class MissingTool(Failure):
    """The machine lacks a program that only its owner can install."""


def tool(name: str, package: str) -> str:
    """Returns the path of a program. `package` is the Debian package that has it."""
    path = shutil.which(name) or shutil.which(name, path="/usr/sbin:/sbin")
    if path is None:
        raise MissingTool(f"`{name}` is not installed (Debian: {package})")
    return path


def run(*command: str | Path, cwd: Path = ROOT, env: Mapping[str, str] | None = None, shown: bool = False) -> str:
    """Runs a command with the additional variables `env`, and returns its output unless that is `shown`."""
    words = [str(word) for word in command]
    try:
        done = subprocess.run(words, cwd=cwd, env={**os.environ, **(env or {})}, stdin=subprocess.DEVNULL,
                              capture_output=not shown, text=True, errors="replace", check=False)
    except OSError as error:
        raise Failure(f"{words[0]} cannot be run: {error.strerror}") from error
    if done.returncode != 0:
        output = "" if shown else f"\n{done.stdout[-2000:]}{done.stderr[-4000:]}".rstrip()
        raise Failure(f"{shlex.join(words)} has failed with exit code {done.returncode}{output}")
    return done.stdout or ""


def from_conda_forge(name: str, *packages: str, subdir: str | None = None) -> Path:
    """Installs packages, given as `NAME=VERSION`, once into `target/cache/NAME`, and returns that directory.

    `subdir` is conda's name of their platform, by default that of this machine.
    """
    prefix, stamp, wanted = CACHE / name, CACHE / f"{name}.stamp", " ".join(packages)
    CACHE.mkdir(parents=True, exist_ok=True)
    with open(CACHE / f"{name}.lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not (prefix.is_dir() and stamp.exists() and stamp.read_text() == wanted):
            installer = shutil.which("micromamba") or shutil.which("mamba") or shutil.which("conda")
            if installer is None:
                raise MissingTool(f"`micromamba` or `conda` is needed to install {wanted} from conda-forge")
            shutil.rmtree(prefix, ignore_errors=True)
            run(installer, "create", "--yes", "--quiet", "--prefix", prefix, "--override-channels",
                "--channel", "conda-forge", *packages, env={"CONDA_SUBDIR": subdir} if subdir else None)
            stamp.write_text(wanted)
    return prefix


def cargo() -> str:
    # Under `cargo xtask`, the variable names the cargo of the pinned toolchain.
    return os.environ.get("CARGO") or tool("cargo", "none is new enough; use rustup")
