"""Builds the portable release binary, and runs it with the loader and the libraries of glibc 2.17."""

import os
import re
from pathlib import Path

import checks
from installed import (
    BINARY,
    WORK,
    built,
    dev,
    output,
    package,
    serves_a_client,
    unpacked_tarball,
)

from forms.binary import machine, old_system  # isort: skip


def on_old_glibc():
    """The command that starts the tarball's binary."""
    sysroot, libgcc = old_system(machine())
    return [sysroot / "lib64/ld-2.17.so", "--library-path", f"{sysroot}/lib64:{libgcc}", unpacked_tarball() / "ottla"]


def no_symbol_is_newer_than_glibc_2_17():
    # A release tests the very binary that it ships. Any other run needs only its symbols, and so optimises little.
    if BINARY.parts[-3:] == (f"{machine()}-unknown-linux-gnu", "optimized", "ottla"):
        package("--only", "tarball,deb,wheel", "--binary", BINARY)
    else:
        os.environ.update(CARGO_PROFILE_OPTIMIZED_OPT_LEVEL="1", CARGO_PROFILE_OPTIMIZED_LTO="off")
        package("--only", "tarball,deb,wheel", "--no-pgo")
    versions = re.findall(r"@GLIBC_2\.(\d+)", output("readelf", "--dyn-syms", "--wide", unpacked_tarball() / "ottla"))
    assert versions and max(map(int, versions)) <= 17
    assert "manylinux_2_17_" in built("*.whl").name
    assert "libc6 (>= 2.17)" in output("dpkg-deb", "--field", built("*.deb"), "Depends")


def it_serves_a_client_on_this_machine_s_glibc():
    with dev(unpacked_tarball() / "ottla") as ready:
        serves_a_client(ready["bootstrap_servers"])


def it_serves_a_client_on_glibc_2_17():
    ottla = on_old_glibc()
    with dev(*ottla) as ready:
        serves_a_client(ready["bootstrap_servers"])
        # The command resolves the name localhost through the old library.
        assert ready["cluster_id"] in output(*ottla, "cluster", "info", "--bootstrap", ready["bootstrap_servers"])
        libraries = set(re.findall(r"/\S+\.so\S*", Path(f"/proc/{ready['brokers'][0]['pid']}/maps").read_text()))
    assert any(library.endswith("/libc-2.17.so") for library in libraries), libraries
    assert all("/glibc-2.17/" in library for library in libraries), libraries


def it_makes_certificates_and_serves_tls_on_glibc_2_17():
    ottla, keys = on_old_glibc(), WORK / "keys"
    output(*ottla, "security", "init", keys, "--host", "localhost")
    settings = ["listener.security.protocol.map=PLAINTEXT:SSL", "ssl.keystore.type=PEM", f"ssl.keystore.location={keys}/localhost.pem",
                "ssl.truststore.type=PEM", f"ssl.truststore.location={keys}/authority.pem"]
    with dev(*ottla, arguments=[f"--override={setting}" for setting in settings]) as ready:
        serves_a_client(ready["bootstrap_servers"], **{"security.protocol": "SSL", "ssl.ca.location": f"{keys}/authority.pem"})


checks.CHECK_SECONDS_MAX = 3600
checks.run([(check.__name__, check) for check in (
    no_symbol_is_newer_than_glibc_2_17,
    it_serves_a_client_on_this_machine_s_glibc,
    it_serves_a_client_on_glibc_2_17,
    it_makes_certificates_and_serves_tls_on_glibc_2_17,
)])
