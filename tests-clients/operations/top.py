"""The live view of `ottla top` on a real terminal: its keys, its size, and the terminal's state afterwards."""

import fcntl
import os
import re
import select
import signal
import struct
import subprocess
import termios

from confluent_kafka import Producer
from nodes import TIMEOUT_SECONDS, expect, expect_equal, run, wait_until

LEAVE = "\x1b[?7h\x1b[?25h\x1b[?1049l"
LINE = re.compile(r"\x1b\[(\d+);1H\x1b\[2K(?:\x1b\[\dm)?([^\x1b]*)\x1b\[0m")


class Terminal:
    """`ottla top` on a pseudo-terminal."""

    def __init__(self, cluster):
        self.master, self.slave = os.openpty()
        self.modes, self.output = termios.tcgetattr(self.slave), b""
        self.resize(120, 30)
        self.process = subprocess.Popen([cluster.binary, "top", "-i", "500ms", "-b", cluster.bootstrap()], env={},
                                        stdin=self.slave, stdout=self.slave, stderr=self.slave)
        cluster.defer(self.process.kill)

    def resize(self, columns, rows):
        fcntl.ioctl(self.master, termios.TIOCSWINSZ, struct.pack("HHHH", rows, columns, 0, 0))

    def read(self):
        while select.select([self.master], [], [], 0)[0]:
            self.output += os.read(self.master, 65536)
        return self.output.decode(errors="replace")

    def wait_for(self, holds, what):
        """Waits until the lines of the newest frame meet a condition."""
        def shown():
            lines = [text for _, text in LINE.findall("\x1b[1;1H" + self.read().rpartition("\x1b[1;1H")[2])]
            return lines and lines[-1].startswith("a all") and holds(lines)

        wait_until(shown, what)

    def expect_restored(self):
        wait_until(lambda: self.read().endswith(LEAVE), "top has left the alternate screen")
        expect_equal(self.process.wait(TIMEOUT_SECONDS), 0, "the exit code")
        expect_equal(termios.tcgetattr(self.slave), self.modes, "the terminal's modes")
        os.close(self.master)
        os.close(self.slave)


def the_live_view_follows_keys_and_size_and_restores_the_terminal(cluster):
    cluster.voters = [1]
    cluster.start_all()
    cluster.create_topic("letters", [[1]])
    odd = Producer(cluster.client_config() | {"client.id": "odd\x1b]0;title\x07"})

    def shows_busy_topic(lines):
        """A topic is busy for only 10 s after a record."""
        odd.produce("letters", "x")
        expect_equal(odd.flush(TIMEOUT_SECONDS), 0, "the records that were not acknowledged")
        return len(lines) == 30 and "letters" in "".join(lines)

    terminal = Terminal(cluster)
    terminal.wait_for(shows_busy_topic, "the busy topic is shown")
    os.write(terminal.master, b"c")
    terminal.wait_for(lambda lines: "TOPIC" not in "".join(lines) and "odd\\u{1b}]0;" in "".join(lines), "only clients are shown")
    terminal.resize(30, 6)
    terminal.wait_for(lambda lines: len(lines) == 6 and max(map(len, lines)) == 30, "the view fits the smaller terminal")
    os.write(terminal.master, b"q")
    terminal.expect_restored()
    expect(b"\x07" not in terminal.output, "a client id has reached the terminal as it is")

    for end in (lambda it: os.write(it.master, b"\x03"), lambda it: it.process.send_signal(signal.SIGTERM)):
        terminal = Terminal(cluster)
        terminal.wait_for(bool, "the view is shown")
        end(terminal)
        terminal.expect_restored()

    terminal = Terminal(cluster)
    terminal.wait_for(bool, "the view is shown")
    cluster.kill(1)
    terminal.wait_for(lambda lines: lines[1].startswith("warning:"), "the view says that the cluster is gone")
    os.write(terminal.master, b"q")
    terminal.expect_restored()


if __name__ == "__main__":
    run(the_live_view_follows_keys_and_size_and_restores_the_terminal)
