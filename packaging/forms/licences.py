"""Collects the licences and notices of all that is in the binary: crates, their C sources, and the console's scripts."""

import json
import os
import re
from collections.abc import Iterator
from pathlib import Path

from .tools import ROOT, Failure, cargo, run

LICENCE_FILE = re.compile(r"(?!.*\.(rs|py|js|toml)$)((un)?licen[cs]e|copying|copyright|notice).*|.*\.licen[cs]e(\.txt)?",
                          re.IGNORECASE)
NOT_LINKED = {"benches", "examples", "node_modules", "tests"}
# Each of these crates is published without its licence file, which another crate of the same repository has.
LICENCE_IS_IN = {"mimalloc": "libmimalloc-sys"}
RULE = "=" * 80
INTRODUCTION = """\
Ottla is under the Apache License 2.0. Its binary contains the works that are listed here, each followed by its licence
and its notices. Where a work offers a choice of licences, Ottla uses it under a permissive one.

The binary also contains the Rust standard library, copyright The Rust Project Developers, under the Apache License 2.0.
"""


def text() -> str:
    # Many works have the same text, which is printed once.
    works_by_text: dict[str, list[str]] = {}
    crates = linked_crates()
    directories = {name.split()[0]: directory for name, _, directory in crates}
    for name, licence, directory in crates:
        if sibling := LICENCE_IS_IN.get(name.split()[0]):
            directory = directories[sibling]
        is_ours = directory.is_relative_to(ROOT / "crates")
        files = list(licence_files(directory))
        if not files and not is_ours:
            raise Failure(f"the crate {name} has no licence file in {directory}, so it cannot be shipped")
        for file in files:
            content = file.read_text(encoding="utf-8", errors="replace").strip("\n")
            # Zstandard offers the GPL beside its BSD licence. `cargo xtask licences` refuses a crate without a choice.
            if not content.lstrip().startswith("GNU "):
                work = file.relative_to(ROOT) if is_ours else f"{name} ({licence}): {file.relative_to(directory)}"
                works_by_text.setdefault(content, []).append(str(work))
    sections = ["\n".join([RULE, *works, RULE, "", content, ""]) for content, works in works_by_text.items()]
    return "\n".join([INTRODUCTION, *sections])


def linked_crates() -> list[tuple[str, str, Path]]:
    """The name with version, the licence and the directory of each crate. Macros and build scripts are not linked."""
    tree = run(cargo(), "tree", "--locked", "--package", "ottla", "--edges", "normal,no-proc-macro", "--prefix", "none")
    linked = {" ".join(line.split()[:2]) for line in tree.splitlines()}
    metadata = json.loads(run(cargo(), "metadata", "--locked", "--format-version", "1", "--filter-platform", "host-tuple"))
    crates = [(f"{crate['name']} v{crate['version']}", crate["license"], Path(crate["manifest_path"]).parent)
              for crate in metadata["packages"]]
    return sorted(crate for crate in crates if crate[0] in linked)


def licence_files(directory: Path) -> Iterator[Path]:
    for parent, directories, names in os.walk(directory):
        directories[:] = sorted(set(directories) - NOT_LINKED)
        yield from (Path(parent, name) for name in sorted(names) if LICENCE_FILE.fullmatch(name))
