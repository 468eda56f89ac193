#!/usr/bin/env python3
"""Builds Ottla's packages from one binary, and lists their checksums in SHA256SUMS.

The exit code is 1 if a package cannot be built, 2 for wrong arguments, and 3 if a tool is missing.
"""

import argparse
import hashlib
import os
import sys
import tempfile
import tomllib
from collections.abc import Callable
from pathlib import Path

from forms import binary, chart, deb, image, licences, pgo, tarball, wheel
from forms.inputs import Inputs
from forms.tools import ROOT, TARGET, Failure, MissingTool, run

FORMS: dict[str, Callable[[Inputs], list[Path]]] = {
    "tarball": tarball.build,
    "deb": deb.build,
    "wheel": wheel.build,
    "image": image.build,
    "chart": chart.build,
}
# A zip file cannot hold a time before 1980.
EPOCH_SECONDS_MIN = 315_532_800


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="cargo xtask package", description=__doc__)
    parser.add_argument("--binary", type=Path, metavar="PATH",
                        help="wrap this build of the checkout, instead of building the portable release binary")
    parser.add_argument("--no-pgo", action="store_true", help="build once, without profile-guided optimisation")
    parser.add_argument("--only", metavar="FORM,..", type=lambda text: text.split(","), default=list(FORMS),
                        help=f"build only some of these forms: {', '.join(FORMS)}")
    parser.add_argument("--output", type=Path, metavar="DIR", default=TARGET / "dist",
                        help="write the packages into this directory instead of target/dist")
    given = parser.parse_args()
    for form in given.only:
        if form not in FORMS:
            parser.error(f"there is no form {form!r}; the forms are {', '.join(FORMS)}")
    return given


def epoch_seconds() -> int:
    """The time stamp of packaged files: SOURCE_DATE_EPOCH, or else the time of the last commit."""
    text = os.environ.get("SOURCE_DATE_EPOCH")
    if text is None:
        try:
            text = run("git", "log", "-1", "--format=%ct").strip()
        except Failure:  # The source has come as an archive.
            text = str(int((ROOT / "Cargo.lock").stat().st_mtime))
    if not text.isdecimal():
        raise Failure(f"SOURCE_DATE_EPOCH is {text!r}; set it to seconds since 1970")
    return max(int(text), EPOCH_SECONDS_MIN)


def write_checksums(dist: Path, written: list[Path]) -> None:
    """Lists the new packages, and those of earlier runs that are still there."""
    listing = dist / "SHA256SUMS"
    earlier = [line.partition("  ")[2] for line in listing.read_text().splitlines()] if listing.exists() else []
    lines = []
    for name in sorted({*earlier, *(path.name for path in written)}):
        if (dist / name).is_file():
            with open(dist / name, "rb") as file:
                lines.append(f"{hashlib.file_digest(file, 'sha256').hexdigest()}  {name}\n")
    listing.write_text("".join(lines))


def package(forms: list[str], given_binary: Path | None, with_pgo: bool, dist: Path, work: Path) -> None:
    version = tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]["package"]["version"]
    epoch = epoch_seconds()
    build = pgo.build if with_pgo else binary.build_portable
    stripped = binary.stripped(given_binary or build(binary.machine()), work / "ottla", version)
    glibc = binary.oldest_glibc(stripped)
    print(f"Ottla {version} has {stripped.stat().st_size / 1e6:.1f} MB, and needs glibc {glibc[0]}.{glibc[1]}.")
    notices = work / "THIRD-PARTY-LICENSES"
    notices.write_text(licences.text(), encoding="utf-8")
    dist.mkdir(parents=True, exist_ok=True)
    for form in dict.fromkeys(forms):
        (work / form).mkdir()
        written = FORMS[form](Inputs(stripped, version, binary.machine(), glibc, notices, epoch, dist, work / form))
        write_checksums(dist, written)
        for path in written:
            print(f"{path.stat().st_size / 1e6:6.1f} MB  {path}", flush=True)


def main() -> int:
    given = arguments()
    # The modes of packaged files must not depend on who builds them.
    os.umask(0o022)
    try:
        with tempfile.TemporaryDirectory(prefix="ottla-package-") as work:
            package(given.only, given.binary and given.binary.resolve(), not given.no_pgo, given.output.resolve(), Path(work))
    except (Failure, OSError) as failure:
        print(f"cargo xtask package: {failure}", file=sys.stderr)
        return 3 if isinstance(failure, MissingTool) else 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
