"""Checks the JSDoc types of the console with tsc, and runs oxlint on the JavaScript that `.oxlintrc.json` does not exclude."""

import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
sys.path.insert(0, str(ROOT / "tests-clients"))

from harness.cache import Cache

if __name__ == "__main__":
    tools = Cache(ROOT / "target/cache").with_console_tools() / ".bin"
    commands = [[tools / "tsc", "-p", "crates/console"], [tools / "oxlint", "--deny-warnings", "--format", "unix"]]
    codes = [subprocess.run(command, cwd=ROOT, check=False).returncode for command in commands]
    sys.exit(any(codes))
