"""Profile-guided optimisation: builds the portable binary with counters, trains it, and builds it again by those counts."""

import os
import re
import shutil
import sys
from pathlib import Path

from .binary import build_portable
from .tools import ROOT, TARGET, Failure, from_conda_forge, run, tool

PROFILES = TARGET / "pgo"


def build(processor: str) -> Path:
    """The processor must be this machine's, on which the training runs."""
    # A missing tool must show before the first build, not after it.
    profdata = llvm_profdata()
    tool("openssl", "openssl")

    shutil.rmtree(PROFILES, ignore_errors=True)
    counts, merged = PROFILES / "counts", PROFILES / "ottla.profdata"
    train(build_portable(processor, with_flag(f"-Cprofile-generate={counts}")), counts)

    # A sparse profile omits the functions that have never run, which the compiler would otherwise optimise for size.
    run(profdata, "merge", "--sparse", "--output", merged, *sorted(counts.glob("*.profraw")))
    shutil.rmtree(counts)
    return build_portable(processor, with_flag(f"-Cprofile-use={merged}"))


def train(instrumented: Path, counts: Path) -> None:
    run(sys.executable, ROOT / "bench/training.py", instrumented, counts, shown=True)


def with_flag(flag: str) -> dict[str, str]:
    """The variable that gives the flag to all crates. It takes precedence over RUSTFLAGS, so it includes those."""
    encoded = os.environ.get("CARGO_ENCODED_RUSTFLAGS")
    given = encoded.split("\x1f") if encoded else os.environ.get("RUSTFLAGS", "").split()
    return {"CARGO_ENCODED_RUSTFLAGS": "\x1f".join([*given, flag])}


def llvm_profdata() -> Path:
    """The format of the counts changes with LLVM, so the program must be of the compiler's version."""
    rustc = tool("rustc", "none is new enough; use rustup")
    of_rustup = Path(run(rustc, "--print", "target-libdir").strip()).parent / "bin/llvm-profdata"
    if of_rustup.exists():
        return of_rustup

    version = re.search(r"^LLVM version: ([\d.]+)", run(rustc, "--version", "--verbose"), re.MULTILINE)
    if version is None:
        raise Failure("rustc names no version of LLVM; run `rustup component add llvm-tools`, or give --no-pgo")
    return from_conda_forge("llvm-tools", f"llvm-tools={version[1]}") / "bin/llvm-profdata"
