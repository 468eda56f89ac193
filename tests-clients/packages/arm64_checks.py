"""Cross-compiles the portable binary for arm64, and runs it under qemu with glibc 2.17.

The variable OTTLA_ARM64 names a binary to run instead. qemu keeps the memory ordering of this machine's processor, so on x86-64 no race
shows that only arm64 allows.
"""

import json
import os
import select
import signal
import subprocess
from functools import cache
from pathlib import Path

import checks
from installed import (
    BINARY,
    ROOT,
    SECONDS_MAX,
    WORK,
    dev,
    expect_records,
    output,
    running,
    serves_a_client,
    write,
)

from forms.binary import build_portable, old_system, oldest_glibc  # isort: skip


@cache
def binary() -> Path:
    if given := os.environ.get("OTTLA_ARM64"):
        return Path(given).resolve()
    output("rustup", "target", "add", "aarch64-unknown-linux-gnu", cwd=ROOT)
    # A release builds for arm64 on such a machine. This build only has to show that the code works there, in a fraction of the time.
    os.environ |= {"CARGO_PROFILE_OPTIMIZED_OPT_LEVEL": "1", "CARGO_PROFILE_OPTIMIZED_LTO": "off"}
    return build_portable("aarch64")


def under_qemu() -> list[str | Path]:
    sysroot, libgcc = old_system("aarch64")
    return ["qemu-aarch64", "-L", sysroot, "-E", f"LD_LIBRARY_PATH={sysroot}/lib64:{libgcc}", binary()]


def it_is_for_arm64_with_pages_of_any_size_and_needs_only_glibc_2_17() -> None:
    headers = output("readelf", "--file-header", "--program-headers", "--wide", binary())
    assert "AArch64" in headers and oldest_glibc(binary()) == (2, 17)
    # Some kernels for arm64 have pages of 64 KiB.
    assert {line.split()[-1] for line in headers.splitlines() if line.lstrip().startswith("LOAD")} == {"0x10000"}, headers


def it_serves_a_client_and_its_own_commands() -> None:
    with dev(*under_qemu()) as ready:
        serves_a_client(ready["bootstrap_servers"])
        assert ready["cluster_id"] in output(*under_qemu(), "cluster", "info", "--bootstrap", ready["bootstrap_servers"])


def it_makes_certificates_and_serves_tls() -> None:
    keys = WORK / "keys"
    output(*under_qemu(), "security", "init", keys, "--host", "localhost")
    settings = ["listener.security.protocol.map=PLAINTEXT:SSL", "ssl.keystore.type=PEM", f"ssl.keystore.location={keys}/localhost.pem",
                "ssl.truststore.type=PEM", f"ssl.truststore.location={keys}/authority.pem"]
    with dev(*under_qemu(), arguments=[f"--override={setting}" for setting in settings]) as ready:
        serves_a_client(ready["bootstrap_servers"], **{"security.protocol": "SSL", "ssl.ca.location": f"{keys}/authority.pem"})


def each_architecture_recovers_what_the_other_has_written_before_it_was_killed() -> None:
    arguments, written = ["dev", "--port", "0", "--ready-json", f"--override=log.dirs={WORK}/data"], []

    def read_and_write(process: subprocess.Popen[bytes]) -> None:
        assert select.select([process.stdout], [], [], SECONDS_MAX)[0], "the broker does not become ready"
        bootstrap = json.loads(process.stdout.readline())["bootstrap_servers"]
        written.extend(write(bootstrap, "letters"))
        expect_records(bootstrap, "letters", written)

    for program in ([BINARY], under_qemu()):
        with running([*program, *arguments], signal.SIGKILL, stdout=subprocess.PIPE) as process:
            read_and_write(process)
    with running([BINARY, *arguments], stdout=subprocess.PIPE) as process:
        read_and_write(process)


checks.CHECK_SECONDS_MAX = 1500
checks.run([(check.__name__, check) for check in (
    it_is_for_arm64_with_pages_of_any_size_and_needs_only_glibc_2_17,
    it_serves_a_client_and_its_own_commands,
    it_makes_certificates_and_serves_tls,
    each_architecture_recovers_what_the_other_has_written_before_it_was_killed,
)])
