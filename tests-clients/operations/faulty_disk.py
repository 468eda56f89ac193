"""A disk for one node that can be made stuck, slow or full, by any user and without touching a real file system.

The node is started through this file, which installs a seccomp filter and then becomes the node. The filter hands the node's
writes and syncs of files to the test, which lets them go on, delays them, or fails them. A preloaded library could not do
that, since Ottla makes these system calls without the C library.
"""

import ctypes
import errno
import fcntl
import os
import platform
import select
import socket
import struct
import sys
import threading
import time

# The numbers of seccomp, pwritev, fsync and fdatasync.
SYSTEM_CALLS = {"x86_64": (317, 296, 74, 75), "aarch64": (277, 70, 82, 83)}
PR_SET_NO_NEW_PRIVS, SECCOMP_SET_MODE_FILTER, SECCOMP_FILTER_FLAG_NEW_LISTENER = 38, 1, 8
BPF_LOAD, BPF_JUMP_IF_EQUAL, BPF_RETURN = 0x20, 0x15, 0x06
SECCOMP_RET_ALLOW, SECCOMP_RET_USER_NOTIF, SECCOMP_USER_NOTIF_FLAG_CONTINUE = 0x7FFF0000, 0x7FC00000, 1
SECCOMP_IOCTL_NOTIF_RECV, SECCOMP_IOCTL_NOTIF_SEND = 0xC0502100, 0xC0182101
NOTIFICATION_BYTES = 80


class FaultyDisk:
    """Must be made before the node starts. A change of `is_stuck`, `is_full` or `sync_seconds` takes effect at once."""

    def __init__(self, node):
        self.is_stuck, self.is_full, self.sync_seconds = False, False, 0
        self._socket = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        self._socket.bind(f"\0ottla-test-disk-{node.host}")
        launcher = node.home / "with-faulty-disk"
        launcher.write_text(f'#!/bin/sh\nexec "{sys.executable}" "{os.path.abspath(__file__)}" {node.host} "{node.binary}" "$@"\n')
        launcher.chmod(0o755)
        node.binary, node.cluster.may_set_aside = launcher, True
        threading.Thread(target=self._serve, daemon=True).start()

    def repair(self):
        self.is_stuck, self.is_full, self.sync_seconds = False, False, 0

    def _serve(self):
        """Answers the calls of the node until its process has ended."""
        with self._socket:
            listener = socket.recv_fds(self._socket, 1, 1)[1][0]
        pwritev, held, poll = SYSTEM_CALLS[platform.machine()][1], [], select.poll()
        poll.register(listener, select.POLLIN)
        while not (events := dict(poll.poll(10 if held else 1000)).get(listener, 0)) & select.POLLHUP:
            if events and (notification := ioctl(listener, SECCOMP_IOCTL_NOTIF_RECV, bytearray(NOTIFICATION_BYTES))):
                call, _, _, number = struct.unpack_from("QIIi", notification)
                held.append((time.monotonic() + (0 if number == pwritev else self.sync_seconds), call, number))
            for due, call, number in [] if self.is_stuck else [entry for entry in held if entry[0] <= time.monotonic()]:
                held.remove((due, call, number))
                error, flags = (-errno.ENOSPC, 0) if self.is_full and number == pwritev else (0, SECCOMP_USER_NOTIF_FLAG_CONTINUE)
                ioctl(listener, SECCOMP_IOCTL_NOTIF_SEND, bytearray(struct.pack("QqiI", call, 0, error, flags)))
        os.close(listener)


def ioctl(listener, request, argument):
    """Returns the argument as the kernel has left it, or None if a signal has interrupted the node's call."""
    try:
        fcntl.ioctl(listener, request, argument)
    except FileNotFoundError:
        return None
    return argument


def launch(host, command):
    """Installs the filter in this process, sends its listener to the test, and runs the command."""
    seccomp, *calls = SYSTEM_CALLS[platform.machine()]
    program = [(BPF_LOAD, 0, 0, 0)]
    program += [(BPF_JUMP_IF_EQUAL, len(calls) - index, 0, call) for index, call in enumerate(calls)]
    program += [(BPF_RETURN, 0, 0, SECCOMP_RET_ALLOW), (BPF_RETURN, 0, 0, SECCOMP_RET_USER_NOTIF)]
    code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *instruction) for instruction in program))
    libc, long = ctypes.CDLL(None, use_errno=True), ctypes.c_long
    libc.prctl(PR_SET_NO_NEW_PRIVS, long(1), long(0), long(0), long(0))
    header = struct.pack("HP", len(program), ctypes.addressof(code))
    listener = libc.syscall(long(seccomp), long(SECCOMP_SET_MODE_FILTER), long(SECCOMP_FILTER_FLAG_NEW_LISTENER), header)
    if listener < 0:
        sys.exit(f"this kernel does not let a test intercept system calls (seccomp, Linux 5.5): {os.strerror(ctypes.get_errno())}")
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as sender:
        sender.connect(f"\0ottla-test-disk-{host}")
        socket.send_fds(sender, [b"."], [listener])
    os.execv(command[0], command)


if __name__ == "__main__":
    launch(sys.argv[1], sys.argv[2:])
