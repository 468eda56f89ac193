"""Follows the numbered steps of a guide to the cluster link word for word. Only host names and the directory of the link's files differ.

Each line of a block `sh` is run in a terminal, and must succeed. A step without commands is one that the scenario must do itself.
"""

import os
import pty
import re
import shlex
import subprocess
import textwrap
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from guides import Section
from nodes import Cluster, Failed, expect

DIRECTORY = "/etc/ottla/links"
# The guides wait for hours, which no test needs.
COMMAND_SECONDS_MAX = 240


@dataclass
class Step:
    text: str

    def blocks(self, kind: str) -> list[str]:
        return [textwrap.dedent(block) for block in re.findall(rf"^ *```{kind}\n(.*?)^ *```", self.text, re.MULTILINE | re.DOTALL)]

    def has(self, words: str) -> bool:
        return words in " ".join(self.text.split())


class Guide:
    def __init__(self, page: str, cluster: Cluster, addresses: dict[str, str]) -> None:
        """`addresses` has the real address of each one that the page names."""
        self.page, self.cluster, self.addresses = page, cluster, addresses

    def follow(self, heading: str, actions: dict[str, Callable[[Step], object]] | None = None, last_step: int | None = None) -> None:
        """Does the steps of a section. Each action is done in the step that has its words, before that step's commands."""
        section, left = Section(self.page, heading), dict(actions or {})
        steps = [Step(text) for text in re.findall(r"^\d+\. (.*?)(?=^\S|\Z)", section.text, re.MULTILINE | re.DOTALL)]
        expect(steps, f"{section.name} has no numbered steps")

        for number, step in enumerate(steps[:last_step], 1):
            own = [left.pop(words) for words in list(left) if step.has(words)]
            commands = [line for block in step.blocks("sh") for line in block.splitlines()]
            expect(own or commands, f"the test does nothing for step {number} of {section.name}")
            for action in own:
                action(step)
            for command in commands:
                self.run(command)
        expect(not left, f"{section.name} has no step with the words {list(left)}")

    def run(self, command: str) -> str:
        """Runs a command as an operator who confirms what it asks, and returns its output."""
        program, *arguments = shlex.split(self.localized(command))
        expect(program == "ottla", f"docs/{self.page} runs {program}")
        keyboard, terminal = pty.openpty()
        began = time.monotonic()
        try:
            os.write(keyboard, b"y\n")
            done = subprocess.run([self.cluster.binary, *arguments], env=self.cluster.environment, stdin=terminal, stdout=subprocess.PIPE,
                                  stderr=subprocess.STDOUT, timeout=COMMAND_SECONDS_MAX, check=False)
        except subprocess.TimeoutExpired as timeout:
            raise Failed(f"`{command}` has not ended in {COMMAND_SECONDS_MAX} s: {(timeout.output or b'').decode()[-600:]}") from None
        finally:
            os.close(keyboard)
            os.close(terminal)

        output = done.stdout.decode()
        print(textwrap.indent(f"$ {command} ({time.monotonic() - began:.1f} s)\n{output}", "# "), end="", flush=True)
        expect(done.returncode == 0, f"`{command}` has exited with {done.returncode}: {output[-600:]}")
        return output

    def localized(self, text: str) -> str:
        for name, address in self.addresses.items():
            text = text.replace(name, address)
        return text

    def configure_brokers(self, step: Step, cluster: Cluster) -> None:
        """Gives the cluster's nodes the keys of the step."""
        [block] = step.blocks("properties")
        directory_of(cluster).mkdir()
        cluster.keys |= dict(line.split("=", 1) for line in block.replace(DIRECTORY, str(directory_of(cluster))).splitlines())

    def write_file(self, step: Step, cluster: Cluster) -> None:
        """Writes the file that the step names and shows."""
        [block], [name] = step.blocks("properties"), re.findall(r"`(\w+\.properties)`", step.text)
        (directory_of(cluster) / name).write_text(self.localized(block))


def directory_of(cluster: Cluster) -> Path:
    return cluster.home / "links"
