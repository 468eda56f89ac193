"""Checks the types of the console and the examples with tsc, and runs oxlint on the JavaScript that `.oxlintrc.json` does not exclude."""

import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
sys.path.insert(0, str(ROOT / "tests-clients"))

from harness.cache import Cache

if __name__ == "__main__":
    cache = Cache(ROOT / "target/cache")
    cache.with_node()  # The examples need the types of KafkaJS.
    tools = cache.with_console_tools() / ".bin"
    commands = [[tools / "tsc", "-p", project] for project in ("crates/console", "examples")]
    commands.append([tools / "oxlint", "--deny-warnings", "--format", "unix"])
    codes = [subprocess.run(command, cwd=ROOT, check=False).returncode for command in commands]
    sys.exit(any(codes))
