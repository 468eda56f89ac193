"""Installs Ottla by `cargo install --locked`, from the checkout and from a git URL of its last commit.

To save time, nothing is optimised, and both installations share the compiled third-party crates.
"""

import shutil
import tomllib

import checks
from installed import ROOT, WORK, dev, output, serves_a_client

CACHE = ROOT / "target/cache/cargo-install"


def installs(name, *source):
    overridden = tomllib.loads((ROOT / "Cargo.toml").read_text())["profile"]["dev"]["package"]
    profile = ["debug=false", "incremental=false", *(f'package."{crate}".opt-level=0' for crate in overridden)]
    # Cargo runs in the checkout, so that rustup chooses the pinned toolchain.
    output("cargo", "install", "--locked", *source, "--root", WORK / name, "--target-dir", CACHE / "target", "--debug",
           *(f"--config=profile.dev.{setting}" for setting in profile), cwd=ROOT)
    assert [path.name for path in (WORK / name / "bin").iterdir()] == ["ottla"]
    with dev(WORK / name / "bin/ottla") as ready:
        serves_a_client(ready["bootstrap_servers"])


def an_installation_from_a_path_serves_a_client():
    installs("from-path", "--path", "crates/ottla")


def an_installation_from_a_git_url_serves_a_client():
    # Cargo keeps a copy for each URL, so the clone has the same place in every run.
    clone = CACHE / "ottla.git"
    shutil.rmtree(clone, ignore_errors=True)
    output("git", "clone", "--quiet", "--bare", ROOT, clone)
    installs("from-git", "--git", clone.as_uri(), "--rev", output("git", "rev-parse", "HEAD", cwd=ROOT).strip(), "ottla")


checks.CHECK_SECONDS_MAX = 1800
checks.run([(check.__name__, check) for check in (
    an_installation_from_a_path_serves_a_client,
    an_installation_from_a_git_url_serves_a_client,
)])
